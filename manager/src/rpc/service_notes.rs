//! Gathers `doctor`'s notes on services: what may be intended, or may pass by itself.

use std::collections::BTreeSet;
use swarm_health::{shared_writes_note, slow_start_note, waiting_canaries_note};
use swarm_model::{Service, Task, TaskState};
use swarm_planner::{is_task_lost, shared_databases, split_groups};
use swarm_services::unconfirmed_shared_writes;
use swarm_state::State;

const SLOW_START_MS: u64 = 30_000;

pub fn service_notes(state: &State, now_ms: u64) -> Vec<String> {
    let mut notes = Vec::new();
    for service in state.services() {
        let is_present = |task: &&Task| task.is_live() && !is_task_lost(state, task, now_ms);
        let tasks = Vec::from_iter(state.tasks_of(&service.id).filter(is_present));
        notes.extend(waiting_canaries(service, now_ms));
        notes.extend(slow_start(state, service, &tasks, now_ms));
        notes.extend(shared_writes(state, service, &tasks));
    }
    notes.extend(shared_databases(state));
    notes.extend(split_groups(state));
    notes
}

fn waiting_canaries(service: &Service, now_ms: u64) -> Option<String> {
    let waited_ms = now_ms.saturating_sub(service.promotable_since_ms()?);
    Some(waiting_canaries_note(service.spec.name.as_str(), waited_ms))
}

/// A task that has failed is a finding.
fn slow_start(state: &State, service: &Service, tasks: &[&Task], now_ms: u64) -> Option<String> {
    let is_starting = |task: &&&Task| {
        task.status.state == TaskState::Starting && task.status.failures == 0 && !task.is_held
    };
    let task = tasks.iter().filter(is_starting).min_by_key(|task| task.status.since_ms)?;
    let waited_ms = now_ms.saturating_sub(task.status.since_ms);
    let explanation = task.status.without_details().message;
    (waited_ms >= SLOW_START_MS).then(|| {
        slow_start_note(service.spec.name.as_str(), &state.hostname(task.node), waited_ms, &explanation)
    })
}

fn shared_writes(state: &State, service: &Service, tasks: &[&Task]) -> Option<String> {
    let volume = *unconfirmed_shared_writes(&service.spec).first()?;
    let mut nodes = BTreeSet::new();
    let second = tasks.iter().find(|task| task.is_running() && !nodes.insert(task.node))?;
    Some(shared_writes_note(service.spec.name.as_str(), volume, &state.hostname(second.node)))
}
