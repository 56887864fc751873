//! Records which rollouts get the safe defaults, and which tasks are their fallback or are rechecked. The scheduler decides what the
//! defaults are.

use super::Step;
use crate::ReleasePart;
use alloc::sync::Arc;
use swarm_model::{Endpoint, SAFE_DEFAULTS_LEVEL, Service, Task, TaskId};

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

/// The task may belong to another service than the command.
pub fn set_rechecked(step: &mut Step<'_>, id: TaskId, is_rechecked: bool) {
    let Some(task) = step.state.task(&id) else { return };
    // The revisions of ended tasks say in which order they ended.
    let revision = if task.is_live() { step.index } else { task.revision };
    let task = Task { is_rechecked, revision, ..task.clone() };
    step.state.put_task(task, &mut step.events);
}
