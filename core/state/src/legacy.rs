//! Derives slots and volumes from the task history, for clusters below `SLOTS_LEVEL`. The scheduler reads these while a cluster is half
//! upgraded, and the migration stores them. So the result for a given state must never change.

use crate::State;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{
    RolloutFailure, Service, ServiceMode, Slot, SlotId, SlotResult, SlotRuns, Task, TaskState, Volume,
};

fn tasks_by_slot<'s>(state: &'s State, service: &Service) -> BTreeMap<SlotId, Vec<&'s Task>> {
    let mut slots: BTreeMap<SlotId, Vec<&Task>> = BTreeMap::new();
    state.tasks_of(&service.id).for_each(|task| slots.entry(task.slot_id()).or_default().push(task));
    slots
}

/// Sorted by id.
pub fn slots(state: &State, service: &Service) -> Vec<Slot> {
    let is_occupied =
        |tasks: &[&Task]| tasks.iter().any(|task| task.is_live() || task.has_finished(service.version));
    let (occupied, mut empty): (Vec<_>, Vec<_>) =
        tasks_by_slot(state, service).into_iter().partition(|(_, tasks)| is_occupied(tasks));
    // An empty slot is between two tasks, or was scaled away. The most recently used ones count as between two tasks, as many as
    // are needed to reach the number of replicas.
    if let ServiceMode::Replicated { replicas } = service.spec.mode {
        let last_used = |tasks: &[&Task]| tasks.iter().map(|task| task.revision).max();
        empty.sort_by_key(|(id, tasks)| (Reverse(last_used(tasks)), *id));
        empty.truncate((replicas as usize).saturating_sub(occupied.len()));
    }
    let by_id: BTreeMap<SlotId, Vec<&Task>> = occupied.into_iter().chain(empty).collect();
    by_id.into_iter().map(|(id, tasks)| slot(service, id, &tasks)).collect()
}

fn slot(service: &Service, id: SlotId, tasks: &[&Task]) -> Slot {
    let live = tasks.iter().filter(|task| task.is_live());
    let version = live.map(|task| task.version).min().unwrap_or(service.version);
    let current = || tasks.iter().filter(|task| task.wanted && task.version == service.version);
    let has_task_in = |state| current().any(|task| task.status.state == state);
    let result = if has_task_in(TaskState::Complete) {
        Some(SlotResult::Completed)
    } else if has_task_in(TaskState::Failed) {
        Some(SlotResult::GaveUp)
    } else {
        None
    };
    let failures = current()
        .map(|task| task.earlier_failures.saturating_add(task.status.failures))
        .max()
        .unwrap_or_default();
    let mut runs = Vec::new();
    if failures > 0 || result.is_some() {
        runs.push(SlotRuns { container: service.version, attempts: 0, failures, result });
    }
    let failed = current().find(|task| service.is_in_update() && has_failed_rollout(service, task));
    let failure = failed.map(|task| RolloutFailure {
        task: task.id,
        node: task.node,
        description: task.status.describe_failure(),
    });
    Slot { service: service.id, id, version, placed: 0, runs, failure }
}

fn has_failed_rollout(service: &Service, task: &Task) -> bool {
    let status = &task.status;
    match status.state {
        TaskState::Failed => return true,
        TaskState::Complete => return false,
        _ => {}
    }
    let rollout_started_ms = service.update.as_ref().map_or(0, |update| update.started_ms);
    let was_created_in_rollout = task.created_ms >= rollout_started_ms;
    if task.was_good {
        return was_created_in_rollout && status.failures > 0;
    }
    // Until a task is stable, an exit with 0 counts too, and so does a task that the rollout has kept.
    let has_failed_or_exited = status.failures > 0 || status.exit_code.is_some();
    let has_reported_in_rollout = task.reported_ms >= rollout_started_ms;
    has_failed_or_exited && (was_created_in_rollout || has_reported_in_rollout)
}

/// Each volume of each slot is where its last container ran. Sorted by slot and name.
pub fn volumes(state: &State, service: &Service) -> Vec<Volume> {
    if service.spec.mode.is_global() || service.versions().all(|(_, spec)| spec.local_volumes.is_empty()) {
        return Vec::new();
    }
    let slots = slots(state, service);
    let has_data =
        |task: &Task| !task.status.container.is_empty() || task.was_good || task.status.exit_code.is_some();
    let mut tasks: Vec<&Task> =
        state.tasks_of(&service.id).filter(|task| has_data(task) || task.is_live()).collect();
    // A later task overwrites the record of an earlier one. So a task with data wins, then a live one, then the newest.
    tasks.sort_by_key(|task| (has_data(task), task.is_live(), task.created_ms, task.id));
    let mut volumes: BTreeMap<(u32, String), Volume> = BTreeMap::new();
    for task in tasks {
        let slot_exists = slots.binary_search_by_key(&task.slot_id(), |slot| slot.id).is_ok();
        for name in service.volumes_of(task.version, task.slot) {
            let volume = Volume {
                service: service.spec.name.clone(),
                slot: task.slot,
                name: name.clone(),
                node: task.node,
                hostname: state.node(&task.node).map(|node| node.hostname.clone()).unwrap_or_default(),
                has_data: has_data(task),
                hidden_by: None,
                scaled_down: (!slot_exists).then_some(task.revision),
                stack: task.stack.clone(),
            };
            volumes.insert((task.slot, name), volume);
        }
    }
    volumes.into_values().collect()
}
