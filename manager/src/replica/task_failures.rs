//! Turns failed attempts of tasks into events, whether the node restarts the container or not.
//!
//! Viewers get events too, so these have neither log lines nor the engine's error messages.

use super::step_jobs::step_owner;
use std::collections::BTreeMap;
use swarm_model::{FailureReason, Task, TaskId, TaskStatus};
use swarm_proto::v1::ClusterEvent;
use swarm_state::State;

pub const TASK: &str = "task";

/// The last status of each task that has failed.
#[derive(Default)]
pub struct TaskFailures(BTreeMap<TaskId, TaskStatus>);

impl TaskFailures {
    pub fn of(state: &State) -> Self {
        let mut known = Self::default();
        for task in state.tasks() {
            known.note(task.id, Some(&task.status));
        }
        known
    }

    /// Returns an event if the task has failed since its last change.
    pub fn record_change(&mut self, state: &State, id: TaskId) -> Option<ClusterEvent> {
        let task = state.task(&id);
        let has_failed = self.note(id, task.map(|task| &task.status));
        task.filter(|_| has_failed).map(|task| failure_event(state, task))
    }

    /// True if the status has a new failure. `None`: the task's record was removed.
    fn note(&mut self, id: TaskId, status: Option<&TaskStatus>) -> bool {
        let before = self.0.remove(&id).unwrap_or_default();
        let Some(status) = status.filter(|status| status.has_new_failure(&TaskStatus::default())) else {
            return false;
        };
        self.0.insert(id, status.without_details());
        status.has_new_failure(&before)
    }
}

fn failure_event(state: &State, task: &Task) -> ClusterEvent {
    let host = state.node(&task.node).map_or_else(|| task.node.to_string(), |node| node.hostname.clone());
    let name = match task.slot {
        0 => format!("{}@{host}", task.service_name),
        slot => format!("{}.{slot}", task.service_name),
    };
    let failure = task.status.failure();
    let exit_code = task.status.exit_code.filter(|_| failure.is_none_or(FailureReason::is_exit));
    let owner = step_owner(state, &task.service);
    let service = owner.as_ref().map_or(&task.service_name, |owner| &owner.service_name);
    let attributes = [
        ("service", Some(service.to_string())),
        ("node", Some(host)),
        ("reason", failure.map(|failure| reason(failure).to_owned())),
        ("exitCode", exit_code.map(|code| code.to_string())),
        ("restarting", Some(task.is_live().to_string())),
    ];
    ClusterEvent {
        at_ms: 0,
        r#type: TASK.to_owned(),
        action: if failure == Some(FailureReason::OutOfMemory) { "oom" } else { "fail" }.to_owned(),
        id: task.id.to_string(),
        name,
        attributes: attributes
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .collect(),
    }
}

fn reason(failure: FailureReason) -> &'static str {
    match failure {
        FailureReason::ExitCode => "exit",
        FailureReason::OutOfMemory => "out-of-memory",
        FailureReason::Unhealthy => "unhealthy",
        FailureReason::ImagePull => "image-pull",
        FailureReason::RegistryLogin => "registry-login",
        FailureReason::StartError => "start-error",
        FailureReason::ContainerRemoved => "container-removed",
        FailureReason::NetworkLost => "network-lost",
        FailureReason::EngineStopped => "engine-stopped",
        FailureReason::NoHttpResponse => "no-http-response",
        FailureReason::StartTimeout => "start-timeout",
    }
}

#[cfg(test)]
#[test]
fn each_failed_attempt_is_reported_once() {
    let (mut known, id) = (TaskFailures::default(), TaskId::from_random([1; 16]));
    let crash = Some(FailureReason::ExitCode);
    // A long run resets the count of failures, and the last attempt is a regular stop.
    let reports = [(1, crash, 1), (1, crash, 1), (1, crash, 0), (2, crash, 1), (3, crash, 1), (4, None, 1)];
    let reported = reports.map(|(number, failure, failures)| {
        let (message, container) = (String::new(), String::new());
        let last_attempt =
            Some(swarm_model::AttemptEnd { number, failure, message, container, is_periodic: false });
        known.note(id, Some(&TaskStatus { failures, last_attempt, ..TaskStatus::default() }))
    });
    assert_eq!(reported, [true, false, false, true, true, false]);
    assert!(!known.note(id, None) && known.0.is_empty());
}
