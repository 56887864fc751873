//! The records of moving local volumes between nodes.

use crate::{NodeId, RequestId, Revision, ServiceId};
use alloc::collections::BTreeSet;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// Volumes on their way to another node. Their records name `from` until the move is complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    /// The request that began it.
    pub id: RequestId,
    /// Volumes that one task mounts move together.
    pub volumes: BTreeSet<String>,
    pub from: NodeId,
    pub to: NodeId,
    pub phase: MovePhase,
    /// Counts the attempts to copy, from 1. The steps of an earlier attempt are rejected.
    pub attempt: u32,
    /// The volumes of which the current attempt has a verified copy.
    pub verified: BTreeSet<String>,
    /// Of the current attempt.
    pub copied_bytes: u64,
    /// The revision of the last change.
    pub revision: Revision,
    /// The services and slots that ran when the move stopped them, until they are stable on the target. If one fails there, the volumes
    /// return. This field and the next exist since `DATA_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub watched: BTreeSet<(ServiceId, u32)>,
    /// Set if the move has turned around for this reason. `to` is then the node on which it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_reason: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovePhase {
    /// The old tasks still run, while their replacements are placed and the target pulls their images.
    Preparing,
    Stopping,
    Copying,
    Complete,
    /// With the reason. The source still has the current data.
    Aborted(String),
}

impl VolumeMove {
    pub fn is_active(&self) -> bool {
        !matches!(self.phase, MovePhase::Complete | MovePhase::Aborted(_))
    }

    /// True if the data has moved, and may still return.
    pub fn is_watching(&self) -> bool {
        self.phase == MovePhase::Complete && !self.watched.is_empty()
    }
}

/// A volume that a move has left behind: on the source, or on the target if the move was aborted. A later move may overwrite it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutdatedCopy {
    pub name: String,
    /// The node may have left the cluster.
    pub node: NodeId,
    /// The node's hostname when the record was written.
    pub hostname: String,
    /// The node that has the newest copy of this data: `node` itself once the current one was forgotten or deleted. Since `DATA_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_on: Option<NodeId>,
}

impl OutdatedCopy {
    /// True if no other volume has this data, whatever its name. A move must not overwrite such a copy.
    pub fn is_last(&self) -> bool {
        self.current_on == Some(self.node)
    }
}
