//! Finds the transfers of a port, a route or storage that are half done: the holder has let go, and the taker does not run.
//!
//! Only the open release can reverse such a transfer, so other commands must not end that release.

use crate::{Refusal, State, rollback_target};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    Handback, ReleaseStep, ReleaseWait, Service, ServicePort, StackHistory, StepKind, StepState, StoredSpec,
    Task, Undo,
};

pub struct OpenTransfer<'s> {
    history: &'s StackHistory,
    pub taker: &'s ReleaseStep,
    /// The spec that the holder had before it let go.
    pub holder: &'s StoredSpec,
}

impl OpenTransfer<'_> {
    pub fn refusal(&self) -> Refusal {
        Refusal::OpenTransfer {
            number: self.history.last_number,
            holder: self.holder.name.clone(),
            taker: self.taker.name.clone(),
            help: self.help(),
        }
    }

    fn help(&self) -> String {
        let StackHistory { stack, releases, .. } = self.history;
        let open = self.history.running();
        let onward = if open.is_some_and(|(_, run)| run.wait == Some(ReleaseWait::Promotion)) {
            format!("to finish the transfer, run `swarmctl stack promote {stack}`")
        } else {
            format!("wait until \"{}\" runs or has failed", self.taker.name)
        };
        if open.is_some_and(|(release, _)| release.restores.is_none()) && rollback_target(releases).is_some()
        {
            format!("{onward}; to undo the transfer now, run `swarmctl stack rollback --prune {stack}`")
        } else {
            onward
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
    pub(crate) fn open_transfers(&self, stack: &str) -> Vec<OpenTransfer<'_>> {
        let mut transfers = Vec::new();
        let Some(history) = self.history(stack) else { return transfers };
        let Some((release, run)) = history.running() else {
            return transfers;
        };
        let Some(stage) = self.stage(&run.stage) else { return transfers };
        for taker in run.steps.iter().filter(|step| self.is_taking_over(stack, step) && may_give_back(step)) {
            let holders = run.steps.iter().enumerate().filter(|(_, step)| step.has_made_way_for(taker));
            let specs =
                holders.filter_map(|(position, _)| Some(&*stage.replaced.get(&position)?.version.spec));
            transfers.extend(specs.map(|holder| OpenTransfer { history, taker, holder }));
        }
        transfers.retain(|open| release.restores.is_some() || self.has_let_go(stack, open));
        transfers
    }

    /// A holder keeps a route through its own update, until the taker is stable.
    fn has_let_go(&self, stack: &str, open: &OpenTransfer<'_>) -> bool {
        let holder = self.service_of_stack(stack, open.holder.name.as_str());
        open.is_of_data()
            || holder.is_none_or(|holder| holder.spec.routes.is_empty() || !open.is_served_by(&holder.spec))
    }

    pub(crate) fn is_taking_over(&self, stack: &str, step: &ReleaseStep) -> bool {
        !step.takes_from.is_empty()
            && !matches!(step.state, StepState::Done | StepState::Unchanged)
            && !self.has_taken_over(stack, step)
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

    pub(crate) fn check_no_open_transfer(&self, stack: &str) -> Result<(), Refusal> {
        self.open_transfers(stack).first().map_or(Ok(()), |open| Err(open.refusal()))
    }

    /// Checks the removal of a service whose stack is to stay.
    pub fn check_single_removal(&self, service: &Service) -> Result<(), Refusal> {
        let prunes =
            |step: &ReleaseStep| step.kind == StepKind::Prune && step.name == service.spec.name.as_str();
        match self.release_involving(service).zip(service.stack.as_deref()) {
            Some(((_, run), stack)) if !run.steps.iter().any(prunes) => self.check_no_open_transfer(stack),
            _ => Ok(()),
        }
    }
}

/// Data never returns from a job.
fn may_give_back(taker: &ReleaseStep) -> bool {
    match taker.handback {
        Handback::Needless | Handback::Done(_) => true,
        Handback::Possible => taker.may_data_return(taker.rollback) || taker.undo == Undo::Done,
        Handback::Impossible => !taker.takes_data(),
        Handback::Failed => false,
    }
}
