//! Finds the moves of a port, a route or storage that are half done: the holder has let go, and the taker does not run.
//!
//! Only the open release can reverse such a move, so other commands must not end that release.

use crate::{Refusal, State};
use alloc::vec::Vec;
use swarm_model::{
    GroupRollback, Handback, ReleaseStep, Service, ServicePort, StepKind, StepState, StoredSpec, Task, Undo,
};

pub struct OpenMove<'s> {
    stack: &'s str,
    release: u32,
    pub taker: &'s ReleaseStep,
    /// The spec that the holder had before it let go.
    pub holder: &'s StoredSpec,
}

impl OpenMove<'_> {
    pub fn refusal(&self) -> Refusal {
        Refusal::OpenMove {
            stack: self.stack.into(),
            number: self.release,
            holder: self.holder.name.clone(),
            taker: self.taker.name.clone(),
        }
    }

    pub fn is_of_data(&self) -> bool {
        self.taker.former_writers().any(|name| name == self.holder.name.as_str())
    }

    /// True if the spec has all of the holder's former ports and routes.
    pub fn is_served_by(&self, spec: &StoredSpec) -> bool {
        let outside = |port: &ServicePort| (port.protocol, port.published);
        let has_port = |port| spec.ports.iter().any(|own| outside(own) == outside(port));
        let has_route = |route| spec.routes.iter().any(|own| own.has_same_match(route));
        self.holder.ports.iter().all(has_port) && self.holder.routes.iter().all(has_route)
    }
}

impl State {
    pub(crate) fn open_moves(&self, stack: &str) -> Vec<OpenMove<'_>> {
        let mut moves = Vec::new();
        let Some((release, run)) = self.history(stack).and_then(|history| history.running()) else {
            return moves;
        };
        let Some(stage) = self.stage(&run.stage) else { return moves };
        for taker in run.steps.iter().filter(|step| self.is_taking_over(stack, step) && may_give_back(step)) {
            let holders = run.steps.iter().enumerate().filter(|(_, step)| step.has_made_way_for(taker));
            let specs =
                holders.filter_map(|(position, _)| Some(&*stage.replaced.get(&position)?.version.spec));
            moves.extend(specs.map(|holder| OpenMove {
                stack: &stage.stack,
                release: release.number,
                taker,
                holder,
            }));
        }
        moves.retain(|open| self.has_let_go(stack, open));
        moves
    }

    /// A holder keeps a route through its own update, until the taker is stable.
    fn has_let_go(&self, stack: &str, open: &OpenMove<'_>) -> bool {
        let holder = self.service_of_stack(stack, open.holder.name.as_str());
        open.is_of_data() || holder.is_none_or(|holder| !open.is_served_by(&holder.spec))
    }

    pub(crate) fn is_taking_over(&self, stack: &str, step: &ReleaseStep) -> bool {
        !step.takes_from.is_empty() && step.state != StepState::Done && !self.has_taken_over(stack, step)
    }

    /// True if the step has been taken, and a task of its version has started well.
    pub(crate) fn has_taken_over(&self, stack: &str, taker: &ReleaseStep) -> bool {
        let Some(service) = self.service_of_stack(stack, &taker.name) else { return false };
        let serves =
            |task: &Task| task.version == service.version && task.is_running() && task.status.failures == 0;
        taker.handback == Handback::Possible
            && taker.undo != Undo::Done
            && self.tasks_of(&service.id).any(serves)
    }

    pub(crate) fn check_no_open_move(&self, stack: &str) -> Result<(), Refusal> {
        self.open_moves(stack).first().map_or(Ok(()), |open| Err(open.refusal()))
    }

    /// Checks the removal of a service whose stack is to stay.
    pub fn check_single_removal(&self, service: &Service) -> Result<(), Refusal> {
        let prunes =
            |step: &ReleaseStep| step.kind == StepKind::Prune && step.name == service.spec.name.as_str();
        match self.release_involving(service).zip(service.stack.as_deref()) {
            Some(((_, run), stack)) if !run.steps.iter().any(prunes) => self.check_no_open_move(stack),
            _ => Ok(()),
        }
    }
}

/// Data that the taker may have opened returns only on request, and never from a job.
fn may_give_back(taker: &ReleaseStep) -> bool {
    match taker.handback {
        Handback::Needless | Handback::Done(_) => true,
        Handback::Possible => {
            !taker.takes_data() || taker.rollback == GroupRollback::Asks || taker.undo == Undo::Done
        }
        Handback::Impossible => !taker.takes_data(),
        Handback::Failed => false,
    }
}
