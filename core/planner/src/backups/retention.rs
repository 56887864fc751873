//! Chooses the backups to delete.
//!
//! The rules are those of `restic forget`, which cannot apply them here: it groups whole snapshots, but a volume must keep its history
//! when the volumes that are captured with it change. Only periods that have a backup count, so the last backups of a removed volume stay.

use super::{DAY_MS, HOUR_MS};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{Backup, ClusterId};

/// The newest backup stays in each of this many periods of this length.
const KEPT: [(usize, u64); 4] = [(24, 1), (24, HOUR_MS), (14, DAY_MS), (8, 7 * DAY_MS)];

pub fn expired_backups(all: &[Backup], cluster: ClusterId) -> Vec<&Backup> {
    let mut own: Vec<&Backup> = all.iter().filter(|backup| backup.cluster == cluster).collect();
    own.sort_by_key(|backup| Reverse(backup.order));
    let mut histories: BTreeMap<_, Vec<&Backup>> = BTreeMap::new();
    for backup in &own {
        let volumes = backup.volumes.iter().map(|volume| Some((&volume.name, volume.slot)));
        for subject in volumes.chain(backup.volumes.is_empty().then_some(None)) {
            histories.entry(subject).or_default().push(backup);
        }
    }
    let mut kept = BTreeSet::new();
    for history in histories.values() {
        for (count, period_ms) in KEPT {
            let periods = history.chunk_by(|a, b| a.at_ms / period_ms == b.at_ms / period_ms);
            kept.extend(periods.take(count).filter_map(|period| Some(period.first()?.id.as_str())));
        }
    }
    own.retain(|backup| !kept.contains(backup.id.as_str()));
    own
}
