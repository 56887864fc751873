//! Derives the command that reverses a step of a transfer. The leader checks it against the rights of the release's user.

use crate::spec_edits::with_ports_and_routes;
use crate::{Command, CreateService, ReleasePart, Replaced, ServiceChange, Stage, State, UpdateService};
use alloc::boxed::Box;
use alloc::vec::Vec;
use swarm_model::{Reversal, Service, ServiceId, StoredSpec};

/// `None` if the step at this position cannot be reversed in that way.
pub fn reversal_command(state: &State, stage: &Stage, step: usize, way: Reversal) -> Option<Command> {
    let service = state.service_of_stack(&stage.stack, &stage.steps.get(step)?.step.name);
    let replaced = stage.replaced.get(&step);
    let former = replaced.map(|replaced| &*replaced.version.spec);
    let runnable = replaced.filter(|replaced| replaced.has_passed_gates);
    match way {
        Reversal::Nothing => has_ports_and_routes(&service?.spec, former).then_some(Command::NoOp),
        Reversal::PortsAndRoutes => {
            let service = service.filter(|service| !service.awaits_hook())?;
            Some(update(service, with_ports_and_routes(&service.spec, former)?))
        }
        Reversal::Rollback => Some(update(service?, StoredSpec::clone(&runnable?.version.spec))),
        Reversal::Removal => replaced.is_none().then_some(Command::RemoveService { service: service?.id }),
        Reversal::Recreation => recreation(state, stage, runnable?),
    }
}

fn has_ports_and_routes(spec: &StoredSpec, of: Option<&StoredSpec>) -> bool {
    match of {
        Some(other) => spec.ports == other.ports && spec.routes == other.routes,
        None => spec.ports.is_empty() && spec.routes.is_empty(),
    }
}

fn update(service: &Service, spec: StoredSpec) -> Command {
    let is_rollback = !service.is_gated();
    Command::UpdateService(Box::new(UpdateService {
        service: service.id,
        change: ServiceChange::To(Box::new(spec)),
        if_revision: None,
        same_container: Vec::from([service.version]),
        is_redeploy: false,
        release: ReleasePart { is_rollback, skips_hook: true, queues_routes: true, ..ReleasePart::default() },
    }))
}

/// Nodes know anonymous volumes by the service's ID, so it stays, unless a task on a lost node still has it.
fn recreation(state: &State, stage: &Stage, replaced: &Replaced) -> Option<Command> {
    let mut id = replaced.id;
    if state.tasks_of(&id).next().is_some() {
        let mixed = u128::from_be_bytes(id.to_bytes()?) ^ u128::from_be_bytes(stage.id.to_bytes()?);
        id = ServiceId::from_random(mixed.to_be_bytes());
    }
    let release = ReleasePart { is_rollback: true, queues_routes: true, ..ReleasePart::default() };
    Some(Command::CreateService(Box::new(CreateService {
        id,
        spec: StoredSpec::clone(&replaced.version.spec),
        release,
    })))
}
