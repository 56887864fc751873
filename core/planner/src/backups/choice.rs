//! Chooses the backup of a volume: the newest one of the cluster's own line that is known to work. Where another could be meant, the
//! choice has a warning, or is a question that the operator answers with `--at`.

use super::inventory::{Inventory, Kinship, describe, history_of};
use super::{DAY_MS, RestoreError};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Backup, BackupReason, BackupSubject, BackupSuccess, NodeId, SavedVolume, rfc3339};

/// For this long, a new cluster may have been set up to get back the data of an earlier one.
const NEWCOMER_MS: u64 = 30 * DAY_MS;
/// The backups that a schedule starts on several nodes begin within this time.
pub(super) const ROUND_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice<'a> {
    pub backup: &'a Backup,
    pub warnings: Vec<String>,
}

/// The backups of one copy of a volume. Another replica's data is never a substitute.
pub struct VolumeBackups<'c, 'a> {
    inventory: &'c Inventory<'a>,
    name: &'c str,
    /// Newest first.
    entries: Vec<(&'a Backup, Kinship)>,
    /// The last one that the cluster has recorded.
    noted: Option<BackupSuccess>,
}

impl<'a> Inventory<'a> {
    /// `holder` is `None` if the cluster has no such volume.
    pub fn of_volume<'c>(&'c self, name: &'c str, holder: Option<NodeId>) -> VolumeBackups<'c, 'a> {
        let records = self.state.volumes_named(name).filter(|volume| Some(volume.node) == holder);
        let mut slots = BTreeSet::from_iter(records.map(|volume| volume.slot.max(1)));
        if slots.is_empty() {
            slots.extend(self.entries.iter().filter_map(|(backup, _)| Some(backup.volume(name)?.slot)).min());
        }
        let has_copy = |backup: &Backup| backup.volume(name).is_some_and(|saved| slots.contains(&saved.slot));
        let entries = self.entries.iter().filter(|(backup, _)| has_copy(backup)).copied().collect();
        let status = holder
            .and_then(|node| self.state.backup_status(&BackupSubject::Volume { name: name.into(), node }));
        VolumeBackups { inventory: self, name, entries, noted: status.and_then(|status| status.success) }
    }
}

