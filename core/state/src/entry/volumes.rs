//! The commands that move and import the data of local volumes.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use swarm_model::{NodeId, RequestId, VolumeMove};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginMove {
    pub id: RequestId,
    /// At least those of `State::volumes_tied_to`.
    pub volumes: BTreeSet<String>,
    pub from: NodeId,
    pub to: NodeId,
}

impl BeginMove {
    /// The move that would undo a completed one.
    pub fn back(record: &VolumeMove) -> Self {
        Self { id: record.id, volumes: record.volumes.clone(), from: record.to, to: record.from }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceMove {
    pub id: RequestId,
    /// The step is rejected unless this is the move's current attempt.
    pub attempt: u32,
    pub step: MoveStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveStep {
    StopTasks,
    /// Begins the next attempt. The tasks must have exited.
    BeginCopy,
    NoteProgress {
        copied_bytes: u64,
    },
    /// The target has a verified copy, and may put it in place once this step is accepted.
    NoteVerified {
        name: String,
    },
    /// Makes the target's copies the current ones.
    Switch,
    /// Ends the watch over the tasks, so the volumes stay on the target. This step and the next exist since `DATA_LEVEL`.
    Keep,
    /// A task has failed on the target. The move runs again in the other direction, because the task may have written to the volumes.
    Return {
        reason: String,
    },
}

/// A node is about to replace a volume's contents with those of an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteImport {
    pub name: String,
    pub node: NodeId,
    /// The owner of a volume that has no record yet.
    pub stack: Option<Arc<str>>,
}
