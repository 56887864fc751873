//! Counts the tasks and slots of a service, for lists and findings.

use crate::presence::is_task_lost;
use crate::slots::{ServiceView, running};
use alloc::collections::BTreeSet;
use swarm_model::{Service, ServiceMode, SlotId, SlotResult};
use swarm_state::State;

/// How many of the service's tasks are running, except those that have been told to stop, or are lost with their node.
pub fn count_running(state: &State, service: &Service, now_ms: u64) -> usize {
    running(state, service).filter(|task| !is_task_lost(state, task, now_ms)).count()
}

/// True if the service has worked before and should be serving, but none of its tasks does.
pub fn is_down(state: &State, service: &Service, now_ms: u64) -> bool {
    (service.is_good || service.previous.is_some())
        && !service.spec.mode.is_job()
        && count_running(state, service, now_ms) == 0
        && count_wanted(state, service, now_ms) > finished_slots(state, service, SlotResult::Completed).len()
        && !state.tasks_of(&service.id).any(|task| task.wanted && task.status.is_periodic())
}

/// How many tasks the service should have.
pub fn count_wanted(state: &State, service: &Service, now_ms: u64) -> usize {
    let Some(service) = service.in_effect() else { return 0 };
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicas as usize,
        ServiceMode::ReplicatedJob { completions, .. } => completions as usize,
        ServiceMode::Global | ServiceMode::GlobalJob => {
            ServiceView::new(state, &service, now_ms).wanted.len()
        }
    }
}

/// The slots that have this result for the current version.
pub fn finished_slots(state: &State, service: &Service, result: SlotResult) -> BTreeSet<SlotId> {
    let last = match service.spec.mode {
        ServiceMode::ReplicatedJob { completions, .. } => completions,
        _ => u32::MAX,
    };
    let slots = state.slots_of(service);
    slots
        .iter()
        .filter(|slot| slot.id.number() <= last && slot.runs_of(service.container()).result == Some(result))
        .map(|slot| slot.id)
        .collect()
}