impl<'a> VolumeBackups<'_, 'a> {
    /// `None` only if the repository certainly has no backup of it.
    pub fn latest(&self) -> Result<Option<Choice<'a>>, RestoreError> {
        let chosen = self.whole().find(|backup| self.is_proven(backup)).or_else(|| self.whole().next());
        let Some(backup) = chosen else { return self.check_has_none().map(|()| None) };
        if let Some(doubt) = self.doubt() {
            return Err(self.question(&doubt, Some(backup)));
        }
        let others = self.other_histories().into_iter().map(|other| self.other_history_warning(other));
        let warnings = [self.missing(), self.passed_over_warning(backup), self.shrinkage_warning(backup)];
        Ok(Some(Choice { backup, warnings: warnings.into_iter().flatten().chain(others).collect() }))
    }

    /// As `latest`, but asks if the cluster is new, and an earlier one has backups too. Its own may be of an empty volume then.
    pub fn latest_unless_newcomer(&self) -> Result<Option<Choice<'a>>, RestoreError> {
        let chosen = self.latest()?;
        match &chosen {
            Some(choice) if self.is_newcomer() => {
                Err(self.question("an earlier cluster has backups of it too", Some(choice.backup)))
            }
            _ => Ok(chosen),
        }
    }

    /// The backup that goes best with one of other volumes: that of the same restore point, or else the last one before it.
    pub fn beside(&self, anchor: &Backup) -> Option<Choice<'a>> {
        let is_anchor_in_line = self.inventory.line().any(|backup| backup.id == anchor.id);
        let is_related = |(backup, kinship): &&(&Backup, Kinship)| {
            history_of(backup) == history_of(anchor) || (is_anchor_in_line && kinship.is_in_line())
        };
        let related = self.entries.iter().filter(is_related).map(|(backup, _)| *backup);
        let backup = related.min_by_key(|backup| self.distance(backup, anchor))?;
        Some(Choice { backup, warnings: Vec::from_iter(self.other_time_warning(backup, anchor)) })
    }

    fn other_time_warning(&self, chosen: &Backup, anchor: &Backup) -> Option<String> {
        let how = match is_later(chosen, anchor) {
            true => "a LATER one, which may have the damage that you want to undo",
            false => "an earlier one",
        };
        (is_later(chosen, anchor) || chosen.order.saturating_add(ROUND_MS) < anchor.order).then(|| {
            format!(
                "{} has no whole backup beside {}, so it gets {how}: {}",
                self.name,
                anchor.short_id(),
                describe(chosen)
            )
        })
    }

    /// The one to try if `failed` cannot be restored.
    pub fn before(&self, failed: &Backup) -> Option<&'a Backup> {
        self.whole().find(|backup| backup.order < failed.order && self.is_proven(backup))
    }

    /// A later backup may have the damage from which the operator wants to return.
    fn distance(&self, backup: &'a Backup, anchor: &Backup) -> impl Ord + use<> {
        (
            backup.id != anchor.id,
            self.inventory.is_damaged(backup),
            backup.order != anchor.order,
            is_later(backup, anchor),
            !self.is_proven(backup),
            backup.order.abs_diff(anchor.order),
        )
    }

    fn line(&self) -> impl DoubleEndedIterator<Item = &'a Backup> {
        self.entries.iter().filter(|(_, kinship)| kinship.is_in_line()).map(|(backup, _)| *backup)
    }

    fn whole(&self) -> impl Iterator<Item = &'a Backup> {
        self.line().filter(|backup| !self.inventory.is_damaged(backup))
    }

    fn saved(&self, backup: &'a Backup) -> Option<&'a SavedVolume> {
        backup.volume(self.name)
    }

    fn is_proven(&self, backup: &'a Backup) -> bool {
        self.saved(backup).is_some_and(|saved| !saved.version.is_unproven)
    }

    fn has(&self, wanted: Kinship) -> bool {
        self.entries.iter().any(|(_, kinship)| *kinship == wanted)
    }

    /// The newest backup of each.
    fn other_histories(&self) -> Vec<(&'a Backup, Kinship)> {
        let mut seen = BTreeSet::new();
        let others = self.entries.iter().filter(|(_, kinship)| !kinship.is_in_line());
        others.filter(|(backup, _)| seen.insert(history_of(backup))).copied().collect()
    }

    /// Why the cluster cannot know that its own line has the newest data.
    fn doubt(&self) -> Option<String> {
        let is_latest_known =
            self.line().next().zip(self.noted).is_some_and(|(newest, noted)| newest.order == noted.order);
        if self.has(Kinship::Successor) {
            Some("this cluster was restored on another server, which has backups of it too".into())
        } else if self.has(Kinship::Rival) && !self.has(Kinship::Own) {
            Some("another server of this cluster has backups of it that this one does not know".into())
        } else {
            self.unreadable().filter(|_| !is_latest_known)
        }
    }

    fn unreadable(&self) -> Option<String> {
        let count = self.inventory.unreadable;
        (count > 0).then(|| format!("{count} of the repository's backups cannot be read, and may be newer"))
    }

    fn missing(&self) -> Option<String> {
        let newest = self.line().next().map_or(0, |backup| backup.order);
        let noted = self.noted.filter(|noted| noted.order > newest)?;
        Some(format!(
            "the latest backup of {}, of {}, is missing from the repository",
            self.name,
            rfc3339(noted.at_ms)
        ))
    }

    fn is_newcomer(&self) -> bool {
        let Some((first, last)) = self.line().next_back().zip(self.line().next()) else { return false };
        let is_earlier = |(backup, kinship): &(&Backup, Kinship)| {
            *kinship == Kinship::Foreign && backup.at_ms < first.at_ms
        };
        last.at_ms.abs_diff(first.at_ms) < NEWCOMER_MS && self.entries.iter().any(is_earlier)
    }

    fn check_has_none(&self) -> Result<(), RestoreError> {
        let doubt = match self.line().next() {
            Some(_) => Some("all its backups are damaged".into()),
            None if !self.entries.is_empty() => {
                Some("only another cluster or server has backups of it".into())
            }
            None => self.unreadable().or_else(|| self.missing()),
        };
        doubt.map_or(Ok(()), |doubt| Err(self.question(&doubt, None)))
    }

    fn question(&self, doubt: &str, own: Option<&Backup>) -> RestoreError {
        let own = own.map(|backup| (backup, Kinship::Own));
        let mut lines = Vec::from([format!("cannot choose a backup of volume {:?}: {doubt}", self.name)]);
        for (backup, kinship) in own.into_iter().chain(self.other_histories()) {
            let id = backup.short_id();
            lines.push(format!(
                "for backup {} by {}, pass `--at {id}`",
                describe(backup),
                maker(backup, kinship)
            ));
        }
        lines.push(format!("`swarmctl volume backups {}` lists all", self.name));
        RestoreError::Undecided(lines.join("; "))
    }

    fn other_history_warning(&self, (backup, kinship): (&Backup, Kinship)) -> String {
        format!(
            "{} also has backups by {}, which are not used; for its latest, {}, pass `--at {}`",
            self.name,
            maker(backup, kinship),
            describe(backup),
            backup.short_id()
        )
    }

    fn passed_over_warning(&self, chosen: &Backup) -> Option<String> {
        let newest = self.line().next().filter(|newest| newest.id != chosen.id)?;
        let why = match self.inventory.is_damaged(newest) {
            true => "it is damaged".into(),
            false => format!("its service was not up then; to use it, pass `--at {}`", newest.short_id()),
        };
        Some(format!("the latest backup of {}, {}, is not used, because {why}", self.name, describe(newest)))
    }

    /// The latest backup may be one of data that was already deleted.
    fn shrinkage_warning(&self, chosen: &'a Backup) -> Option<String> {
        let bytes = self.saved(chosen)?.bytes;
        let is_larger = |backup: &&'a Backup| self.saved(backup).is_some_and(|saved| saved.bytes / 2 > bytes);
        let id = self.whole().find(is_larger)?.short_id();
        let name = self.name;
        Some(format!(
            "{name} was more than twice as large in backup {id}; `swarmctl volume restore {name} --at {id}` restores that one"
        ))
    }
}

fn is_later(backup: &Backup, anchor: &Backup) -> bool {
    let is_scheduled = anchor.reason().is_none_or(|reason| reason == BackupReason::Schedule);
    backup.order > anchor.order.saturating_add(if is_scheduled { ROUND_MS } else { 0 })
}

fn maker(backup: &Backup, kinship: Kinship) -> String {
    match kinship {
        Kinship::Own | Kinship::Inherited => "this cluster".into(),
        Kinship::Rival | Kinship::Dismissed => "another server of this cluster".into(),
        Kinship::Successor => "the restored cluster".into(),
        Kinship::Foreign => format!("cluster {}", backup.cluster),
    }
}
