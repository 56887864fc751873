//! Converts tasks to messages, including the tasks that have no record.

use std::collections::BTreeMap;
use swarm_model::{FailedAttempt, Service, SlotId, SlotResult, Task, TaskId, TaskState};
use swarm_planner::{Waiting, finished_slots};
use swarm_proto::v1;
use swarm_state::State;

/// A held task without a status message gets its message from `hold_reasons`.
pub fn to_message(state: &State, task: &Task, hold_reasons: &BTreeMap<TaskId, String>) -> v1::Task {
    let mut status = v1::TaskStatus::from(&task.status);
    if task.is_held && task.is_live() && status.message.is_empty() {
        let default_message = if status.is_prepared {
            "waiting for its turn to replace the previous task"
        } else {
            "preparing"
        };
        status.message = hold_reasons.get(&task.id).map_or(default_message, String::as_str).to_owned();
    }
    let endpoints = task.endpoints.iter().filter_map(|id| state.endpoint(id));
    let addresses = endpoints.flat_map(|endpoint| {
        let network = endpoint.network.to_string();
        let address = move |address: &ipnet::IpNet| v1::ServiceAddress {
            network: network.clone(),
            address: address.to_string(),
        };
        endpoint.addresses.iter().map(address)
    });
    v1::Task {
        id: task.id.to_string(),
        service: task.service.to_string(),
        service_name: task.service_name.to_string(),
        version: task.version,
        slot: task.slot,
        node: task.node.to_string(),
        wanted: task.wanted,
        status: Some(status),
        addresses: addresses.collect(),
        created_ms: task.created_ms,
        revision: task.revision,
        is_held: task.is_held,
        moves_to: task.moves_to.map(|node| node.to_string()).unwrap_or_default(),
        image: String::new(),
    }
}

/// The attempts that were followed by a restart, as failed tasks. Docker makes a new task for each restart, so its clients look for these.
pub fn failed_attempts(task: &Task) -> impl Iterator<Item = v1::Task> {
    let last = task.status.last_attempt.as_ref().map_or(0, |attempt| attempt.number);
    // The last attempt of a failed task is left out, because the task's own status shows it.
    let is_final =
        move |attempt: &FailedAttempt| task.status.state == TaskState::Failed && attempt.end.number == last;
    let attempts = task.failed_attempts.iter().filter(move |attempt| !is_final(attempt));
    attempts.map(move |FailedAttempt { end, exit_code, ended_ms }| {
        v1::Task {
            id: attempt_id(end.number, task.id),
            service: task.service.to_string(),
            service_name: task.service_name.to_string(),
            version: task.version,
            slot: task.slot,
            node: task.node.to_string(),
            status: Some(v1::TaskStatus {
                state: v1::TaskState::Failed.into(),
                message: end.message.clone(),
                container: if exit_code.is_some() { end.container.clone() } else { String::new() },
                exit_code: *exit_code,
                since_ms: *ended_ms,
                last_attempt: Some(end.into()),
                ..v1::TaskStatus::default()
            }),
            // Clients treat the newest task of a slot as the current one. So attempts are dated before the task, 1 ms apart.
            created_ms: task.created_ms.saturating_sub(u64::from(last.saturating_sub(end.number)) + 1),
            revision: task.revision,
            ..v1::Task::default()
        }
    })
}

/// A 25-character ID for an attempt: the last 5 hex digits of its number, then 20 characters of the task's ID. The number comes first,
/// because lists show only the beginning of an ID.
fn attempt_id(number: u32, task: TaskId) -> String {
    let prefix = format!("{:05x}", number % 0x10_0000);
    prefix.chars().chain(task.as_str().chars().take(20)).collect()
}

/// A task that has no record yet, because no node can run it.
pub fn waiting_task(service: &Service, waiting: Waiting) -> v1::Task {
    let status = v1::TaskStatus {
        state: v1::TaskState::Pending.into(),
        message: waiting.reason,
        since_ms: waiting.since_ms,
        ..v1::TaskStatus::default()
    };
    task_without_record(service, waiting.slot, status)
}

/// A task for each completed slot of a job whose own task is gone with its node. Docker's client counts tasks, not slots.
pub fn completed_without_task(state: &State, service: &Service) -> Vec<v1::Task> {
    if !service.spec.mode.is_job() {
        return Vec::new();
    }
    let is_complete =
        |task: &Task| task.status.state == TaskState::Complete && task.version == service.version;
    let mut tasks = Vec::new();
    for slot in finished_slots(state, service, SlotResult::Completed) {
        if !state.tasks_in(&service.id, slot).any(is_complete) {
            let status = v1::TaskStatus {
                state: v1::TaskState::Complete.into(),
                since_ms: service.updated_ms,
                ..v1::TaskStatus::default()
            };
            tasks.push(task_without_record(service, Some(slot), status));
        }
    }
    tasks
}

/// Its ID depends only on the service and the slot.
fn task_without_record(service: &Service, slot: Option<SlotId>, status: v1::TaskStatus) -> v1::Task {
    let number = slot.map_or(0, SlotId::number);
    // An ID has 25 characters: 6 for the slot, because lists show only the beginning of an ID, and 19 of the service's ID.
    let prefix = match slot.and_then(SlotId::node) {
        Some(node) => node.short().chars().take(6).collect(),
        None => format!("{number:0>6}"),
    };
    v1::Task {
        id: prefix.chars().chain(service.id.as_str().chars().take(19)).collect(),
        service: service.id.to_string(),
        service_name: service.spec.name.to_string(),
        version: service.version,
        slot: number,
        wanted: true,
        created_ms: status.since_ms,
        status: Some(status),
        revision: service.revision,
        ..v1::Task::default()
    }
}
