//! Records which rollouts get the safe defaults, and what their new tasks have to serve. The scheduler decides what the defaults are.

use super::Step;
use crate::{ReleasePart, State};
use alloc::sync::Arc;
use swarm_model::{Endpoint, SAFE_DEFAULTS_LEVEL, Service, Serving, SlotId, Task, TaskId};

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
    let started = tasks.filter(|task| task.is_live() && task.status.has_had_container());
    let mut duties = started.take(MAX_COMPARED).map(passed_on).reduce(in_common).unwrap_or_default();
    duties.ports.retain(|port| service.ports.iter().any(|open| open.port.host_port() == port.host_port()));
    let is_update =
        service.update.as_ref().is_some_and(|update| update.phase.is_open() && !update.phase.is_rollback());
    // Only a new version has something to prove. Any other task need only show that its program has started.
    if !is_update || service.is_restoring() {
        let first = service
            .ports
            .iter()
            .map(|open| open.port.host_port())
            .find(|_| service.spec.route_ports().is_empty());
        duties.ports.retain(|port| Some(port.host_port()) == first);
        duties.routes.clear();
    }
    duties
}

fn passed_on(task: &Task) -> Serving {
    let mut serving = task.status.start.serves.clone();
    if !task.is_running() && !task.was_good {
        serving.ports.extend(&task.must_serve.ports);
        serving.routes.extend(task.must_serve.routes.iter().cloned());
    }
    serving
}

fn in_common(mut one: Serving, other: Serving) -> Serving {
    one.ports.retain(|port| other.has_port(port));
    one.routes.retain(|route| other.routes.contains(route));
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
