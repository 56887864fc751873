//! Passes an unfinished handover on to the release that supersedes it, so that the former holder still returns if the fix fails too.
//!
//! The new plan cannot know of it, because the holder has let go already. Its steps are put before those of the new release, as done.

use crate::{Replaced, Stage, StagedStep, State};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{GroupRollback, Handback, ReleaseStep, StackHistory, StepState, Task, Undo, Until};

/// Call this with the steps and the stage of a new release, before it supersedes the open one.
pub fn inherit(state: &State, history: &StackHistory, steps: &mut Vec<ReleaseStep>, stage: &mut Stage) {
    let Some((_, open)) = history.running() else { return };
    let Some(old_stage) = state.stage(&open.stage) else { return };
    let old = OldRelease { steps: &open.steps, replaced: &old_stage.replaced };
    for taker in open.steps.iter().filter(|step| !step.takes_from.is_empty()) {
        let is_unfinished = taker.state != StepState::Done && !has_taken_over(state, &stage.stack, taker);
        if is_unfinished
            && old.is_sole_taker(taker)
            && let Some(heir) = heir_of(taker, steps)
        {
            old.pass_on(taker, heir, steps, stage);
        }
    }
}

/// True if the step has been taken, and a task of its version has started well.
pub fn has_taken_over(state: &State, stack: &str, taker: &ReleaseStep) -> bool {
    let Some(service) = state.service_of_stack(stack, &taker.name) else { return false };
    let serves =
        |task: &Task| task.version == service.version && task.is_running() && task.status.failures == 0;
    taker.handback == Handback::Possible
        && taker.undo != Undo::Done
        && state.tasks_of(&service.id).any(serves)
}

/// The position of the taker's new step, or that of the service which replaces it in turn. `None` if the new release has other plans.
fn heir_of(taker: &ReleaseStep, steps: &[ReleaseStep]) -> Option<usize> {
    let mut position = steps.iter().rposition(|step| step.is_of_service(&taker.name))?;
    let is_replaced = steps.get(position)?.is_removal();
    if is_replaced {
        position = steps.iter().position(|step| step.takes_from == [taker.name.as_str()])?;
    }
    let heir = steps.get(position)?;
    let is_member = |name: &str| taker.handover().any(|member| member == name);
    let others = steps.iter().filter(|step| !(is_replaced && step.name == heir.name));
    let is_replanned = others.flat_map(ReleaseStep::handover).any(is_member)
        || steps.iter().any(|step| {
            taker.takes_from.contains(&step.name) && (step.is_removal() || step.name == heir.name)
        });
    let has_opened_data = taker.former_writers().next().is_some() && taker.handback != Handback::Needless;
    // A taker that is to be replaced keeps writing if its removal is skipped.
    let may_return = !has_opened_data || (heir.rollback == GroupRollback::Asks && !is_replaced);
    (!is_replanned && may_return && heir.state != StepState::Unchanged).then_some(position)
}

struct OldRelease<'r> {
    steps: &'r [ReleaseStep],
    replaced: &'r BTreeMap<usize, Replaced>,
}

impl OldRelease<'_> {
    /// The steps of several takers can only be reversed in their order, which the new release does not keep.
    fn is_sole_taker(&self, taker: &ReleaseStep) -> bool {
        let others = self.steps.iter().filter(|step| step.name != taker.name);
        others.flat_map(ReleaseStep::handover).all(|name| taker.handover().all(|member| member != name))
    }

    fn reversible(&self) -> impl Iterator<Item = (&ReleaseStep, Option<&Replaced>)> {
        let steps = self.steps.iter().enumerate().filter(|(_, step)| step.handback == Handback::Possible);
        steps.map(|(position, step)| (step, self.replaced.get(&position)))
    }

    fn pass_on(&self, taker: &ReleaseStep, position: usize, steps: &mut Vec<ReleaseStep>, stage: &mut Stage) {
        let holders = Vec::from_iter(self.reversible().filter(|(step, _)| step.has_made_way_for(taker)));
        let is_deployed_again = |holder: &ReleaseStep| {
            holder.is_removal() && steps.iter().any(|step| step.is_of_service(&holder.name))
        };
        if holders.is_empty() || holders.iter().any(|(holder, _)| is_deployed_again(holder)) {
            return;
        }
        let Some(heir) = steps.get_mut(position) else { return };
        let own = self.reversible().find(|(step, _)| step.name == taker.name);
        // A taker that ran before has more to return to than the holders can give.
        if heir.name != taker.name && own.is_none_or(|(_, replaced)| replaced.is_some()) {
            return;
        }
        heir.after.extend(
            taker.after.iter().filter(|wait| wait.until == Until::Promoted && taker.is_pending()).cloned(),
        );
        heir.takes_from.clone_from(&taker.takes_from);
        if let Some(old) = &taker.takeover {
            let takeover = heir.takeover.get_or_insert_default();
            takeover.predecessors.extend(old.predecessors.iter().cloned());
            takeover.may_be_shared |= old.may_be_shared;
        }
        if let Some((_, replaced)) = own.filter(|_| heir.name == taker.name) {
            heir.handback = Handback::Possible;
            stage.replaced.extend(replaced.map(|replaced| (position, replaced.clone())));
        }
        for (holder, replaced) in holders.into_iter().rev() {
            prepend(holder, replaced, steps, stage);
        }
    }
}

fn prepend(
    holder: &ReleaseStep,
    replaced: Option<&Replaced>,
    steps: &mut Vec<ReleaseStep>,
    stage: &mut Stage,
) {
    // The new release may give the holder data.
    let has_data =
        steps.iter().any(|step| step.is_of_service(&holder.name) && step.rollback == GroupRollback::Never);
    let rollback = if has_data { GroupRollback::Never } else { holder.rollback };
    let step = ReleaseStep {
        state: StepState::Done,
        rollback,
        handback: Handback::Possible,
        ..ReleaseStep::new(holder.name.clone(), holder.kind)
    };
    steps.insert(0, step.clone());
    stage.steps.insert(0, Arc::new(StagedStep { step, command: None, depends_on: Vec::new() }));
    let later =
        core::mem::take(&mut stage.replaced).into_iter().map(|(position, later)| (position + 1, later));
    stage.replaced = later.chain(replaced.map(|replaced| (0, replaced.clone()))).collect();
}
