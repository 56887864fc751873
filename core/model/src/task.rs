//! Tasks: each is one placement of a service's container on a node. The node restarts the container without asking a manager. A task that
//! moves to another node, or needs another container, is replaced by another task.

use crate::node::text_enum;
use crate::reported_text::one_line;
use crate::zero::is_zero;
use crate::{
    DATA_LEVEL, DataStatus, DnsName, EndpointId, HostBinding, MacvlanNetwork, NodeId, PublishedPort,
    RELEASE_RUNS_LEVEL, RegistryLogin, Revision, SAFE_DEFAULTS_LEVEL, SLOTS_LEVEL, SecretOrConfigRef,
    ServiceId, ServicePort, Serving, SlotId, StartStatus, StoredSpec, TaskId, UnknownValue,
};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How long a stopping task waits for nodes that still send it connections. They may need a new leader and a new session first.
pub const HAND_OVER_WAIT: Duration = Duration::from_secs(10);
/// The same if no acknowledgment can end the wait, or if new requests are held meanwhile.
pub const SHORT_HAND_OVER_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub id: TaskId,
    pub service: ServiceId,
    /// Kept here because a task may outlive its service for some seconds.
    pub service_name: DnsName,
    /// The version of the service that it runs.
    pub version: Revision,
    /// From 1; 0 if the service has one task for each node.
    pub slot: u32,
    pub node: NodeId,
    /// One for each network, in the order of the spec, then one on `ingress` if ports are published there. Created when the task may
    /// start, and released when it has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<EndpointId>,
    /// False once the task has to stop.
    pub wanted: bool,
    /// True if others have taken over its connections when it had to stop. It then keeps running until all nodes know that.
    #[serde(default)]
    pub hands_over: bool,
    /// True once it has run, and been healthy, for the time that the service asks for, or has finished a periodic run.
    #[serde(default)]
    pub was_good: bool,
    /// The failures of the task before it in this slot, if it took over because of them. They count for the restart delay.
    #[serde(default)]
    pub earlier_failures: u32,
    pub status: TaskStatus,
    /// When its node last reported a change.
    #[serde(default)]
    pub reported_ms: u64,
    pub created_ms: u64,
    /// The revision of the last change.
    pub revision: Revision,
    /// True while its node may only pull the image, because another task has to exit first. This field and those below exist since
    /// `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_held: bool,
    /// True if it replaces a long-running task (a server) that had another container. It must then keep running too.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub replaces_server: bool,
    /// The attempts of earlier tasks in its slot that count against the limit of the restart policy.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub earlier_attempts: u32,
    /// The local volumes, by [`crate::volume_name`]. The task uses them until it exits, even if its service is removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// The fixed host ports. Like the volumes, they stay in use until the task exits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_ports: Vec<HostBinding>,
    /// The last attempts that failed and were followed by a restart, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_attempts: Vec<FailedAttempt>,
    /// The stack that owns it. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
    /// The node on which a rebalance replaces this task. Since `REBALANCE_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves_to: Option<NodeId>,
    /// Those of `volumes` that have had data on its node. Since `DATA_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_volumes: Vec<String>,
    /// True if its containers must respond to HTTP before they are ready. See [`crate::Service::probed_from`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_probed: bool,
    /// As in [`crate::Service`], when the task was placed. This field and those below exist since `SAFE_DEFAULTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_safe_defaults: bool,
    /// What its predecessors have served. It is not ready before it serves that too.
    #[serde(default, skip_serializing_if = "Serving::is_empty")]
    pub must_serve: Serving,
    /// True while a new version is watched, and this task gets connections only if no task of the other version can take them.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_fallback: bool,
    /// True while a service behind this site is updated. Its node then repeats its probes, and reports [`StartStatus::recheck`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_rechecked: bool,
}

impl Task {
    pub fn slot_id(&self) -> SlotId {
        SlotId::new(self.slot, self.node)
    }

    pub fn is_running(&self) -> bool {
        self.status.state == TaskState::Running
    }

    /// True if it runs, and its record says that it has for the spec's `monitor`. For callers without the leader's timers.
    pub fn has_recorded_monitor_run(&self, spec: &StoredSpec, now_ms: u64) -> bool {
        self.is_running() && now_ms.saturating_sub(self.status.since_ms) >= spec.update.monitor_ms
    }

    /// True if it has been told to stop, and its node has not reported yet that it has.
    pub fn is_stopping(&self) -> bool {
        !self.wanted && !self.status.state.is_final()
    }

    /// True if it has not ended and has not been told to stop.
    pub fn is_live(&self) -> bool {
        self.wanted && !self.status.state.is_final()
    }

    /// True if it ran this version of the service and has ended by itself. Then no new task of this version replaces it.
    pub fn has_finished(&self, version: Revision) -> bool {
        let has_ended = matches!(self.status.state, TaskState::Complete | TaskState::Failed);
        self.wanted && has_ended && self.version == version
    }
}

/// The first words of a message about a missing image. They are Docker's, because scripts look for them.
pub const NO_IMAGE: &str = "No such image";

