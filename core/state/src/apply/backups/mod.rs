//! Records the settings of backups, and how each attempt has ended. The list of backups is in the repository, not here.

pub mod interruption;
pub mod migrations;
pub mod restore;
pub mod undone_hooks;

use super::Step;
use super::volume_move::bounded;
use crate::limits::{MAX_MESSAGE_BYTES, MAX_VOLUMES};
use crate::{BackupChange, Refusal, Reply, size};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    Ancestor, BackupFailure, BackupStatus, BackupSubject, BackupSuccess, Fork, KeyText, MAX_PAST_EPOCHS,
    NodeId, RESTORE_POINTS_LEVEL, Repository, RepositoryDamage, Verification, Volume,
};

pub fn change(step: &mut Step<'_>, change: &BackupChange) -> Result<Reply, Refusal> {
    let tables = &mut step.state.tables;
    match change {
        BackupChange::SetRepository(repository) => set_repository(step, repository.as_ref())?,
        BackupChange::SetPing(url) => {
            size::check_text("the URL", url.as_ref().map_or("", |url| &url.0), MAX_MESSAGE_BYTES)?;
            tables.backup_settings.ping.clone_from(url);
            tables.backup_statuses.remove(&BackupSubject::Ping);
        }
        BackupChange::SetPaused(is_paused) => {
            let settings = &mut tables.backup_settings;
            let successors = settings.successors.take_if(|_| !is_paused);
            settings.dismissed.extend(successors.into_iter().flat_map(|successors| successors.epochs));
            if core::mem::replace(&mut settings.is_paused, *is_paused) {
                try_again(step, true);
            }
        }
        BackupChange::Note { location, subjects, result } => {
            if is_current(step, location) {
                subjects.iter().for_each(|subject| note(step, subject, result));
            }
        }
        BackupChange::Forget(subjects) => {
            tables.backup_statuses.retain(|subject, _| !subjects.contains(subject))
        }
        BackupChange::BeginRestore(record) => restore::begin(step, core::slice::from_ref(&**record))?,
        BackupChange::BeginRestores(records) => restore::begin(step, records)?,
        BackupChange::AdvanceRestore { id, attempt, step: next } => {
            restore::advance(step, *id, *attempt, next)?
        }
        BackupChange::CancelRestore(id) => restore::cancel(step, *id)?,
        BackupChange::ReplaceNode { old, new, restores } => {
            restore::replace_node(step, *old, *new, restores)?
        }
        BackupChange::NoteSuccessors(successors) => {
            let settings = &mut tables.backup_settings;
            if !successors.epochs.is_subset(&settings.dismissed) {
                settings.is_paused = true;
                settings.successors = Some(successors.clone());
            }
        }
        BackupChange::NoteCheck { location, damage } => {
            if is_current(step, location) {
                note_check(&mut step.state.tables.backup_settings.verification, damage.clone());
            }
        }
        BackupChange::NoteRemoval(removed) => note_removal(step, removed),
        BackupChange::NoteRestorePoint { stack, release, point } => {
            super::releases::note_restore_point(step, stack, *release, point);
        }
    }
    Ok(Reply::Done)
}

fn is_current(step: &Step<'_>, location: &KeyText) -> bool {
    step.state.backup_settings().repository.as_ref().is_some_and(|current| current.location == *location)
}

/// A share is read again until nothing in it is left to repair.
fn note_check(verification: &mut Verification, damage: Option<RepositoryDamage>) {
    if damage.as_ref().is_none_or(|damage| damage.redo_through.is_none()) {
        verification.shares_read = verification.shares_read.wrapping_add(1);
    }
    verification.damage = damage;
}

/// Makes a backup due where the last one is gone, and a check if the damage may be gone too.
fn note_removal(step: &mut Step<'_>, removed: &[u64]) {
    let is_removed = |last: &BackupSuccess| removed.contains(&last.order);
    let statuses =
        step.state.backup_statuses().filter(|status| status.success.as_ref().is_some_and(is_removed));
    for subject in statuses.map(|status| status.subject.clone()).collect::<Vec<_>>() {
        put(step, unattempted(step, subject));
    }
    if let Some(damage) = &mut step.state.tables.backup_settings.verification.damage {
        damage.redo_through.get_or_insert(0);
    }
}

