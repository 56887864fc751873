//! Where a backup comes from. A restored cluster has the ID of the original, so only the epoch tells their backups apart.

use crate::Epoch;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupOrigin {
    pub epoch: Epoch,
    /// The epochs from which `epoch` descends.
    pub ancestors: Vec<Ancestor>,
    pub reason: BackupReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    pub epoch: Epoch,
    /// The highest [`super::Backup::order`] of that epoch when the next one began. A server that has returned made those above it.
    pub last_order: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupReason {
    Schedule,
    Manual,
    /// The release of this number was about to change the data.
    Release(u32),
}

/// Describes the repository at the time of a recovery. Empty if the recovery has not listed it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// As in [`Ancestor`].
    pub last_order: u64,
    /// The epochs that the operator has not chosen.
    pub dismissed: BTreeSet<Epoch>,
}

/// The clusters that were restored from this one, and make backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successors {
    pub epochs: BTreeSet<Epoch>,
    /// The time of their latest backup.
    pub last_ms: u64,
}