/// The status of a task, as reported by its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    pub state: TaskState,
    /// Why it is in this state, as a text for operators. May be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The engine's id of the last container; empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub container: String,
    /// The exit code of the last container that exited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// The last lines that a container has written before it failed. May be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
    /// The host ports that are mapped to the container, with the numbers that the engine has chosen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PublishedPort>,
    /// How often it has failed since it last ran well.
    #[serde(default)]
    pub failures: u32,
    /// By the manager's clock.
    pub since_ms: u64,
    /// True once the node has the image of a held task. This field and those below exist since `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_prepared: bool,
    /// The attempts that count against the limit of the restart policy, including those of earlier tasks in the slot.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub attempts: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_attempt: Option<AttemptEnd>,
    #[serde(default, skip_serializing_if = "DataStatus::is_empty")]
    pub data: DataStatus,
    /// True if its container has exited while the daemon was away. The leader sets it, and the node's next report clears it. Since
    /// `CRASH_GRACE_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_exited_unattended: bool,
    #[serde(default, skip_serializing_if = "StartStatus::is_empty")]
    pub start: StartStatus,
}

impl TaskStatus {
    /// Why the last attempt failed. `None` if it did not, or if the node's release does not say.
    pub fn failure(&self) -> Option<FailureReason> {
        self.last_attempt.as_ref()?.failure
    }

    /// True if the last attempt failed because a target port did not respond.
    pub fn lacked_http_response(&self) -> bool {
        self.failure() == Some(FailureReason::NoHttpResponse)
    }

    /// True if the node has waited as long as it will for the last container to become ready. One such failure decides.
    pub fn has_timed_out(&self) -> bool {
        matches!(self.failure(), Some(FailureReason::NoHttpResponse | FailureReason::StartTimeout))
    }

    /// True if the last attempt was a successful run of a periodic program.
    pub fn is_periodic(&self) -> bool {
        self.last_attempt.as_ref().is_some_and(|attempt| attempt.is_periodic)
    }

    /// True if a container of the task exists, or has run.
    pub fn has_had_container(&self) -> bool {
        !self.container.is_empty()
            || self.exit_code.is_some()
            || self.failure() == Some(FailureReason::ContainerRemoved)
    }

    /// True if a container runs, even if it is not healthy yet.
    pub fn has_running_container(&self) -> bool {
        let has_exited = self.has_exited_unattended
            || self.last_attempt.as_ref().is_some_and(|attempt| attempt.container == self.container);
        match self.state {
            TaskState::Running => true,
            TaskState::Starting => !self.container.is_empty() && !has_exited,
            TaskState::Complete | TaskState::Failed | TaskState::Shutdown => false,
        }
    }

    /// True if this status reports a failure that `before` does not.
    pub fn has_new_failure(&self, before: &Self) -> bool {
        let attempt_number = |status: &Self| status.last_attempt.as_ref().map_or(0, |attempt| attempt.number);
        let has_newer_failed_attempt =
            self.failure().is_some() && attempt_number(self) > attempt_number(before);
        self.failures > before.failures || has_newer_failed_attempt
    }

    /// Stands between a failure and the last log lines. Stored messages contain it.
    pub const BEFORE_OUTPUT: &str = "; its output: ";

    /// For operators: why the last attempt ended, with the last log lines.
    pub fn describe_failure(&self) -> String {
        let error = match self.failure_message() {
            "" => format!("exit code {}", self.exit_code.unwrap_or_default()),
            message => message.to_string(),
        };
        if self.output.is_empty() { error } else { format!("{error}{}{}", Self::BEFORE_OUTPUT, self.output) }
    }

    /// Returns the status that should replace `recorded`. `None` if nothing differs, or if the record is final and cannot change.
    pub fn to_record(&self, recorded: &Self, level: u32) -> Option<Self> {
        if recorded.state.is_final() {
            return None;
        }
        // The managers set `since_ms`, so it is not compared.
        let status = Self { since_ms: recorded.since_ms, ..self.clone() }.into_recorded(level);
        (status != *recorded).then_some(status)
    }

    /// The status as a cluster of this feature level records it: texts are one short line, and fields
    /// that the level does not have yet are unset.
    fn into_recorded(self, level: u32) -> Self {
        let status = Self {
            message: one_line(&self.message),
            container: one_line(&self.container),
            last_attempt: self.last_attempt.map(|attempt| AttemptEnd {
                failure: attempt.failure.map(|failure| failure.at_level(level)),
                message: one_line(&attempt.message),
                container: one_line(&attempt.container),
                ..attempt
            }),
            data: if level >= DATA_LEVEL { self.data.bounded(level) } else { DataStatus::default() },
            start: self.start.bounded(level),
            ..self
        };
        if level >= SLOTS_LEVEL {
            status
        } else {
            Self { is_prepared: false, attempts: 0, last_attempt: None, ..status }
        }
    }
}

