//! The record of restoring volumes from a backup.

use super::Backup;
use crate::{NodeId, RequestId, Revision};
use alloc::collections::BTreeMap;
use alloc::string::String;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRestore {
    pub id: RequestId,
    pub backup: Backup,
    /// For each volume to fill, its name in the backup.
    pub volumes: BTreeMap<String, String>,
    pub node: NodeId,
    /// The node that the volumes' records name until the restore is complete. `None` if the volumes are new.
    pub holder: Option<NodeId>,
    pub skips_migrations: bool,
    pub phase: RestorePhase,
    /// Counts the downloads, from 1. The steps of an earlier attempt are rejected.
    pub attempt: u32,
    /// Why the last attempt has failed. May be empty. In a group that has failed, only the culprit has one.
    pub last_error: String,
    /// For each volume that holds replaced files, the volume that had them.
    pub kept: BTreeMap<String, String>,
    /// The revision of the last change.
    pub revision: Revision,
    /// The restores of a group stop their tasks together, and none does unless all can. Since `RESTORE_POINTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<RequestId>,
    /// True if the current attempt has a verified copy. Only for a member of a group.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_downloaded: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorePhase {
    /// The tasks still run.
    #[default]
    Downloading,
    Stopping,
    /// Some of the volumes may have been replaced, so only an operator or the loss of the node ends the restore early.
    Installing,
    Complete,
    Failed(String),
}

impl VolumeRestore {
    pub fn is_active(&self) -> bool {
        !matches!(self.phase, RestorePhase::Complete | RestorePhase::Failed(_))
    }

    /// True while no task may start on the volumes.
    pub fn blocks_tasks(&self) -> bool {
        match self.phase {
            RestorePhase::Downloading => self.holder != Some(self.node),
            RestorePhase::Stopping | RestorePhase::Installing => true,
            RestorePhase::Complete | RestorePhase::Failed(_) => false,
        }
    }
}
