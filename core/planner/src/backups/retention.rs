//! Chooses the backups to delete.
//!
//! The periods are those of `restic forget`, which cannot apply them here: it groups whole snapshots, but a volume must keep its history
//! when the volumes that are captured with it change. Only periods that have a backup count, so the last backups of a removed volume stay.

use super::inventory::{Inventory, subjects};
use super::{DAY_MS, HOUR_MS};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{Backup, BackupReason, MAX_RELEASES};

/// The newest backup stays in each of this many periods of this length.
const KEPT: [(usize, u64); 4] = [(24, 1), (24, HOUR_MS), (14, DAY_MS), (8, 7 * DAY_MS)];
/// How long a backup by hand stays at least.
const MANUAL_MS: u64 = 30 * DAY_MS;
/// Only weekly backups are left after two weeks. A longer gap may come from a wrong clock, and counts as this much.
const LONGEST_GAP_MS: u64 = 8 * DAY_MS;

impl<'a> Inventory<'a> {
    /// Only backups of the cluster's own line expire.
    pub fn expired(&self) -> Vec<&'a Backup> {
        let mut histories: BTreeMap<_, Vec<&Backup>> = BTreeMap::new();
        for backup in self.line() {
            subjects(backup).for_each(|subject| histories.entry(subject).or_default().push(backup));
        }
        let mut kept = Vec::from_iter(self.recent().filter(|backup| may_be_manual(backup)));
        for ((name, _), history) in histories {
            // Backups that may not work must not push out those that do.
            let working =
                Vec::from_iter(history.iter().copied().filter(|backup| self.is_working(backup, name)));
            kept.extend(newest_of_periods(&history).chain(newest_of_periods(&working)));
            kept.extend(history.iter().filter(|backup| is_of_release(backup)).take(MAX_RELEASES));
        }
        kept.extend(self.state.active_restores().map(|restore| &restore.backup));
        let kept = BTreeSet::from_iter(kept.into_iter().map(|backup| &backup.id));
        self.line().filter(|backup| !kept.contains(&backup.id)).collect()
    }

    /// Those whose age is not certainly above `MANUAL_MS`, if a clock has jumped once.
    fn recent(&self) -> impl Iterator<Item = &'a Backup> {
        let mut recent = Vec::<&Backup>::new();
        let mut age_ms = 0;
        for backup in self.line() {
            let gap_ms = recent.last().map_or(0, |later| later.at_ms.saturating_sub(backup.at_ms));
            age_ms += gap_ms.min(LONGEST_GAP_MS);
            if age_ms > MANUAL_MS + LONGEST_GAP_MS {
                break;
            }
            recent.push(backup);
        }
        recent.into_iter()
    }

    pub(super) fn is_working(&self, backup: &Backup, name: &str) -> bool {
        !self.is_damaged(backup) && backup.volume(name).is_none_or(|saved| !saved.version.is_unproven)
    }
}

fn newest_of_periods<'b>(history: &[&'b Backup]) -> impl Iterator<Item = &'b Backup> {
    KEPT.into_iter().flat_map(move |(count, period_ms)| {
        let periods = history.chunk_by(move |a, b| a.at_ms / period_ms == b.at_ms / period_ms);
        periods.take(count).filter_map(|period| period.first().copied())
    })
}

/// An older swarmd has not recorded the reason.
fn may_be_manual(backup: &Backup) -> bool {
    backup.reason().is_none_or(|reason| reason == BackupReason::Manual)
}

fn is_of_release(backup: &Backup) -> bool {
    matches!(backup.reason(), Some(BackupReason::Release(_)))
}
