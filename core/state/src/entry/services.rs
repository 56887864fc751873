//! The commands of services and tasks. The rules are in `apply`.

use super::releases::ReleasePart;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{
    EndpointId, Engine, NodeId, Revision, RolloutCause, ServiceId, SessionId, StoredSpec, TaskId, TaskStatus,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateService {
    pub id: ServiceId,
    pub spec: StoredSpec,
    /// Since `RELEASES_LEVEL`.
    #[serde(default, skip_serializing_if = "ReleasePart::is_none")]
    pub release: ReleasePart,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateService {
    pub service: ServiceId,
    pub change: ServiceChange,
    /// If set, the command is rejected unless the service still has this revision.
    pub if_revision: Option<Revision>,
    /// The versions of the service whose template describes the same container as the new one. The proposer compares them, so that
    /// `apply` reads no JSON. Ignored below `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub same_container: Vec<Revision>,
    /// The service also gets the current data of its secrets and configs, and a failed hook and slots that have given up try again.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_redeploy: bool,
    /// Since `RELEASES_LEVEL`.
    #[serde(default, skip_serializing_if = "ReleasePart::is_none")]
    pub release: ReleasePart,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceChange {
    /// Without a registry login, the service keeps the one that it has.
    To(Box<StoredSpec>),
    /// To the service's previous version.
    Back,
}

/// The leader's rollout result for the current version of a service. Ignored if the service has another version by now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgeVersion {
    pub service: ServiceId,
    pub version: Revision,
    pub verdict: Verdict,
    /// Why the rollout has failed. Ignored below `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RolloutCause>,
    /// If set, the result is also ignored unless the service still has this revision. Ignored below `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_revision: Option<Revision>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// All its tasks have been stable.
    Good,
    /// All tasks have this version. Some have failed, and the service accepts that.
    Accepted,
    /// Too many tasks have failed, for this reason. The others keep the version that they have.
    Pause(String),
    /// As `Pause`, but all tasks get the previous version again.
    RollBack(String),
    /// The service has no replicas, so its rollout is over although the version has not run. Since `SLOTS_LEVEL`.
    Untested,
    /// The rollout stays open until an operator promotes the version. Since `RELEASES_LEVEL`.
    CanariesStable,
}

/// A task to be placed on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTask {
    pub id: TaskId,
    pub service: ServiceId,
    /// The version of the service that it runs: the current one, or one of which other tasks exist.
    pub version: Revision,
    pub slot: u32,
    pub node: NodeId,
    /// The ids of its endpoints, as many as [`endpoints_of_task`] says.
    pub endpoints: Vec<EndpointId>,
    /// As in [`Task`].
    #[serde(default)]
    pub earlier_failures: u32,
}

/// The leader's next steps for one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeTasks {
    pub service: ServiceId,
    /// The command is rejected unless the service still has this revision.
    pub if_revision: Revision,
    /// At most `MAX_TASKS_PER_COMMAND`.
    pub changes: Vec<TaskChange>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskChange {
    Place {
        task: NewTask,
        /// A held task gets its endpoints, and may start, with `Release`.
        is_held: bool,
        /// The slot's `placed` as the leader saw it; 0 for a new slot.
        after: Revision,
        /// Tasks on lost nodes that stop if the new one is placed.
        instead_of: Vec<TaskId>,
        /// As in [`Task`].
        #[serde(default)]
        replaces_server: bool,
    },
    /// A held task may start.
    Release {
        task: TaskId,
        /// As in [`NewTask`].
        endpoints: Vec<EndpointId>,
        /// Neither it nor its predecessor can write to their volumes, so both may run. Since `SAFE_DEFAULTS_LEVEL`.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        only_reads: bool,
    },
    Stop(TaskId),
    /// The task gets the current version, which has the same container.
    Adopt(TaskId),
    /// Removes a slot with its history, and stops its tasks.
    RemoveSlot(u32),
    /// The task stays on its node, although a rebalance was to move it.
    CancelMove(TaskId),
    /// Sets [`Task::is_fallback`]. Since `SAFE_DEFAULTS_LEVEL`.
    SetFallback(TaskId, bool),
    /// Sets [`Task::is_rechecked`], also for a task of another service. Since `SAFE_DEFAULTS_LEVEL`.
    SetRechecked(TaskId, bool),
}

/// Gives one node the volumes of another, which is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReassignVolumes {
    pub from: NodeId,
    pub to: NodeId,
}

/// A node's report of the status of its tasks. Tasks that are gone or have ended are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTasks {
    pub node: NodeId,
    /// At most `MAX_TASKS_PER_COMMAND`.
    pub tasks: Vec<(TaskId, TaskStatus)>,
}

/// The node's daemon is restarting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceStop {
    pub node: NodeId,
    /// As in [`NoteEngine`].
    pub session: SessionId,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteEngine {
    pub node: NodeId,
    /// The session that reported this. The command is rejected if a newer session exists.
    pub session: SessionId,
    /// `None` if the node takes no tasks.
    pub engine: Option<Engine>,
}

/// Starts a rebalance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveTasks {
    pub service: ServiceId,
    /// The command is rejected unless the service still has this revision.
    pub if_revision: Revision,
    /// Each task with its destination. At most `MAX_MOVES_PER_COMMAND`.
    pub moves: Vec<(TaskId, NodeId)>,
}
