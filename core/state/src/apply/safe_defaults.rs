//! Records which rollouts get the safe defaults, and what their new tasks have to serve. The scheduler decides what the defaults are.

use super::Step;
use crate::{ReleasePart, State};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Endpoint, HttpRoute, SAFE_DEFAULTS_LEVEL, Service, Serving, SlotId, Task, TaskId};

/// Placing a task compares only so many others, so that it costs the same in a large service.
const MAX_COMPARED: usize = 8;

/// Call this for a service that is about to be created.
pub fn begin(step: &Step<'_>, service: &mut Service, part: ReleasePart) {
    service.has_safe_defaults = step.state.feature_level() >= SAFE_DEFAULTS_LEVEL
        && service.stack.is_some()
        && (step.is_of_release || part.has_safe_defaults);
}

/// Call this for a service that is about to be stored with an operator's change. A rollout keeps the defaults with which it began.
pub fn follow_update(step: &Step<'_>, before: &Service, service: &mut Service, part: ReleasePart) {
    service.had_stable_version |= before.is_good && step.state.feature_level() >= SAFE_DEFAULTS_LEVEL;
    if service.version != before.version || (service.is_in_update() && service.update != before.update) {
        begin(step, service, part);
    }
}

/// What a new task in this slot has to serve: all that its predecessors have in common. One that never came up passes on its own duties.
pub fn duties(state: &State, service: &Service, slot: SlotId) -> Serving {
    if !service.has_safe_defaults {
        return Serving::default();
    }
    let tasks = state.tasks_in(&service.id, slot).chain(state.tasks_of(&service.id));
    let reports =
        |task: &Task| state.node(&task.node).is_some_and(|node| node.features >= SAFE_DEFAULTS_LEVEL);
    let started = tasks.filter(|task| task.is_live() && task.status.has_had_container() && reports(task));
    let mut duties = started.take(MAX_COMPARED).map(passed_on).reduce(in_common).unwrap_or_default();
    duties.ports.retain(|port| service.ports.iter().any(|open| open.port.host_port() == port.host_port()));
    duties.listens &= !service.spec.is_site();
    let is_update =
        service.update.as_ref().is_some_and(|update| update.phase.is_open() && !update.phase.is_rollback());
    // Only a new version has something to prove. Any other task need only show that its program has started.
    if !is_update || service.is_restoring() {
        let first = service.ports.first().filter(|_| service.spec.route_ports().is_empty());
        let first = first.map(|open| open.port.host_port());
        duties.ports.retain(|port| Some(port.host_port()) == first);
        duties.routes.clear();
        duties.http_ports.clear();
        duties.listens = duties.listens && state.has_visitors(service);
    }
    for held in served_by_holders(state, service).into_iter().filter(|held| !held.ports.is_empty()) {
        duties.ports.extend(&held.ports);
        duties.http_ports.extend(&held.http_ports);
    }
    let taken = service.spec.routes.iter().filter(|route| holder_serves(state, service, route));
    duties.routes.extend(taken.take(Serving::MAX_ITEMS).map(HttpRoute::name));
    duties.bounded()
}

/// What is served by the services from which the open release transfers something to this one. A node ignores the ports that its task
/// does not publish. The holders may be gone when a task gets the ports, so the task that was prepared before passes them on.
fn served_by_holders<'s>(state: &'s State, service: &Service) -> Vec<&'s Serving> {
    let steps = state.release_involving(service).into_iter().flat_map(|(_, run)| &run.steps);
    let own = steps.filter(|step| step.name == service.spec.name.as_str());
    let holders = Vec::from_iter(own.flat_map(|step| &step.takes_from));
    if holders.is_empty() {
        return Vec::new();
    }
    let stack = service.stack.as_deref().unwrap_or_default();
    let present = holders.into_iter().filter_map(|name| state.service_of_stack(stack, name));
    let serving = present.filter_map(|holder| state.tasks_of(&holder.id).find(|task| task.is_running()));
    let prepared = state.tasks_of(&service.id).find(|task| task.is_held);
    serving.map(|task| &task.status.start.serves).chain(prepared.map(|task| &task.must_serve)).collect()
}

/// True if the service is to take the route from another one, which serves it without errors.
fn holder_serves(state: &State, service: &Service, route: &HttpRoute) -> bool {
    let Some(holder) = state.holder_of(service, route) else { return false };
    let name = route.name();
    let mut running = state.tasks_of(&holder).filter(|task| task.is_running()).take(MAX_COMPARED).peekable();
    running.peek().is_some() && running.all(|task| task.status.start.serves.routes.contains(&name))
}

fn passed_on(task: &Task) -> Serving {
    let mut serving = task.status.start.serves.clone();
    if !task.is_running() && !task.was_good {
        serving.ports.extend(&task.must_serve.ports);
        serving.routes.extend(task.must_serve.routes.iter().cloned());
        serving.listens |= task.must_serve.listens;
        serving.http_ports.extend(&task.must_serve.http_ports);
    }
    serving
}

fn in_common(mut one: Serving, other: Serving) -> Serving {
    one.ports.retain(|port| other.has_port(port));
    one.routes.retain(|route| other.routes.contains(route));
    one.listens &= other.listens;
    one.http_ports.retain(|port| other.http_ports.contains(port));
    one
}

pub fn set_fallback(step: &mut Step<'_>, service: &Service, id: TaskId, is_fallback: bool) {
    let Some(task) = step.state.task(&id).filter(|task| task.service == service.id && task.is_live()) else {
        return;
    };
    let task = Task { is_fallback, revision: step.index, ..task.clone() };
    for id in &task.endpoints {
        if let Some(endpoint) = step.state.endpoint(id) {
            let endpoint = Endpoint { is_fallback, ..endpoint.clone() };
            step.state.rename_endpoint(Arc::new(endpoint), &mut step.events);
        }
    }
    step.state.put_task(task, &mut step.events);
}
