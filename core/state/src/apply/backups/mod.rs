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
use swarm_model::{BackupFailure, BackupStatus, BackupSubject, BackupSuccess, NodeId, Repository, Volume};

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
            if core::mem::replace(&mut tables.backup_settings.is_paused, *is_paused) {
                try_again(step, true);
            }
        }
        BackupChange::Note { location, subjects, result } => {
            if tables.backup_settings.repository.as_ref().is_some_and(|current| current.location == *location)
            {
                subjects.iter().for_each(|subject| note(step, subject, result));
            }
        }
        BackupChange::Forget(subjects) => {
            tables.backup_statuses.retain(|subject, _| !subjects.contains(subject))
        }
        BackupChange::BeginRestore(record) => restore::begin(step, record)?,
        BackupChange::AdvanceRestore { id, attempt, step: next } => {
            restore::advance(step, *id, *attempt, next)?
        }
        BackupChange::CancelRestore(id) => restore::cancel(step, *id)?,
        BackupChange::ReplaceNode { old, new, restores } => {
            restore::replace_node(step, *old, *new, restores)?
        }
    }
    Ok(Reply::Done)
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
            let last_order = &mut step.state.tables.backup_settings.last_order;
            *last_order = success.order.max(*last_order);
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
