//! Describes the progress of a release, with one entry for each service.

use crate::health::{Health, counts};
use crate::takeover::unconfirmed;
use crate::turn::{Standing, Turn, standings};
use crate::{ServiceFacts, StackFacts};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    Handback, ReleaseStep, Reversal, ServicePhase, ServiceProgress, StepFailure, StepKind, StepState, Undo,
};

/// In the order of the steps.
pub fn progress(steps: &[ReleaseStep], facts: &StackFacts) -> Vec<ServiceProgress> {
    let all = standings(steps, facts);
    let mut shown: Vec<&Standing<'_>> = Vec::new();
    for standing in all
        .iter()
        .filter(|standing| standing.step.kind != StepKind::Provide || standing.step.failure().is_some())
    {
        match shown.iter_mut().find(|earlier| earlier.step.is_of_service(&standing.step.name)) {
            Some(earlier) if gives_way(earlier, standing) => *earlier = standing,
            Some(_) => {}
            None => shown.push(standing),
        }
    }
    let is_providing = steps.iter().any(|step| step.kind == StepKind::Provide && step.is_pending());
    let lines = shown.into_iter().map(|standing| describe(standing, facts, is_providing));
    lines.map(|line| ServiceProgress { handback: handback(steps, &line.name).into(), ..line }).collect()
}

fn handback(steps: &[ReleaseStep], service: &str) -> &'static str {
    let texts = [
        (Handback::Failed, "could not return to its former state; roll the stack back with `--prune`"),
        (
            Handback::Done(Reversal::Removal),
            "was removed again; to get its full logs, deploy it without what it takes over",
        ),
        (Handback::Done(Reversal::Recreation), "was created again, because its replacement failed"),
        (
            Handback::Done(Reversal::Rollback),
            "was rolled back, because the transfer of a port, route or volume failed",
        ),
        (
            Handback::Done(Reversal::PortsAndRoutes),
            "has its former ports and routes again, and keeps its version",
        ),
    ];
    let results =
        Vec::from_iter(steps.iter().filter(|step| step.is_of_service(service)).map(|step| step.handback));
    texts.into_iter().find(|(result, _)| results.contains(result)).map_or("", |(_, text)| text)
}

fn gives_way(earlier: &Standing<'_>, later: &Standing<'_>) -> bool {
    let is_over = earlier.step.state == StepState::Done || matches!(earlier.health, Some(Health::Prepared));
    later.step.failure().is_some() || (is_over && later.step.state != StepState::Unchanged)
}

fn describe(standing: &Standing<'_>, facts: &StackFacts, is_providing: bool) -> ServiceProgress {
    let step = standing.step;
    let line = |phase, text| ServiceProgress {
        name: step.name.clone(),
        phase,
        text,
        details: String::new(),
        cause: None,
        handback: String::new(),
        time_left_ms: 0,
        is_due: is_providing
            || facts.awaits_restore_point
            || (step.is_pending() && matches!(standing.turn, Turn::Now)),
    };
    let counts = standing.service.map(counts).unwrap_or_default();
    let is_rolling_back = step.undo == Undo::Done && standing.service.is_some_and(ServiceFacts::is_in_update);
    let or_rolling_back = |phase| if is_rolling_back { ServicePhase::RollingBack } else { phase };
    match (&step.state, &standing.health) {
        (StepState::Failed(StepFailure { cause, error, details }), _) => ServiceProgress {
            details: details.clone(),
            cause: Some(*cause),
            ..line(or_rolling_back(ServicePhase::Failed), error.clone())
        },
        (StepState::Pending | StepState::Postponed, _) => {
            line(ServicePhase::Waiting, why_waiting(&standing.turn))
        }
        (StepState::Skipped(failed), _) => {
            let verb = if step.is_removal() { "removed" } else { "changed" };
            line(ServicePhase::Skipped, format!("not {verb}, because {failed} failed"))
        }
        (StepState::Halted(failed), _) => {
            let phase = if step.undo == Undo::Done { ServicePhase::RolledBack } else { ServicePhase::Halted };
            line(or_rolling_back(phase), format!("because {failed} failed"))
        }
        (StepState::Unchanged, _) => {
            line(ServicePhase::Unchanged, standing.service.map(unchanged).unwrap_or_default())
        }
        (_, Some(Health::Working(work))) => ServiceProgress {
            details: work.details.clone(),
            time_left_ms: work.time_left_ms,
            ..line(work.phase, work.text.clone())
        },
        (_, Some(Health::Promotable)) => line(ServicePhase::AwaitingPromotion, counts),
        _ if step.is_removal() => line(ServicePhase::Removed, left_on_down_nodes(step, facts)),
        // The leader has yet to record a result.
        (StepState::Running, _) => line(ServicePhase::Starting, counts),
        (StepState::Done, _) if step.kind == StepKind::Remove => line(ServicePhase::RolledBack, counts),
        (StepState::Done, _) => line(ServicePhase::Done, counts),
    }
}

fn why_waiting(turn: &Turn) -> String {
    match turn {
        Turn::AfterStep(reason) | Turn::AfterCluster(reason) | Turn::AfterRecovery(_, reason) => {
            reason.clone()
        }
        Turn::Now | Turn::Unsafe(_) | Turn::Never(_) => String::new(),
    }
}

/// Leaves out the last rollout, which was not this release's.
fn unchanged(service: &ServiceFacts) -> String {
    counts(&ServiceFacts { update: None, ..service.clone() })
}

fn left_on_down_nodes(step: &ReleaseStep, facts: &StackFacts) -> String {
    let tasks = Vec::from_iter(
        facts.leftovers.get(&step.name).into_iter().flatten().filter(|task| !task.is_reachable),
    );
    if tasks.is_empty() { String::new() } else { unconfirmed(&tasks) }
}
