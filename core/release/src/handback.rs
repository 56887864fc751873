//! Reverses a failed transfer. In a transfer, one service, the holder, gives up a port, a route or storage for another, the taker.
//!
//! The steps are reversed from the last to the first. The manager has validated each state in between, so no port has two owners.

use crate::{Action, ServiceFacts, StackFacts, TaskFacts, group};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{Handback, ReleaseStep, Reversal, StepKind, StepState, Undo, join_overlapping};

/// Transfers with a service in common fail as one, because a service that returns needs all that it has given up.
pub struct FailedTransfer<'r> {
    /// The object that has failed.
    culprit: &'r str,
    /// The steps of its services, with their positions.
    steps: Vec<(usize, &'r ReleaseStep)>,
    facts: &'r StackFacts,
}

/// Those that still have steps to reverse.
pub fn failed_transfers<'r>(steps: &'r [ReleaseStep], facts: &'r StackFacts) -> Vec<FailedTransfer<'r>> {
    let own = steps.iter().map(|step| BTreeSet::from_iter(step.transfer(steps)));
    let transfers = join_overlapping(own.filter(|services| !services.is_empty()));
    transfers.iter().filter_map(|services| FailedTransfer::find(services, steps, facts)).collect()
}

/// A service that has failed with only some of its tasks keeps what it has taken over.
fn is_down(step: &ReleaseStep, facts: &StackFacts) -> bool {
    let is_in_effect = step.handback == Handback::Possible && step.undo != Undo::Done;
    let serves =
        is_in_effect && facts.services.get(&step.name).is_some_and(|service| service.has_stable_task);
    step.ended_by().is_some() && !serves
}

impl<'r> FailedTransfer<'r> {
    fn find(services: &BTreeSet<&str>, all: &'r [ReleaseStep], facts: &'r StackFacts) -> Option<Self> {
        let mut steps = Vec::from_iter(all.iter().enumerate());
        steps.retain(|(_, step)| step.kind != StepKind::Provide && services.contains(step.name.as_str()));
        let has_begun =
            steps.iter().any(|(_, step)| matches!(step.handback, Handback::Done(_) | Handback::Failed));
        let takers = steps.iter().map(|(_, step)| *step).filter(|step| !step.transfer(all).is_empty());
        let culprit =
            takers.filter(|taker| has_begun || is_down(taker, facts)).find_map(ReleaseStep::ended_by)?;
        let transfer = Self { culprit, steps, facts };
        let is_due = has_begun
            || (transfer.has_made_way() && transfer.steps().all(|step| transfer.is_safe_for_data(step)));
        (is_due && transfer.last_reversible().is_some()).then_some(transfer)
    }

    fn steps(&self) -> impl DoubleEndedIterator<Item = &'r ReleaseStep> + Clone {
        self.steps.iter().map(|(_, step)| *step)
    }

    fn service(&self, step: &ReleaseStep) -> Option<&'r ServiceFacts> {
        self.facts.services.get(&step.name)
    }

    pub fn includes(&self, index: usize) -> bool {
        self.steps.iter().any(|(own, _)| *own == index)
    }

    fn last_reversible(&self) -> Option<(usize, &'r ReleaseStep)> {
        self.steps.iter().copied().rfind(|(_, step)| step.handback == Handback::Possible)
    }

    fn has_made_way(&self) -> bool {
        self.steps().any(|holder| self.steps().any(|taker| holder.has_made_way_for(taker)))
    }

    /// True for the step with which a remaining service gives up its storage.
    fn gives_data(&self, step: &ReleaseStep) -> bool {
        step.kind == StepKind::Deploy
            && self
                .steps()
                .rfind(|other| other.name == step.name && other.kind != StepKind::Keep)
                .is_some_and(|last| core::ptr::eq(last, step))
            && self.steps().flat_map(ReleaseStep::former_writers).any(|name| name == step.name)
    }

    /// True if reversing this step is safe for the data. A holder that cannot get its data back does not get its port back either.
    fn is_safe_for_data(&self, step: &ReleaseStep) -> bool {
        match step.handback {
            Handback::Needless => true,
            Handback::Impossible => !step.takes_data(),
            _ if step.undo == Undo::Done => true,
            _ if step.takes_data() => {
                (step.may_data_return(step.rollback) || self.has_not_started(step))
                    && is_down(step, self.facts)
            }
            _ => !self.gives_data(step) || self.may_roll_back(step),
        }
    }

    fn has_not_started(&self, step: &ReleaseStep) -> bool {
        self.service(step).is_some_and(|service| service.awaits_hook)
    }

    fn may_roll_back(&self, step: &ReleaseStep) -> bool {
        self.has_not_started(step)
            || self.service(step).is_some_and(|service| group::may_roll_back(step, service))
    }

    /// Empty while containers have to exit.
    pub fn actions(&self) -> Vec<Action> {
        let pending = self.steps.iter().filter(|(_, step)| step.is_pending());
        let skips = Vec::from_iter(
            pending.map(|(index, _)| Action::Mark(*index, StepState::Skipped(self.culprit.into()))),
        );
        let Some((index, step)) = self.last_reversible().filter(|_| skips.is_empty()) else { return skips };
        let reversed = self.steps().filter(|other| matches!(other.handback, Handback::Done(_)));
        let mut takers = reversed.filter(|other| other.takes_from.contains(&step.name));
        if takers.clone().chain(step.is_removal().then_some(step)).any(|other| self.is_letting_go(other)) {
            return Vec::new();
        }
        let is_blocked = self.steps().any(|other| other.handback == Handback::Failed)
            || takers.any(|other| self.may_still_write(other));
        let ways = if is_blocked { Vec::new() } else { self.reversals(step) };
        Vec::from([Action::HandBack(index, self.culprit.into(), ways)])
    }

    /// The tasks that a reversal is to end.
    fn outgoing(&self, step: &ReleaseStep) -> impl Iterator<Item = &'r TaskFacts> {
        let leftovers = self.facts.leftovers.get(&step.name).into_iter().flatten();
        self.service(step).into_iter().flat_map(ServiceFacts::outgoing).chain(leftovers)
    }

    fn is_letting_go(&self, step: &ReleaseStep) -> bool {
        let is_moving = self.service(step).is_some_and(|service| service.is_moving() || service.wanted == 0);
        self.outgoing(step).any(|task| task.is_reachable && (is_moving || !task.wanted))
    }

    fn may_still_write(&self, step: &ReleaseStep) -> bool {
        let is_shared = step.takeover.as_ref().is_some_and(|takeover| takeover.may_be_shared);
        step.takes_data() && self.outgoing(step).any(|task| task.wanted || is_shared)
    }

    /// The best comes first.
    fn reversals(&self, step: &ReleaseStep) -> Vec<Reversal> {
        use Reversal::{Nothing, PortsAndRoutes, Recreation, Removal, Rollback};
        match step.kind {
            StepKind::Remove => Vec::from([Recreation]),
            _ if step.takes_data() => Vec::from([Removal, Rollback]),
            _ if step.undo == Undo::Done => Vec::from([Removal, Nothing, PortsAndRoutes]),
            // A new service stays if it can, so that an operator can repair its hook.
            StepKind::Prepare => Vec::from([Rollback, Nothing, Removal]),
            _ if self.gives_data(step) => Vec::from([Rollback]),
            _ => {
                let removal = (is_down(step, self.facts) || self.has_not_started(step)).then_some(Removal);
                let rollback = self.may_roll_back(step).then_some(Rollback);
                removal.into_iter().chain(rollback).chain([Nothing, PortsAndRoutes]).collect()
            }
        }
    }
}
