//! Decides which services stop or roll back with one that has failed.

use crate::ServiceFacts;
use swarm_model::{
    FailureCause, GroupRollback, Handback, ReleaseStep, Reversal, StepKind, StepState, Undo, UpdatePhase,
};

/// Each names the service that has failed.
pub enum Consequence<'r> {
    Halt(&'r str),
    RollBack(&'r str),
}

fn members<'r>(
    steps: &'r [ReleaseStep],
    step: &ReleaseStep,
) -> impl Iterator<Item = &'r ReleaseStep> + use<'r> {
    let group = step.group;
    steps.iter().filter(move |other| group.is_some() && other.group == group)
}

/// The object whose failure stops the step's group: a member, or one for which a member was skipped.
pub fn culprit<'r>(steps: &'r [ReleaseStep], step: &ReleaseStep) -> Option<&'r str> {
    members(steps, step).find_map(|member| culprit_of(steps, member))
}

fn culprit_of<'r>(steps: &'r [ReleaseStep], member: &'r ReleaseStep) -> Option<&'r str> {
    let failed = match &member.state {
        StepState::Skipped(name) => {
            steps.iter().find(|other| other.name == *name && other.failure().is_some())?
        }
        StepState::Halted(name) if has_gone_back_for_another(member) => return Some(name),
        // The release has no part in this failure.
        _ if member.kind == StepKind::Keep && member.undo == Undo::Impossible => return None,
        _ => member,
    };
    (failed.failure()?.cause != FailureCause::SomeTasksFailed).then_some(&failed.name)
}

pub fn consequence<'r>(
    steps: &'r [ReleaseStep],
    step: &ReleaseStep,
    service: &'r ServiceFacts,
) -> Option<Consequence<'r>> {
    let can_undo = step.undo == Undo::Possible;
    // In the next two cases no task has run the new version, so even a service with data returns to the one that it has.
    let can_return = can_undo && (!service.has_unproven_predecessor || may_roll_back(step, service));
    if let Some(failed) = abandoned_for(steps, step) {
        return Some(if can_return && service.awaits_hook {
            Consequence::RollBack(failed)
        } else {
            Consequence::Halt(failed)
        });
    }
    if let Some(failed) = service.failed_backend.as_deref().filter(|_| step.state == StepState::Running) {
        return Some(if can_return { Consequence::RollBack(failed) } else { Consequence::Halt(failed) });
    }
    let failed = culprit(steps, step)?;
    if can_undo && members(steps, step).any(takes_group_back) && follows(steps, step, service) {
        return Some(Consequence::RollBack(failed));
    }
    let is_updating = service.update.as_ref().is_some_and(|update| update.phase == UpdatePhase::Updating);
    let is_rolling_out =
        step.state == StepState::Running && matches!(step.kind, StepKind::Deploy | StepKind::Keep);
    // A service without a version to return to has no old tasks that a pause would keep.
    (is_rolling_out && is_updating && can_undo).then_some(Consequence::Halt(failed))
}

/// Set if the step has prepared a service that no later step will start.
fn abandoned_for<'r>(steps: &'r [ReleaseStep], step: &ReleaseStep) -> Option<&'r str> {
    // Without replicas, a preparation is done at once.
    let is_open =
        step.state == StepState::Running || (step.state == StepState::Done && step.undo == Undo::Possible);
    if step.kind != StepKind::Prepare || !is_open {
        return None;
    }
    let last = steps.iter().rfind(|other| other.is_of_service(&step.name))?;
    match &last.state {
        StepState::Skipped(failed) => Some(failed),
        StepState::Failed(_) => Some(&last.name),
        _ => None,
    }
}

fn takes_group_back(member: &ReleaseStep) -> bool {
    let has_asked = member.rollback == GroupRollback::Asks
        && (member.undo != Undo::Impossible || member.failure().is_some());
    has_asked
        || has_gone_back_for_another(member)
        || (member.undo == Undo::Done && member.failure().is_some())
}

fn has_gone_back_for_another(member: &ReleaseStep) -> bool {
    let is_handed_back = matches!(member.handback, Handback::Done(Reversal::Rollback | Reversal::Recreation));
    let is_rolled_back = matches!(member.state, StepState::Halted(_)) && member.undo == Undo::Done;
    member.kind != StepKind::Prepare && (is_handed_back || is_rolled_back)
}

fn follows(steps: &[ReleaseStep], step: &ReleaseStep, service: &ServiceFacts) -> bool {
    // The planner rolls back after a failed hook, and records that cause.
    let is_left_to_planner = step.rollback == GroupRollback::Asks
        && step.failure().is_some_and(|failure| failure.cause == FailureCause::HookFailed);
    // A port or route that the service has taken over would close.
    let is_taker = !step.transfer(steps).is_empty();
    step.kind != StepKind::Prepare && !is_left_to_planner && !is_taker && may_roll_back(step, service)
}

/// A service with data returns to an older version only on request.
pub fn may_roll_back(step: &ReleaseStep, service: &ServiceFacts) -> bool {
    match step.rollback {
        GroupRollback::Asks => true,
        GroupRollback::Follows => {
            service.tasks.iter().all(|task| task.status.data.anonymous_volumes.is_empty())
        }
        GroupRollback::Never => false,
    }
}
