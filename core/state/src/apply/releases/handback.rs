//! Keeps what the steps of a transfer replace, and reverses them when the leader finds that it has failed.

use super::advance::{Target, put, restore};
use super::commit::stable_version;
use super::open_run;
use super::record::is_only_prepared;
use crate::apply::{Step, service};
use crate::{Command, Replaced, State, reversal_command};
use alloc::sync::Arc;
use swarm_model::{
    EarlierVersion, GroupRollback, Handback, ReleaseStep, Reversal, Service, ServiceMode, StepKind,
    StepState, Undo,
};

/// The steps of the release, if the target belongs to a service of a transfer.
fn steps_around<'s>(state: &'s State, target: &Target<'_>) -> Option<&'s [ReleaseStep]> {
    let steps = &state.history(target.stack)?.running()?.1.steps;
    steps
        .iter()
        .flat_map(|step| step.transfer(steps))
        .any(|name| target.step.is_of_service(name))
        .then_some(steps)
}

/// A preparation and the step after it are reversed as one.
fn preparation(steps: &[ReleaseStep], target: &Target<'_>) -> Option<usize> {
    let mut earlier = steps.iter().take(target.index);
    earlier.position(|other| other.name == target.step.name && other.kind == StepKind::Prepare)
}

/// Call this before a step is taken. It changes only the stage.
pub fn keep_replaced(step: &mut Step<'_>, target: &Target<'_>) -> Option<()> {
    // An inherited transfer has its record already.
    let steps = steps_around(step.state, target).filter(|_| target.step.handback == Handback::Needless)?;
    let replaced = match preparation(steps, target) {
        Some(index) => step.state.stage(&target.stage)?.replaced.get(&index)?.clone(),
        None => replaced_by(step.state, steps, target)?,
    };
    Arc::make_mut(step.state.tables.stages.get_mut(&target.stage)?).replaced.insert(target.index, replaced);
    Some(())
}

/// `None` for a service that has never run.
fn replaced_by(state: &State, steps: &[ReleaseStep], target: &Target<'_>) -> Option<Replaced> {
    let service = state.service_of_stack(target.stack, &target.step.name)?;
    if service.previous.is_none() && is_only_prepared(state, service) {
        return None;
    }
    let is_former_writer =
        steps.iter().flat_map(ReleaseStep::former_writers).any(|name| name == target.step.name);
    let keeps_version = match target.step.rollback {
        GroupRollback::Asks => false,
        GroupRollback::Follows => is_former_writer,
        GroupRollback::Never => is_former_writer || target.step.is_removal(),
    };
    // An earlier, unfinished update may have opened the data.
    let may_have_newer_data = keeps_version && !service.awaits_hook();
    let lost_tasks = state.tasks_of(&service.id).filter(|task| target.step.is_removal() && task.is_live());
    let current = EarlierVersion { version: service.version, spec: Arc::clone(&service.spec) };
    let version = stable_version(service).filter(|_| !may_have_newer_data).unwrap_or(current);
    Some(Replaced {
        id: service.id,
        has_passed_gates: service.gates.has_passed(service.container_of(version.version)),
        is_probed: service.is_probed(version.version),
        version,
        tasks: lost_tasks.filter(|task| !task.status.data.is_empty()).cloned().collect(),
    })
}

pub fn note_taken(step: &mut Step<'_>, target: &Target<'_>) -> Option<()> {
    let preparation = preparation(steps_around(step.state, target)?, target);
    let service = step.state.service_of_stack(target.stack, &target.step.name);
    let replaced = step.state.stage(&target.stage)?.replaced.get(&target.index);
    let handback = prospect(target.step.kind, service, replaced)?;
    let (run, _) = open_run(step, target.stack)?;
    run.steps.get_mut(target.index)?.handback = handback;
    run.steps.get_mut(preparation?)?.handback = Handback::Needless;
    Some(())
}

/// `None` if the step has taken nothing out of service.
fn prospect(kind: StepKind, service: Option<&Service>, replaced: Option<&Replaced>) -> Option<Handback> {
    let mode = match kind {
        StepKind::Deploy | StepKind::Prepare => service?.spec.mode,
        StepKind::Remove => Some(replaced?.version.spec.mode)
            .filter(|mode| *mode != ServiceMode::Replicated { replicas: 0 })?,
        StepKind::Provide | StepKind::Keep | StepKind::Prune => return None,
    };
    Some(if mode.is_job() { Handback::Impossible } else { Handback::Possible })
}

pub fn hand_back(step: &mut Step<'_>, target: &Target<'_>, failed: &str, ways: &[Reversal]) {
    let mut changed = ReleaseStep { handback: Handback::Failed, ..target.step.clone() };
    for &way in ways {
        if reverse(step, target, failed, way).is_some() {
            note_reversed(&mut changed, failed, way);
            break;
        }
    }
    put(step, target, changed);
}

fn reverse(step: &mut Step<'_>, target: &Target<'_>, failed: &str, way: Reversal) -> Option<()> {
    let stage = step.state.stage(&target.stage)?;
    let command = reversal_command(step.state, stage, target.index, way)?;
    let replaced = stage.replaced.get(&target.index).cloned();
    // A rollback and a recreation also restore the data of secrets and configs, which a plain command would not.
    let unprobed = match &command {
        _ if way == Reversal::Rollback => return restore(step, target, &replaced?.version, failed),
        Command::CreateService(create) => {
            service::create_with_files(step, create, &create.spec.files).ok()?;
            replaced.filter(|replaced| !replaced.is_probed).map(|_| create.id)
        }
        // A stable version may no longer serve the route, and must stay ready for its other work.
        Command::UpdateService(update) => {
            let was_good = step.state.service(&update.service)?.is_good;
            step.run(&command).ok()?;
            was_good.then_some(update.service)
        }
        _ => return step.run(&command).ok().map(drop),
    };
    if let Some(service) = unprobed.and_then(|id| step.state.tables.services.get_mut(&id)) {
        Arc::make_mut(service).probed_from = None;
    }
    Some(())
}

/// A step that is `Running` again makes the release wait for the service's new tasks.
fn note_reversed(step: &mut ReleaseStep, failed: &str, way: Reversal) {
    step.handback = Handback::Done(way);
    let state = match way {
        Reversal::Nothing => return,
        Reversal::PortsAndRoutes | Reversal::Recreation => StepState::Running,
        Reversal::Rollback | Reversal::Removal => StepState::Halted(failed.into()),
    };
    step.undo = if way == Reversal::Rollback { Undo::Done } else { Undo::Impossible };
    if matches!(step.state, StepState::Running | StepState::Done) {
        step.state = state;
    }
}
