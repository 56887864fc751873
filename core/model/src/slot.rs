//! Slots: the durable record of each replica of a service. Tasks come and go and their history is trimmed, so whatever the scheduler
//! must not forget about a replica is stored here.

use crate::{NodeId, Revision, ServiceId, TaskId};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Names a slot within its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SlotId {
    /// From 1.
    Replica(u32),
    /// The slot of a global service on this node.
    Node(NodeId),
}

impl SlotId {
    /// The slot of a task that has this slot number and node.
    pub fn new(number: u32, node: NodeId) -> Self {
        if number == 0 { Self::Node(node) } else { Self::Replica(number) }
    }

    /// As tasks and clients have it: 0 for the slots of global services.
    pub fn number(self) -> u32 {
        match self {
            Self::Replica(number) => number,
            Self::Node(_) => 0,
        }
    }

    pub fn node(self) -> Option<NodeId> {
        match self {
            Self::Replica(_) => None,
            Self::Node(node) => Some(node),
        }
    }
}

/// Created with the slot's first task. Removed when the service is scaled down or removed, or when the node of a global slot is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    pub service: ServiceId,
    pub id: SlotId,
    /// The version of its oldest live task, or of the last one. The slot keeps this version until a rollout reaches it.
    pub version: Revision,
    /// The revision at which its last task was placed.
    pub placed: Revision,
    /// One entry for each container that is in use and has exited in this slot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<SlotRuns>,
    /// The first failure of the new version in this slot during the last rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<RolloutFailure>,
}

impl Slot {
    /// `container`: see [`crate::Service::container_of`].
    pub fn runs_of(&self, container: Revision) -> SlotRuns {
        let found = self.runs.iter().find(|runs| runs.container == container);
        found.copied().unwrap_or(SlotRuns { container, attempts: 0, failures: 0, result: None })
    }
}

/// How one container has run in a slot, on all nodes together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotRuns {
    /// See [`crate::Service::container_of`].
    pub container: Revision,
    /// The attempts that count against the limit of the restart policy.
    pub attempts: u32,
    /// Failures since it last ran well. The restart delay grows with them.
    pub failures: u32,
    /// Once this is set, the slot gets no further task with this container.
    pub result: Option<SlotResult>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlotResult {
    /// It exited with 0 and is not to be restarted.
    Completed,
    /// It failed, and the restart policy allows no further attempt.
    GaveUp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutFailure {
    pub task: TaskId,
    pub node: NodeId,
    /// For operators: the error and the last log lines.
    pub description: String,
}
