//! The commands of backups and restores. The rules are in `apply/backups`.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{BackupSubject, BackupSuccess, KeyText, NodeId, Repository, RequestId, VolumeRestore};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupChange {
    SetRepository(Option<Repository>),
    SetPing(Option<KeyText>),
    SetPaused(bool),
    /// From the manager that has made an attempt. Ignored if the cluster has another repository by now.
    Note {
        location: KeyText,
        subjects: Vec<BackupSubject>,
        result: Result<BackupSuccess, String>,
    },
    /// From the leader: these volumes need no more backups, and their mirrors are gone.
    Forget(Vec<BackupSubject>),
    BeginRestore(VolumeRestore),
    /// From the leader. Rejected unless this is the restore's current attempt.
    AdvanceRestore {
        id: RequestId,
        attempt: u32,
        step: RestoreStep,
    },
    CancelRestore(RequestId),
    /// Removes a lost node, gives its labels to another, and begins to restore its volumes there.
    ReplaceNode {
        old: NodeId,
        new: NodeId,
        restores: Vec<VolumeRestore>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStep {
    BeginAttempt,
    /// The node has a verified copy.
    StopTasks,
    /// The tasks have exited. The node may replace the volumes once this step is accepted. `kept` is as in [`VolumeRestore`].
    Install {
        kept: BTreeMap<String, String>,
    },
    Finish,
    /// Another attempt follows.
    NoteError(String),
    Fail(String),
}

impl From<BackupChange> for super::Command {
    fn from(change: BackupChange) -> Self {
        Self::ChangeBackups(change.into())
    }
}
