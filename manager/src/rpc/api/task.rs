//! Converts tasks to messages, including the tasks that have no record.

use crate::replica::step_jobs::step_owner;
use std::collections::BTreeMap;
use swarm_model::{
    AttemptEnd, FailedAttempt, FailureReason, NodeState, Service, SlotId, SlotResult, Task, TaskId,
    TaskState, TaskStatus,
};
use swarm_planner::{UnsuitableNodes, WaitCause, Waiting, finished_slots, is_status_stale};
use swarm_proto::v1;
use swarm_state::State;

/// A waiting task without a status message gets its message from `waits`.
pub fn to_message(state: &State, task: &Task, waits: &BTreeMap<TaskId, Waiting>) -> v1::Task {
    let wait = waits.get(&task.id);
    let mut status = v1::TaskStatus::from(&task.status);
    if task.is_held && task.is_live() && status.message.is_empty() {
        let default_message = if status.is_prepared { "waiting for its turn to start" } else { "preparing" };
        status.message = wait.map_or(default_message, |wait| &wait.reason).to_owned();
    } else if let Some(Waiting { reason, .. }) = wait.filter(|_| status.message.is_empty() || task.hands_over)
    {
        status.message.clone_from(reason);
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
    let (last_failure, last_failure_ms) =
        last_failure(&task.status, &task.failed_attempts).unwrap_or_default();
    let is_node_down = state.node(&task.node).is_some_and(|node| node.status.state == NodeState::Down);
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
        last_failure: last_failure.to_owned(),
        last_failure_ms,
        is_node_down: is_node_down && !task.status.state.is_final(),
        is_lost: is_status_stale(state, task, swarm_os::now_ms()),
        step_of: step_owner(state, &task.service).map(|owner| owner.service.to_string()).unwrap_or_default(),
        is_canary: Some(state.service(&task.service).is_some_and(|service| service.is_current_canary(task))),
        awaits_daemon: wait.is_some_and(|wait| wait.cause == WaitCause::Daemon),
        unsuitable_nodes: None,
    }
}

/// The message and the time of the task's last failure. The time is 0 if it is unknown. A restart of the engine is not a failure.
fn last_failure<'t>(status: &'t TaskStatus, recorded: &'t [FailedAttempt]) -> Option<(&'t str, u64)> {
    let is_failure = |end: &AttemptEnd| end.failure.is_some_and(FailureReason::is_own);
    let recorded = recorded.iter().rfind(|attempt| is_failure(&attempt.end));
    match status.last_attempt.as_ref().filter(|end| is_failure(end)) {
        // The final attempt is not recorded, and no attempt is if the cluster keeps no task history.
        Some(end) if recorded.is_none_or(|attempt| attempt.end.number != end.number) => {
            Some((end.message.as_str(), if status.state == TaskState::Failed { status.since_ms } else { 0 }))
        }
        _ => recorded.map(|attempt| (attempt.end.message.as_str(), attempt.ended_ms)),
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
            is_canary: Some(false),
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
    let UnsuitableNodes { unavailable, resources, constraints, platform, host_port, max_replicas } =
        waiting.unsuitable;
    let nodes =
        v1::UnsuitableNodes { unavailable, resources, constraints, platform, host_port, max_replicas };
    v1::Task {
        unsuitable_nodes: Some(nodes),
        awaits_daemon: waiting.cause == WaitCause::Daemon,
        ..task_without_record(service, waiting.slot, status)
    }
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
        is_canary: Some(false),
        ..v1::Task::default()
    }
}

#[cfg(test)]
#[test]
fn last_failure_outlasts_a_clean_exit_and_an_engine_restart() {
    let end = |number: u32, failure| AttemptEnd {
        number,
        failure,
        message: format!("attempt {number}"),
        container: String::new(),
        is_periodic: false,
    };
    let killed = Some(FailureReason::OutOfMemory);
    let recorded = [FailedAttempt { end: end(1, killed), exit_code: Some(137), ended_ms: 7 }];
    for (last, expected) in [
        (end(1, killed), ("attempt 1", 7)),
        (end(2, None), ("attempt 1", 7)),
        (end(2, Some(FailureReason::EngineStopped)), ("attempt 1", 7)),
        (end(2, killed), ("attempt 2", 0)),
    ] {
        let status = TaskStatus { last_attempt: Some(last), ..TaskStatus::default() };
        assert_eq!(last_failure(&status, &recorded), Some(expected));
    }
}
