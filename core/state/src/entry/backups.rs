//! The commands of backups and restores. The rules are in `apply/backups`.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{
    BACKUPS_LEVEL, BackupSubject, BackupSuccess, KeyText, NodeId, RESTORE_POINTS_LEVEL, Repository,
    RepositoryDamage, RequestId, RestorePoint, Successors, VolumeRestore,
};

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
    /// From the leader: these volumes need no more backups, and their mirrors are gone. A check that is forgotten is due at once.
    Forget(Vec<BackupSubject>),
    BeginRestore(Box<VolumeRestore>),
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
    /// Begins all of them or none.
    BeginRestores(Vec<VolumeRestore>),
    /// Pauses the backups. Resuming them dismisses these successors.
    NoteSuccessors(Successors),
    /// Ignored like `Note`.
    NoteCheck {
        location: KeyText,
        damage: Option<RepositoryDamage>,
    },
    /// The repository has lost some backups, among them those of these orders.
    NoteRemoval(Vec<u64>),
    /// Also for a release that has gone on without it, or has ended.
    NoteRestorePoint {
        stack: String,
        release: u32,
        point: RestorePoint,
    },
}

impl BackupChange {
    pub(super) fn level(&self) -> u32 {
        let is_new = match self {
            Self::SetRepository(_)
            | Self::SetPing(_)
            | Self::SetPaused(_)
            | Self::BeginRestore(_)
            | Self::CancelRestore(_)
            | Self::ReplaceNode { .. } => false,
            Self::Note { subjects, result, .. } => {
                subjects.contains(&BackupSubject::Check) || result.as_ref().is_ok_and(|last| last.is_unproven)
            }
            Self::Forget(subjects) => subjects.contains(&BackupSubject::Check),
            Self::AdvanceRestore { step, .. } => *step == RestoreStep::NoteDownloaded,
            Self::BeginRestores(_)
            | Self::NoteSuccessors(_)
            | Self::NoteCheck { .. }
            | Self::NoteRemoval(_)
            | Self::NoteRestorePoint { .. } => true,
        };
        if is_new { RESTORE_POINTS_LEVEL } else { BACKUPS_LEVEL }
    }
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
    /// Tells the other members of a group that this one is ready for `StopTasks`.
    NoteDownloaded,
}

impl From<BackupChange> for super::Command {
    fn from(change: BackupChange) -> Self {
        Self::ChangeBackups(change.into())
    }
}