/// Call this before the epoch changes.
pub fn note_fork(step: &mut Step<'_>, fork: &Fork) {
    let Some(epoch) = step.state.cluster().map(|cluster| cluster.epoch) else { return };
    let settings = &mut step.state.tables.backup_settings;
    if settings.repository.is_some() {
        settings.last_order = settings.last_order.max(fork.last_order);
        settings.ancestors.push(Ancestor { epoch, last_order: settings.last_order });
        settings.ancestors.drain(..settings.ancestors.len().saturating_sub(MAX_PAST_EPOCHS));
        settings.dismissed.extend(&fork.dismissed);
    }
}

/// Even at the same location, the repository may be a new and empty one. So everything is due again.
fn set_repository(step: &mut Step<'_>, repository: Option<&Repository>) -> Result<(), Refusal> {
    let user = step.state.services().find(|service| !service.spec.backups.is_empty());
    if let Some(user) = user.filter(|_| repository.is_none()) {
        return Err(Refusal::Invalid(format!(
            "service \"{}\" needs the backup repository; remove `x-backup` from its volumes first",
            user.spec.name
        )));
    }
    if !repository.is_some_and(|next| is_current(step, &next.location)) {
        step.state.tables.backup_settings.verification = Verification::default();
    }
    step.state.tables.backup_settings.repository = repository.cloned();
    try_again(step, false);
    Ok(())
}

fn try_again(step: &mut Step<'_>, keeps_successes: bool) {
    for status in step.state.tables.backup_statuses.values_mut().map(Arc::make_mut) {
        status.since_ms = step.wall_ms;
        status.failure = None;
        status.success = status.success.filter(|_| keeps_successes);
    }
    if step.state.backup_status(&BackupSubject::Cluster).is_none() {
        put(step, unattempted(step, BackupSubject::Cluster));
    }
}

fn note(step: &mut Step<'_>, subject: &BackupSubject, result: &Result<BackupSuccess, String>) {
    let known = step.state.backup_status(subject).cloned();
    let mut status = known.unwrap_or_else(|| unattempted(step, subject.clone()));
    match result {
        Ok(success) => {
            let is_of_older_node = is_of_older_node(step, subject);
            let settings = &mut step.state.tables.backup_settings;
            settings.last_order = success.order.max(settings.last_order);
            if is_of_older_node && !settings.ancestors.is_empty() {
                settings.last_order_of_older_node = Some(success.order);
            }
            status.since_ms = status.since_ms.min(success.at_ms);
            status.success = Some(*success);
            status.failure = None;
        }
        Err(reason) => {
            let count = status.failure.map_or(1, |failure| failure.count.saturating_add(1));
            status.failure = Some(BackupFailure { at_ms: step.wall_ms, reason: bounded(reason), count });
        }
    }
    put(step, status);
}

fn is_of_older_node(step: &Step<'_>, subject: &BackupSubject) -> bool {
    let BackupSubject::Volume { node, .. } = subject else { return false };
    step.state.node(node).is_some_and(|node| node.features < RESTORE_POINTS_LEVEL)
}

/// The old status stays until the leader has removed the mirror on that node.
pub fn follow_volume(step: &mut Step<'_>, volume: &Volume, to: NodeId) {
    if let Some(status) = step.state.backup_status(&of_volume(&volume.name, volume.node)) {
        put(step, BackupStatus { success: status.success, ..unattempted(step, of_volume(&volume.name, to)) });
    }
}

fn of_volume(name: &str, node: NodeId) -> BackupSubject {
    BackupSubject::Volume { name: name.to_string(), node }
}

fn unattempted(step: &Step<'_>, subject: BackupSubject) -> BackupStatus {
    BackupStatus { subject, since_ms: step.wall_ms, success: None, failure: None }
}

fn put(step: &mut Step<'_>, status: BackupStatus) {
    let statuses = &mut step.state.tables.backup_statuses;
    if statuses.len() < 2 * MAX_VOLUMES || statuses.contains_key(&status.subject) {
        statuses.insert(status.subject.clone(), Arc::new(status));
    }
}
