//! Rules for other commands that change a service while a release involves it.
//!
//! Scaling, restarts and new secret data go along with the release. A rollback of its change fails it. Any other change is newer than the
//! release, and supersedes it.

use super::inheritance::has_taken_over;
use super::open_run;
use crate::apply::Step;
use crate::spec_edits::{is_same_program, with_replicas};
use crate::{Command, Refusal, ReleasePart, ServiceChange, State};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use swarm_model::{
    GroupRollback, Handback, RELEASE_RUNS_LEVEL, ReleaseResult, ReleaseRun, ReleaseStep, RequestId,
    RolloutCause, Service, StepKind, StepState, StoredSpec, UpdatePhase,
};

/// Call this for a service that is about to be stored with a change.
pub fn note_change(step: &mut Step<'_>, before: &Service, service: &Service) {
    let index = step.index;
    let rollback = service
        .update
        .as_ref()
        .filter(|update| update.phase == UpdatePhase::RollingBack && update.started == Some(index));
    let has_changed = rollback.is_some() || before.spec != service.spec;
    if step.is_of_release || !has_changed || step.state.release_involving(before).is_none() {
        return;
    }
    let Some((run, result)) = open_run(step, before.stack.as_deref().unwrap_or_default()) else { return };
    let name = before.spec.name.as_str();
    let is_untouched = run.steps.iter().filter(|own| own.is_of_service(name)).all(ReleaseStep::is_pending);
    run.disturbed = index;
    match rollback {
        Some(update) if !is_untouched || update.cause != Some(RolloutCause::Requested) => {
            run.wait = None;
            ReleaseStep::note_undone(&mut run.steps, name);
        }
        _ if !is_same_program(&before.spec, &service.spec) => {
            run.overtaken_at = Some(name.into());
            *result = Some(ReleaseResult::Superseded);
        }
        _ if before.spec.mode != service.spec.mode => {
            let stage = run.stage;
            keep_scaling(step.state, stage, service);
        }
        _ => {}
    }
}

/// Gives the operator's count to the steps that are still to come, and to the version to which its group would roll back.
fn keep_scaling(state: &mut State, stage: RequestId, service: &Service) {
    let Some(stage) = state.tables.stages.get_mut(&stage).map(Arc::make_mut) else { return };
    let replaced = stage.replaced.values_mut().map(|replaced| &mut replaced.version);
    for earlier in
        stage.stable.values_mut().chain(replaced).filter(|earlier| earlier.spec.name == service.spec.name)
    {
        earlier.spec = Arc::new(with_replicas(&earlier.spec, service.spec.mode));
    }
    for staged in
        stage.steps.iter_mut().filter(|staged| staged.step.is_of_service(service.spec.name.as_str()))
    {
        if let Some(Command::UpdateService(update)) = &mut Arc::make_mut(staged).command
            && let ServiceChange::To(spec) = &mut update.change
        {
            **spec = with_replicas(spec, service.spec.mode);
        }
    }
}

/// A kept service counts too, so that no release keeps creating services after `stack rm`. It does not interrupt a handover.
pub fn note_removal(step: &mut Step<'_>, service: &Service) {
    let index = step.index;
    let name = service.spec.name.as_str();
    let stack = service.stack.as_deref().filter(|_| !step.is_of_release);
    let Some((run, result)) = stack.and_then(|stack| open_run(step, stack)) else { return };
    if handover(run).is_some() && !run.involves(name) {
        return;
    }
    let Some(own) = run.steps.iter_mut().rfind(|own| own.is_of_service(name)) else { return };
    run.disturbed = index;
    if own.kind == StepKind::Prune {
        own.state = StepState::Running;
    } else {
        run.overtaken_at = Some(name.into());
        *result = Some(ReleaseResult::Superseded);
    }
}

/// The step of a service whose containers are making way for its replacement, or the other way round.
fn handover(run: &ReleaseRun) -> Option<&ReleaseStep> {
    let is_leaving = |step: &ReleaseStep| {
        step.kind == StepKind::Remove && step.is_removal() && step.state == StepState::Running
    };
    let is_to_return = |name: &String| {
        run.steps.iter().any(|step| step.is_of_service(name) && step.handback == Handback::Possible)
    };
    let is_returning = |step: &ReleaseStep| {
        matches!(step.handback, Handback::Done(_)) && step.takes_from.iter().any(is_to_return)
    };
    run.steps.iter().find(|step| is_leaving(step) || is_returning(step))
}

/// Rejects a change that would supersede a release after it has removed a service, and before it has started the replacement.
pub fn check_no_handover(step: &Step<'_>, before: &Service, spec: &StoredSpec) -> Result<(), Refusal> {
    if !step.is_of_release
        && let Some((release, run)) = step.state.release_involving(before)
        && let Some(removal) = handover(run)
        && !is_same_program(&before.spec, spec)
    {
        return Err(Refusal::Invalid(format!(
            "release {} is replacing service \"{}\"; try again when its containers have exited, or roll the stack back",
            release.number, removal.name
        )));
    }
    Ok(())
}

/// Rejects an update that would supersede a release while that may still have to reverse a move. Only a deploy inherits that duty.
pub fn check_no_open_move(step: &Step<'_>, before: &Service, spec: &StoredSpec) -> Result<(), Refusal> {
    let stack = before.stack.as_deref().unwrap_or_default();
    if !step.is_of_release
        && let Some((release, run)) = step.state.release_involving(before)
        && let Some(taker) = run
            .steps
            .iter()
            .find(|taker| may_be_reversed(run, taker) && !has_taken_over(step.state, stack, taker))
        && !is_same_program(&before.spec, spec)
    {
        return Err(Refusal::Invalid(format!(
            "release {} is moving a port, route or volume to service \"{}\", which is not running yet; wait, deploy the change, or roll the stack back with `--prune`",
            release.number, taker.name
        )));
    }
    Ok(())
}

fn may_be_reversed(run: &ReleaseRun, taker: &ReleaseStep) -> bool {
    (taker.is_pending() || taker.state == StepState::Running)
        && (taker.rollback == GroupRollback::Asks || taker.former_writers().next().is_none())
        && run.steps.iter().any(|holder| holder.has_made_way_for(taker))
}

/// Stops an older client whose release has given way to a later one.
pub fn check_not_superseded(state: &State, stack: Option<&str>, part: ReleasePart) -> Result<(), Refusal> {
    let history =
        stack.and_then(|stack| state.history(stack)).filter(|_| state.feature_level() >= RELEASE_RUNS_LEVEL);
    match history.zip(part.number) {
        Some((history, own)) if own < history.last_number => {
            Err(Refusal::NewerRelease { stack: String::from(&*history.stack), number: history.last_number })
        }
        _ => Ok(()),
    }
}
