//! Passes an unfinished transfer on to the release that supersedes it, so that the former holder still returns if the fix fails too.
//!
//! The new plan cannot know of it, because the holder has let go already. Its steps are put before those of the new release, as done.

use super::commit::stable_version;
use crate::open_transfers::OpenTransfer;
use crate::{Refusal, Replaced, Stage, StagedStep, State};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    GroupRollback, Handback, ReleaseStep, Service, StackHistory, StepKind, StepState, StoredSpec, Until,
};

/// Call this with the steps and the stage of a new deploy, before it supersedes the open release. Fails if it would leave a holder
/// without a way back.
pub fn inherit(
    state: &State,
    history: &StackHistory,
    steps: &mut Vec<ReleaseStep>,
    stage: &mut Stage,
) -> Result<(), Refusal> {
    let Some((_, open)) = history.running() else { return Ok(()) };
    let Some(old_stage) = state.stage(&open.stage) else { return Ok(()) };
    let old = OldRelease { steps: &open.steps, replaced: &old_stage.replaced };
    for taker in open.steps.iter().filter(|step| state.is_taking_over(&history.stack, step)) {
        if old.is_sole_taker(taker)
            && let Some(heir) = heir_of(taker, &taker.transfer(old.steps), steps)
        {
            old.pass_on(taker, heir, steps, stage);
        }
    }
    let mut lost = state.open_transfers(&history.stack);
    lost.retain(|open| {
        !(is_inherited(open, stage) || is_reverted(state, open, stage) || is_made_final(open, steps))
    });
    lost.first().map_or(Ok(()), |open| Err(open.refusal()))
}

fn is_inherited(open: &OpenTransfer<'_>, stage: &Stage) -> bool {
    stage.replaced.values().any(|replaced| replaced.version.spec.name == open.holder.name)
}

/// True if the new release itself gives the holder back what it had, and need not wait for the taker's version to start.
fn is_reverted(state: &State, open: &OpenTransfer<'_>, stage: &Stage) -> bool {
    let taker = state.service_of_stack(&stage.stack, &open.taker.name);
    let mut specs = stage.steps.iter().filter_map(|staged| staged.spec());
    let first = specs.find(|spec| spec.name.as_str() == open.taker.name);
    if taker.zip(first).is_some_and(|(taker, first)| keeps_unproven_program(taker, first)) {
        return false;
    }
    let own = || stage.steps.iter().filter(|staged| staged.step.is_of_service(open.holder.name.as_str()));
    own().rev().find_map(|staged| staged.spec()).is_some_and(|spec| open.is_served_by(spec))
        && (!open.is_of_data() || own().any(|staged| staged.step.takeover.is_some()))
}

fn keeps_unproven_program(service: &Service, spec: &StoredSpec) -> bool {
    service.spec.template == spec.template
        && stable_version(service).is_none_or(|stable| stable.spec.template != spec.template)
}

/// True if the taker may have opened the data, and no longer asks for a rollback.
fn is_made_final(open: &OpenTransfer<'_>, steps: &[ReleaseStep]) -> bool {
    let heir = steps.iter().rfind(|step| step.is_of_service(&open.taker.name));
    heir.is_some_and(|heir| !heir.is_removal() && !open.taker.may_data_return(heir.rollback))
}

/// The position of the taker's new step, or that of the service which replaces it in turn. `None` if the new release has other plans.
fn heir_of(taker: &ReleaseStep, members: &[&str], steps: &[ReleaseStep]) -> Option<usize> {
    let mut position = steps.iter().rposition(|step| step.is_of_service(&taker.name))?;
    // A taker that is to be pruned would keep its routes after a failure.
    let is_replaced = steps.get(position).filter(|step| step.kind != StepKind::Prune)?.is_removal();
    if is_replaced {
        position = steps.iter().position(|step| step.takes_from == [taker.name.as_str()])?;
    }
    let heir = steps.get(position)?;
    let is_member = |name: &str| members.contains(&name);
    let others = steps.iter().filter(|step| !(is_replaced && step.name == heir.name));
    let is_replanned = others.flat_map(|step| step.transfer(steps)).any(is_member)
        || steps.iter().any(|step| {
            is_member(&step.name) && step.name != taker.name && (step.is_removal() || step.name == heir.name)
        });
    // A taker that is to be replaced keeps writing if its removal is skipped.
    let may_return = taker.may_data_return(if is_replaced { GroupRollback::Never } else { heir.rollback });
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
        let members = taker.transfer(self.steps);
        others.flat_map(|step| step.transfer(self.steps)).all(|name| !members.contains(&name))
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
        heir.takes_from.extend(taker.takes_from.iter().cloned());
        heir.takes_from.retain(|name| *name != taker.name);
        heir.takes_from.sort();
        heir.takes_from.dedup();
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
