//! Records the leader's steps for a release. One entry makes a change and records it, so a new leader neither repeats nor skips one,
//! and a release that has a result changes nothing.

use super::commit::stable_version;
use super::record::plain_line;
use super::{handback, open_run, store, trim};
use crate::apply::{Step, rollout, version};
use crate::{AdvanceRelease, Command, Event, Refusal, Reply, RunStep};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    EarlierVersion, Handback, ReleaseResult, ReleaseStep, RequestId, RestorePoint, RolloutCause,
    StackHistory, StepKind, StepState, Undo, UpdatePhase,
};

/// A step of the open release, as it was before the entry.
pub struct Target<'t> {
    pub stack: &'t str,
    pub stage: RequestId,
    pub index: usize,
    pub step: ReleaseStep,
}

pub fn advance(step: &mut Step<'_>, advance: &AdvanceRelease) -> Result<Reply, Refusal> {
    let stack = advance.stack.as_str();
    let running = step.state.history(stack).and_then(StackHistory::running);
    let current =
        running.filter(|(open, run)| open.number == advance.number && run.disturbed <= advance.seen);
    let (_, run) = current.ok_or(Refusal::StepOutdated)?;
    let target = |index: usize, is_due: &dyn Fn(&ReleaseStep) -> bool| {
        let found = run.steps.get(index).filter(|found| is_due(found)).ok_or(Refusal::StepOutdated);
        found.map(|found| Target { stack, stage: run.stage, index, step: found.clone() })
    };
    step.is_of_release = true;
    match &advance.change {
        RunStep::Take { step: index, command } => {
            return take(step, &target(*index, &ReleaseStep::is_pending)?, command);
        }
        RunStep::Mark { step: index, from, to } => {
            mark(step, &target(*index, &|found| found.state == *from)?, to.clone())
        }
        RunStep::RollBack { step: index, failed, is_allowed } => {
            roll_back(step, &target(*index, &|found| found.undo == Undo::Possible)?, failed, *is_allowed);
        }
        RunStep::HandBack { step: index, failed, ways } => {
            handback::hand_back(
                step,
                &target(*index, &|found| found.handback == Handback::Possible)?,
                failed,
                ways,
            );
        }
        RunStep::Wait(wait) => open_run(step, stack).ok_or(Refusal::StepOutdated)?.0.wait = *wait,
        RunStep::SkipRestorePoint => {
            let skipped = RestorePoint { backup: None, error: Some("it has taken too long".into()) };
            open_run(step, stack).ok_or(Refusal::StepOutdated)?.0.restore_point.get_or_insert(skipped);
        }
        RunStep::End(result) => end(step, stack, result),
    }
    Ok(Reply::Done)
}

fn take(step: &mut Step<'_>, target: &Target<'_>, command: &Command) -> Result<Reply, Refusal> {
    let name = &target.step.name;
    let is_deploy = matches!(target.step.kind, StepKind::Deploy | StepKind::Prepare);
    let stable =
        step.state.service_of_stack(target.stack, name).filter(|_| is_deploy).and_then(stable_version);
    let is_inherited_move_over = step.state.has_taken_over(target.stack, &target.step);
    // The command would otherwise drop the data of secrets and configs that only the replaced spec uses.
    let stage = step.state.tables.stages.get(&target.stage).cloned();
    handback::keep_replaced(step, target);
    let result = step.run(command);
    step.state.tables.stages.extend(stage.filter(|_| result.is_err()).map(|stage| (target.stage, stage)));
    let reply = result?;
    if is_inherited_move_over {
        put(step, target, ReleaseStep { takes_from: Vec::new(), ..target.step.clone() });
    }
    handback::note_taken(step, target);
    let undo = if stable.is_some() { Undo::Possible } else { Undo::Impossible };
    if let Some((stage, stable)) = step.state.tables.stages.get_mut(&target.stage).zip(stable) {
        Arc::make_mut(stage).stable.entry(name.clone()).or_insert(stable);
    }
    if let Some((run, _)) = open_run(step, target.stack) {
        ReleaseStep::note_taken(&mut run.steps, target.index, undo);
    }
    Ok(reply)
}

fn mark(step: &mut Step<'_>, target: &Target<'_>, state: StepState) {
    if let StepState::Halted(failed) = &state {
        pause(step, target, failed);
    }
    put(step, target, ReleaseStep { state, ..target.step.clone() });
}

fn pause(step: &mut Step<'_>, target: &Target<'_>, failed: &str) {
    if let Some(before) = step.state.service_of_stack(target.stack, &target.step.name).cloned()
        && before.update.as_ref().is_some_and(|update| update.phase == UpdatePhase::Updating)
    {
        let mut service =
            rollout::pause(step, &before, &format!("the failure of {failed}"), RolloutCause::TaskFailed);
        service.revision = step.index;
        version::put(step, &before, service);
    }
}

fn roll_back(step: &mut Step<'_>, target: &Target<'_>, failed: &str, is_allowed: bool) {
    let stable = step.state.stage(&target.stage).and_then(|stage| stage.stable.get(&target.step.name));
    let undo = match stable.cloned() {
        Some(stable) if is_allowed && restore(step, target, &stable, failed).is_some() => Undo::Done,
        _ => Undo::Impossible,
    };
    pause(step, target, failed);
    let state =
        target.step.failure().cloned().map_or_else(|| StepState::Halted(failed.into()), StepState::Failed);
    put(step, target, ReleaseStep { state, undo, ..target.step.clone() });
}

/// `None` if the stable version cannot run anymore, as when another service has its port.
pub fn restore(
    step: &mut Step<'_>,
    target: &Target<'_>,
    stable: &EarlierVersion,
    failed: &str,
) -> Option<()> {
    let before = step.state.service_of_stack(target.stack, &target.step.name)?.clone();
    // The version before a stack's rollback is the one that the operator is leaving.
    if before.is_restoring() && !before.gates.is_start_held {
        return None;
    }
    let message = format!("update rolled back due to the failure of {failed}");
    let service = version::roll_back(step, &before, Some(stable), &message, RolloutCause::TaskFailed).ok()?;
    version::put(step, &before, service);
    Some(())
}

pub fn put(step: &mut Step<'_>, target: &Target<'_>, changed: ReleaseStep) {
    if let Some((run, _)) = open_run(step, target.stack)
        && let Some(stored) = run.steps.get_mut(target.index)
    {
        *stored = changed;
    }
}

fn end(step: &mut Step<'_>, stack: &str, result: &ReleaseResult) {
    let Some(mut history) = step.state.history(stack).cloned() else { return };
    if let Some(release) = history.releases.last_mut() {
        Arc::make_mut(release).end(match result {
            ReleaseResult::Failed(error) => ReleaseResult::Failed(plain_line(error)),
            other => other.clone(),
        });
    }
    store(step.state, history);
    trim::drop_removed_stacks(step.state);
    step.events.push(Event::ReleasesChanged);
}