/// How an attempt to run a task's container ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptEnd {
    /// Counts the task's attempts, from 1.
    pub number: u32,
    /// `None` if the container exited with 0.
    pub failure: Option<FailureReason>,
    /// For operators.
    pub message: String,
    /// Empty if there was none.
    pub container: String,
    /// True if the container exited with 0, and runs again after a delay that its service has set.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_periodic: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedAttempt {
    pub end: AttemptEnd,
    /// `None` if no container ran.
    pub exit_code: Option<i32>,
    pub ended_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureReason {
    /// The container exited with a code other than 0.
    ExitCode,
    OutOfMemory,
    Unhealthy,
    /// The image could not be pulled.
    ImagePull,
    /// The registry requires credentials, or has rejected them.
    RegistryLogin,
    /// The engine could not create or start the container.
    StartError,
    ContainerRemoved,
    /// The container was disconnected from a network of its service.
    NetworkLost,
    /// The container was stopped together with the engine.
    EngineStopped,
    /// The container did not serve a route or a published port in time, and was stopped. Since `RELEASE_RUNS_LEVEL`.
    NoHttpResponse,
    /// The container did not become ready in time, and keeps running. Since `SAFE_DEFAULTS_LEVEL`.
    StartTimeout,
}

impl FailureReason {
    /// The closest reason that a cluster of this feature level knows.
    fn at_level(self, level: u32) -> Self {
        match self {
            Self::NoHttpResponse if level < RELEASE_RUNS_LEVEL => Self::Unhealthy,
            Self::StartTimeout if level < SAFE_DEFAULTS_LEVEL => Self::Unhealthy,
            known => known,
        }
    }

    pub fn is_missing_image(self) -> bool {
        matches!(self, Self::ImagePull | Self::RegistryLogin)
    }

    /// True if it counts against the task. A reboot or a restart of the engine does not.
    pub fn is_own(self) -> bool {
        self != Self::EngineStopped
    }

    /// True if the attempt has an exit code.
    pub fn is_exit(self) -> bool {
        !self.is_missing_image()
            && !matches!(self, Self::StartError | Self::ContainerRemoved | Self::StartTimeout)
    }
}

text_enum! {
    #[derive(Default)]
    TaskState {
        /// Its node prepares it, or waits before it starts the container again.
        #[default]
        Starting = "starting",
        /// The container runs, is healthy if it has a health check, and has responded to HTTP if it has a route.
        Running = "running",
        /// The container has exited with 0 and will not be restarted.
        Complete = "complete",
        /// The container has failed and will not be restarted.
        Failed = "failed",
        /// It has stopped because it was told to.
        Shutdown = "shutdown",
    } expected "a state of a task"
}

impl TaskState {
    /// A task does not leave a final state.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Starting | Self::Running)
    }
}

/// A task as its node gets it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedTask {
    pub id: TaskId,
    pub service: ServiceId,
    pub service_name: DnsName,
    /// The service's labels, because templates in the document may name them.
    pub service_labels: Arc<BTreeMap<String, String>>,
    pub slot: u32,
    /// A job is not started again once it has succeeded.
    pub is_job: bool,
    pub wanted: bool,
    /// As in [`Task`].
    pub hands_over: bool,
    /// As in [`Task`].
    pub earlier_failures: u32,
    /// The status in the managers' record. The node reports its own if that differs.
    pub status: TaskStatus,
    pub endpoints: Vec<EndpointId>,
    /// Ports that only this node opens.
    pub host_ports: Vec<ServicePort>,
    /// The secrets and configs in its container. The node fetches their contents.
    pub files: Arc<[SecretOrConfigRef]>,
    /// Docker's `TaskTemplate`, as JSON. Empty once the service has been removed: the task only has to stop then.
    pub template: Arc<str>,
    pub login: Option<Arc<RegistryLogin>>,
    /// The node starts no container. Set for a held task (see [`Task`]), and for all tasks while scheduling is paused.
    #[serde(default)]
    pub is_held: bool,
    /// As in [`Task`].
    #[serde(default)]
    pub earlier_attempts: u32,
    /// As in [`crate::StoredSpec`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checked_volumes: Vec<String>,
    /// The networks on which the engine gives it addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub macvlans: Vec<MacvlanNetwork>,
    /// The local volumes that have had data on this node. The task waits while one of them is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_volumes: Vec<String>,
    /// As in [`Task`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_probed: bool,
    /// As in [`Task`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_safe_defaults: bool,
    /// As in [`Task`].
    #[serde(default, skip_serializing_if = "Serving::is_empty")]
    pub must_serve: Serving,
    /// As in [`Task`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_rechecked: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_after_a_long_run_is_new_although_the_count_stays() {
        let failed = |number| {
            let (failure, message, container) = (Some(FailureReason::ExitCode), String::new(), String::new());
            let last_attempt = Some(AttemptEnd { number, failure, message, container, is_periodic: false });
            TaskStatus { failures: 1, last_attempt, ..TaskStatus::default() }
        };
        assert!(failed(2).has_new_failure(&failed(1)));
        assert!(!failed(2).has_new_failure(&failed(2)));
    }
}
