//! Sorts the backups of a repository into histories. The choice of a backup, its warnings and retention all start from here.
//!
//! A history is one epoch of one cluster. The cluster's own line is its current epoch, and each earlier one up to the recovery that
//! has ended it. No clock takes part in that.

use super::RestoreError;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    Ancestor, Backup, BackupOrigin, BackupReason, BackupStatus, BackupSubject, ClusterId, Epoch, Successors,
    rfc3339_seconds,
};
use swarm_state::State;

/// How a backup relates to this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kinship {
    Own,
    /// It is from before a recovery of this cluster.
    Inherited,
    /// A server that this cluster has replaced has made it afterward, or a separate recovery has.
    Rival,
    /// A cluster that was restored from this one has made it.
    Successor,
    /// A rival or a successor that an operator has decided against.
    Dismissed,
    Foreign,
}

impl Kinship {
    pub fn is_in_line(self) -> bool {
        matches!(self, Self::Own | Self::Inherited)
    }
}

pub struct Inventory<'a> {
    pub(super) state: &'a State,
    /// Newest first.
    pub(super) entries: Vec<(&'a Backup, Kinship)>,
    /// The number of snapshots of which nothing is known.
    pub(super) unreadable: usize,
}

impl<'a> Inventory<'a> {
    pub fn new(state: &'a State, backups: &'a [Backup], unreadable: usize) -> Self {
        let own = Viewpoint::of(state);
        let mut entries = Vec::from_iter(backups.iter().map(|backup| (backup, own.kinship(backup))));
        entries.sort_by_key(|(backup, _)| core::cmp::Reverse(backup.order));
        Self { state, entries, unreadable }
    }

    /// Oldest first.
    pub fn all(&self) -> impl Iterator<Item = (&'a Backup, Kinship)> {
        self.entries.iter().rev().copied()
    }

    /// Newest first.
    pub fn line(&self) -> impl Iterator<Item = &'a Backup> {
        self.entries.iter().filter(|(_, kinship)| kinship.is_in_line()).map(|(backup, _)| *backup)
    }

    pub fn is_damaged(&self, backup: &Backup) -> bool {
        self.state.backup_settings().verification.is_damaged(&backup.id)
    }

    /// Those of `noted_orders` that the repository lacks.
    pub fn missing(&self, noted: &[u64]) -> Vec<u64> {
        let listed = BTreeSet::from_iter(self.line().map(|backup| backup.order));
        noted.iter().copied().filter(|order| !listed.contains(order)).collect()
    }

    /// This cluster must stop writing if it has any.
    pub fn successors(&self) -> Option<Successors> {
        let theirs = self.entries.iter().filter(|(_, kinship)| *kinship == Kinship::Successor);
        let last_ms = theirs.clone().next()?.0.at_ms;
        Some(Successors { epochs: theirs.filter_map(|(backup, _)| backup.epoch()).collect(), last_ms })
    }

    /// The backup whose ID begins with `id`, among those that `is_meant` accepts.
    pub fn find(&self, id: &str, is_meant: impl Fn(&Backup) -> bool) -> Result<&'a Backup, RestoreError> {
        let all = self.entries.iter().map(|(backup, _)| *backup);
        with_id(all.filter(|backup| is_meant(backup)), id)
    }

    /// For each volume of the own line that has a damaged backup, its newest other one. The cluster's state has the empty name.
    pub fn newest_whole(&self, damaged: &BTreeSet<String>) -> BTreeMap<String, Option<String>> {
        let is_whole = |backup: &&Backup| !damaged.contains(backup.short_id());
        let newest = |name: &str| {
            let found =
                self.line().filter(is_whole).find(|backup| subjects(backup).any(|(own, _)| own == name));
            found.map(|backup| backup.short_id().into())
        };
        let names = BTreeSet::from_iter(self.line().filter(|backup| !is_whole(backup)).flat_map(subjects));
        names.into_iter().map(|(name, _)| (name.into(), newest(name))).collect()
    }
}

/// The name and the slot of each volume, or the empty name for the cluster's state.
pub(super) fn subjects(backup: &Backup) -> impl Iterator<Item = (&str, u32)> {
    let volumes = backup.volumes.iter().map(|saved| (saved.name.as_str(), saved.slot));
    volumes.chain(backup.volumes.is_empty().then_some(("", 0)))
}

