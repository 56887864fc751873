//! The results of checking the repository.

use super::short_backup_id;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// How many shares of the data have been read so far.
    pub shares_read: u32,
    pub damage: Option<RepositoryDamage>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryDamage {
    /// As in `1 file is missing`.
    pub summary: String,
    /// The short IDs of the backups that lack data.
    pub backups: BTreeSet<String>,
    /// For each volume with such a backup, the short ID of its newest whole one. The cluster's state has the empty name.
    pub newest_whole: BTreeMap<String, Option<String>>,
    /// Set if the repository has changed since the check. Backups up to this order are made again, and then the check is repeated.
    pub redo_through: Option<u64>,
}

impl Verification {
    /// One is read each day, so the shortest month covers all data.
    pub const SHARES: u32 = 28;

    /// From 1.
    pub fn next_share(&self) -> u32 {
        self.shares_read % Self::SHARES + 1
    }

    pub fn is_damaged(&self, id: &str) -> bool {
        self.damage.as_ref().is_some_and(|damage| damage.backups.contains(short_backup_id(id)))
    }

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
