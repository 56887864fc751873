//! Rules for other commands that change a service while a release involves it.
//!
//! Scaling, restarts and new secret data go along with the release. A rollback of its change fails it. Any other change is newer than the
//! release, and supersedes it. So does stopping a service that the release has yet to prove. While a transfer is half done, what would supersede
//! the release is rejected.

use super::open_run;
use crate::apply::Step;
use crate::spec_edits::{is_same_program, with_replicas};
use crate::{Command, Refusal, ReleasePart, ServiceChange, State};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use swarm_model::{
    Handback, RELEASE_RUNS_LEVEL, ReleaseResult, ReleaseRun, ReleaseStep, RequestId, RolloutCause, Service,
    ServiceMode, StepKind, StepState, StoredSpec, UpdatePhase,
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
    run.disturbed = index;
    match rollback {
        Some(update) if has_reached(run, name) || update.cause != Some(RolloutCause::Requested) => {
            run.wait = None;
            ReleaseStep::note_undone(&mut run.steps, name);
        }
        _ if supersedes(run, before, &service.spec) => {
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

fn has_reached(run: &ReleaseRun, service: &str) -> bool {
    run.steps
        .iter()
        .any(|own| own.is_of_service(service) && !own.is_pending() && own.state != StepState::Unchanged)
}

fn supersedes(run: &ReleaseRun, before: &Service, spec: &StoredSpec) -> bool {
    let stops = spec.mode != before.spec.mode && spec.mode == ServiceMode::Replicated { replicas: 0 };
    !is_same_program(&before.spec, spec) || (stops && has_to_run(run, before))
}

/// A step without replicas is done at once. That must neither pass a version that is on trial, nor let another service give way to it.
fn has_to_run(run: &ReleaseRun, service: &Service) -> bool {
    let is_open = |step: &&ReleaseStep| step.is_pending() || step.state == StepState::Running;
    let open = || run.steps.iter().filter(is_open);
    let name = service.spec.name.as_str();
    let mut holders =
        run.steps.iter().filter(|step| step.is_of_service(name)).flat_map(|step| &step.takes_from);
    if holders.any(|holder| run.steps.iter().any(|step| step.is_of_service(holder) && step.is_pending())) {
        return true;
    }
    let Some(own) = open().rfind(|step| step.is_of_service(name)) else { return false };
    let is_unproven =
        !(service.is_good || service.is_restoring() || own.is_removal()) && run.failure().is_none();
    let is_rolling_out = own.kind == StepKind::Deploy || service.is_in_update();
    let is_on_trial = is_rolling_out && !own.is_pending() && !service.awaits_hook();
    let may_replace_another = service.previous.is_none() && open().any(ReleaseStep::is_removal);
    !own.takes_from.is_empty() || (is_unproven && (is_on_trial || may_replace_another))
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

/// A kept service counts too, so that no release keeps creating services after `stack rm`. It does not interrupt a transfer.
pub fn note_removal(step: &mut Step<'_>, service: &Service) {
    let index = step.index;
    let name = service.spec.name.as_str();
    let stack = service.stack.as_deref().filter(|_| !step.is_of_release);
    let has_open_transfer = stack.is_some_and(|stack| !step.state.open_transfers(stack).is_empty());
    let Some((run, result)) = stack.and_then(|stack| open_run(step, stack)) else { return };
    if (has_open_transfer || transfer(run).is_some()) && !run.involves(name) {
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
fn transfer(run: &ReleaseRun) -> Option<&ReleaseStep> {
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

/// Rejects a change that would supersede a release in the middle of a transfer.
pub fn check_change(step: &Step<'_>, before: &Service, spec: &StoredSpec) -> Result<(), Refusal> {
    let open = step.state.release_involving(before).filter(|_| !step.is_of_release);
    let Some((release, run)) = open.filter(|(_, run)| supersedes(run, before, spec)) else { return Ok(()) };
    step.state.check_no_open_transfer(before.stack.as_deref().unwrap_or_default())?;
    let Some(removal) = transfer(run) else { return Ok(()) };
    Err(Refusal::Invalid(format!(
        "release {} is replacing service \"{}\"; try again when its containers have exited, or roll the stack back",
        release.number, removal.name
    )))
}

/// A rollback of the release's own change fails the release, which then reverses its transfers.
pub fn check_rollback(step: &Step<'_>, before: &Service, spec: &StoredSpec) -> Result<(), Refusal> {
    match step.state.release_involving(before) {
        Some((_, run)) if has_reached(run, before.spec.name.as_str()) && transfer(run).is_none() => Ok(()),
        _ => check_change(step, before, spec),
    }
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
