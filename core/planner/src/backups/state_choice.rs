//! Chooses the backup of a cluster's state, for a server that has no cluster yet.

use super::RestoreError;
use super::inventory::{describe, history_of, with_id};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Ancestor, Backup, Fork};

/// The one with this ID, or else the latest one of the only history that no other has continued.
pub fn choose_state_backup<'b>(
    backups: &'b [Backup],
    unreadable: usize,
    at: Option<&str>,
) -> Result<(&'b Backup, Fork), RestoreError> {
    let chosen = match at {
        Some(id) => with_id(of_states(backups), id)?,
        None => only_choice(backups, unreadable)?,
    };
    Ok((chosen, fork(backups, chosen)))
}

/// The one to try if `failed` cannot be restored.
pub fn earlier_state_backup<'b>(backups: &'b [Backup], failed: &Backup) -> Option<&'b Backup> {
    let earlier = of_states(backups).filter(|backup| backup.order < failed.order && leads_to(backup, failed));
    earlier.max_by_key(|backup| backup.order)
}

fn of_states(backups: &[Backup]) -> impl Iterator<Item = &Backup> {
    backups.iter().filter(|backup| backup.volumes.is_empty())
}

fn only_choice(backups: &[Backup], unreadable: usize) -> Result<&Backup, RestoreError> {
    let mut sorted = Vec::from_iter(backups);
    sorted.sort_by_key(|backup| backup.order);
    let latest = BTreeMap::from_iter(sorted.iter().map(|backup| (history_of(backup), *backup)));
    let is_continued =
        |backup: &Backup| latest.values().any(|later| later.id != backup.id && leads_to(backup, later));
    let tips = Vec::from_iter(latest.values().filter(|backup| !is_continued(backup)));
    let state_of =
        |tip: &Backup| sorted.iter().rfind(|backup| backup.volumes.is_empty() && leads_to(backup, tip));
    let mut choices = Vec::from_iter(tips.iter().filter_map(|tip| state_of(tip)).copied());
    choices.sort_by_key(|backup| (backup.order, &backup.id));
    choices.dedup();
    let doubt = match choices.as_slice() {
        _ if unreadable > 0 => {
            format!("{unreadable} of the repository's backups cannot be read, and may be newer")
        }
        [] => return Err(RestoreError::NotFound("the repository has no backup of a cluster".into())),
        [only] => return Ok(only),
        [first, rest @ ..] if rest.iter().all(|other| other.cluster == first.cluster) => {
            "several servers have continued this cluster separately".into()
        }
        _ => "the repository has backups of several clusters".into(),
    };
    let lines = Vec::from_iter([doubt].into_iter().chain(choices.into_iter().map(offer)));
    Err(RestoreError::Undecided(lines.join("; ")))
}

fn offer(backup: &Backup) -> String {
    let recoveries = match ancestors(backup).len() {
        0 => String::new(),
        1 => ", after its recovery".into(),
        count => format!(", after {count} recoveries"),
    };
    let id = backup.short_id();
    format!("for backup {} of cluster {}{recoveries}, pass `--at {id}`", describe(backup), backup.cluster)
}

fn ancestors(backup: &Backup) -> &[Ancestor] {
    backup.origin.as_ref().map_or(&[], |origin| &origin.ancestors)
}

/// True if `later` is of the same history, or of one that has continued it with the knowledge of `backup`.
fn leads_to(backup: &Backup, later: &Backup) -> bool {
    let has_known = |ancestor: &Ancestor| backup.order <= ancestor.last_order;
    let is_continued = match backup.epoch() {
        Some(epoch) => ancestors(later).iter().any(|ancestor| ancestor.epoch == epoch && has_known(ancestor)),
        None => ancestors(later).iter().all(has_known),
    };
    history_of(backup) == history_of(later) || (backup.cluster == later.cluster && is_continued)
}

/// The volumes are restored from the latest backups of the chosen history, which may be newer than that of the state.
fn fork(backups: &[Backup], chosen: &Backup) -> Fork {
    let is_same_epoch =
        |backup: &Backup| backup.epoch().zip(chosen.epoch()).is_none_or(|(one, other)| one == other);
    let of_cluster = backups.iter().filter(|backup| backup.cluster == chosen.cluster);
    let own = of_cluster.clone().filter(|backup| is_same_epoch(backup) && leads_to(backup, chosen));
    let has_state = |backup: &&Backup| backup.volumes.is_empty() && !is_same_epoch(backup);
    Fork {
        last_order: own.map(|backup| backup.order).max().unwrap_or(chosen.order),
        dismissed: of_cluster.filter(has_state).filter_map(Backup::epoch).collect(),
    }
}
