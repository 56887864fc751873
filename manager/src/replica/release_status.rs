//! Derives the status of a release that the API, events and `doctor` report.

use swarm_model::{Release, ReleaseResult, ReleaseRun, ReleaseWait};
use swarm_proto::v1;
use swarm_state::State;

/// Leaves out the changes.
pub fn release_status(state: &State, stack: &str, release: &Release, now_ms: u64) -> v1::Release {
    // This result is not stored, so a client that was only slow can still complete its release.
    let abandoned = release
        .abandoned_at(now_ms)
        .map(|name| ReleaseResult::Failed(format!("the deploy stopped before it changed service {name}")));
    let (progress, error) = match release.result.as_ref().or(abandoned.as_ref()) {
        None if state.awaits_promotion(release) => (v1::ReleaseState::AwaitingPromotion, ""),
        None => (v1::ReleaseState::Deploying, ""),
        Some(ReleaseResult::Succeeded) => (v1::ReleaseState::Succeeded, ""),
        Some(ReleaseResult::Failed(error)) => (v1::ReleaseState::Failed, error.as_str()),
        Some(ReleaseResult::Superseded) => (v1::ReleaseState::Superseded, ""),
    };
    let run = release.run.as_ref();
    let failed = run.filter(|_| progress == v1::ReleaseState::Failed);
    let failure = failed.and_then(ReleaseRun::failure);
    let culprit = failure.map(|(step, _)| &step.name).or_else(|| run?.overtaken_at.as_ref());
    // The leader needs a moment to notice that scheduling has resumed.
    let is_current =
        |wait: &ReleaseWait| *wait != ReleaseWait::SchedulingPaused || state.is_scheduling_paused();
    let wait = run.and_then(|run| run.wait).filter(|wait| release.result.is_none() && is_current(wait));
    v1::Release {
        committed: run.map_or(0, |run| run.committed),
        wait: wait.map(v1::ReleaseWait::from).unwrap_or_default().into(),
        cause: failed.and_then(ReleaseRun::cause).map(v1::FailureCause::from).unwrap_or_default().into(),
        culprit: culprit.cloned().unwrap_or_default(),
        number: release.number,
        undone_services: release.undone.iter().map(ToString::to_string).collect(),
        started_ms: release.started_ms,
        user: release.user.clone(),
        message: release.message.clone(),
        restores: release.restores.unwrap_or_default(),
        changes: Vec::new(),
        state: progress.into(),
        error: error.to_owned(),
        stack: stack.to_owned(),
    }
}
