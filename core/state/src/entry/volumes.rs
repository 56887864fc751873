//! The commands that move and import the data of local volumes.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use swarm_model::{NodeId, RequestId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginMove {
    pub id: RequestId,
    /// From `State::volumes_tied_to`.
    pub volumes: BTreeSet<String>,
    pub from: NodeId,
    pub to: NodeId,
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
}

/// A node is about to replace a volume's contents with those of an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteImport {
    pub name: String,
    pub node: NodeId,
    /// The owner of a volume that has no record yet.
    pub stack: Option<Arc<str>>,
}