/// The backups of an older swarmd have no epoch, and count as one history.
pub(super) fn history_of(backup: &Backup) -> (ClusterId, Option<Epoch>) {
    (backup.cluster, backup.epoch())
}

/// As in `820446a0 of 2027-01-03T04:06:04Z`.
pub(super) fn describe(backup: &Backup) -> String {
    format!("{} of {}", backup.short_id(), rfc3339_seconds(backup.at_ms))
}

pub(super) fn with_id<'b>(
    backups: impl Iterator<Item = &'b Backup>,
    id: &str,
) -> Result<&'b Backup, RestoreError> {
    match backups.filter(|backup| backup.id.starts_with(id)).collect::<Vec<_>>().as_slice() {
        [only] => Ok(only),
        [] => Err(RestoreError::NotFound(format!(
            "no backup of this data has the ID {id:?}; `swarmctl volume backups` lists the IDs"
        ))),
        _ => Err(RestoreError::Rejected(format!(
            "the IDs of several backups begin with {id:?}; give more of it"
        ))),
    }
}

/// A backup that the cluster begins now, without an ID and volumes.
pub fn draft(state: &State, reason: BackupReason, now_ms: u64) -> Option<Backup> {
    let cluster = state.cluster()?;
    Some(Backup {
        id: String::new(),
        cluster: cluster.id,
        at_ms: now_ms,
        order: next_order(state, now_ms),
        pause_ms: 0,
        volumes: Vec::new(),
        origin: Some(BackupOrigin { epoch: cluster.epoch, ancestors: ancestors(state), reason }),
    })
}

pub fn next_order(state: &State, now_ms: u64) -> u64 {
    now_ms.max(state.backup_settings().last_order.saturating_add(1))
}

/// An older swarmd has not recorded where an epoch ended, so all of it counts.
fn ancestors(state: &State) -> Vec<Ancestor> {
    let known = &state.backup_settings().ancestors;
    let with_end = |epoch: &Epoch| {
        let found = known.iter().find(|ancestor| ancestor.epoch == *epoch);
        found.copied().unwrap_or(Ancestor { epoch: *epoch, last_order: u64::MAX })
    };
    state.cluster().into_iter().flat_map(|cluster| &cluster.past).map(with_end).collect()
}

/// The orders of the backups that the cluster has recorded as the last ones of its volumes and its state.
pub fn noted_orders(state: &State) -> Vec<u64> {
    let is_backup = |status: &&BackupStatus| {
        matches!(status.subject, BackupSubject::Cluster | BackupSubject::Volume { .. })
    };
    let orders = state.backup_statuses().filter(is_backup).filter_map(|status| Some(status.success?.order));
    // A volume that was restored on another node has none.
    orders.filter(|order| *order > 0).collect()
}

struct Viewpoint<'s> {
    state: &'s State,
    ancestors: Vec<Ancestor>,
    /// After a recovery, an older swarmd on one of this cluster's nodes has made backups up to this order.
    own_without_origin: u64,
}

impl<'s> Viewpoint<'s> {
    fn of(state: &'s State) -> Self {
        let own_without_origin = state.backup_settings().last_order_of_older_node.unwrap_or(0);
        Self { state, ancestors: ancestors(state), own_without_origin }
    }

    fn kinship(&self, backup: &Backup) -> Kinship {
        let Some(cluster) = self.state.cluster().filter(|cluster| cluster.id == backup.cluster) else {
            return Kinship::Foreign;
        };
        let Some(origin) = &backup.origin else { return self.without_origin(backup.order) };
        let is_inherited =
            |ancestor: &Ancestor| ancestor.epoch == origin.epoch && backup.order <= ancestor.last_order;
        if origin.epoch == cluster.epoch {
            Kinship::Own
        } else if self.ancestors.iter().any(is_inherited) {
            Kinship::Inherited
        } else if self.state.backup_settings().dismissed.contains(&origin.epoch) {
            Kinship::Dismissed
        } else if origin.ancestors.iter().any(|ancestor| ancestor.epoch == cluster.epoch) {
            Kinship::Successor
        } else {
            Kinship::Rival
        }
    }

    fn without_origin(&self, order: u64) -> Kinship {
        match self.ancestors.iter().map(|ancestor| ancestor.last_order).min() {
            Some(first_fork) if order <= first_fork => Kinship::Inherited,
            Some(_) if order > self.own_without_origin => Kinship::Rival,
            _ => Kinship::Own,
        }
    }
}
