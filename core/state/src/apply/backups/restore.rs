//! Records the steps of restoring volumes, and replaces lost nodes.
//!
//! No task starts on the volumes from `StopTasks` until the end, so none sees one restored volume beside one that is not.

use super::{migrations, of_volume, unattempted};
use crate::apply::volume_move::{bounded, move_record, records_on, unmark_outdated};
use crate::apply::{Step, hook, node, ownership, role, slot, task};
use crate::limits::{MAX_ACTIVE_RESTORES, MAX_RECORDED_RESTORES};
use crate::{Event, Refusal, RestoreStep, VolumeConflict, size};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    BackupStatus, BackupSuccess, Node, NodeId, NodeState, RequestId, RestorePhase, Service, TaskId, Volume,
    VolumeRestore, check_label_limits,
};

pub fn begin(step: &mut Step<'_>, records: &[VolumeRestore]) -> Result<(), Refusal> {
    if records.iter().any(|record| step.state.restore(&record.id).is_some()) {
        return Ok(());
    }
    let mut left = records.iter().filter_map(|record| record.holder.filter(|holder| *holder != record.node));
    if let Some(holder) = left.find(|holder| step.state.has_member(*holder)) {
        return Err(Refusal::VolumeNodeIsMember(step.host(holder)));
    }
    check(step, records)?;
    records.iter().for_each(|record| put(step, record.clone()));
    Ok(())
}

pub fn replace_node(
    step: &mut Step<'_>,
    old: NodeId,
    new: NodeId,
    restores: &[VolumeRestore],
) -> Result<(), Refusal> {
    let successor = step.state.as_successor(&*node::active_node(step, new)?, old);
    if old == new || step.state.node(&old).is_some_and(|old| old.status.state == NodeState::Ready) {
        return Err(VolumeConflict::NotLost(step.host(old)).into());
    }
    check_label_limits(&successor.labels).map_err(|e| Refusal::Invalid(e.to_string()))?;
    size::check_object("the node", size::of_node(&successor.hostname, &successor.labels))?;
    check(step, restores)?;
    if step.state.node(&old).is_some() {
        role::remove(step, old, true)?;
    }
    node::put(step, Node { revision: step.index, ..successor });
    restores.iter().for_each(|record| put(step, record.clone()));
    Ok(())
}

fn check(step: &Step<'_>, restores: &[VolumeRestore]) -> Result<(), Refusal> {
    if step.state.active_restores().count() + restores.len() > MAX_ACTIVE_RESTORES {
        return Err(Refusal::Limit { what: "restores".into(), limit: MAX_ACTIVE_RESTORES });
    }
    for record in restores {
        node::active_node(step, record.node)?;
        step.state.check_restore(record)?;
        record
            .volumes
            .keys()
            .try_for_each(|name| hook::check_volume_has_no_step(step.state, record.node, name))?;
    }
    Ok(())
}

pub fn advance(step: &mut Step<'_>, id: RequestId, attempt: u32, next: &RestoreStep) -> Result<(), Refusal> {
    let record = step.state.restore(&id).filter(|record| record.is_active() && record.attempt == attempt);
    let mut record = record.ok_or(VolumeConflict::RestoreEnded)?.clone();
    // Nothing has changed yet, so the tasks may run during the next download.
    if matches!(next, RestoreStep::BeginAttempt | RestoreStep::NoteError(_)) {
        record.is_downloaded = false;
        if record.phase == RestorePhase::Stopping && !step.state.may_have_installed(&record) {
            record.phase = RestorePhase::Downloading;
        }
    }
    match (next, &record.phase) {
        (RestoreStep::BeginAttempt, _) => record.attempt = attempt.saturating_add(1),
        (RestoreStep::NoteDownloaded, _) => record.is_downloaded = true,
        (RestoreStep::StopTasks, RestorePhase::Downloading) => {
            stop_users(step, &record);
            record.phase = RestorePhase::Stopping;
        }
        (RestoreStep::StopTasks, _) => {}
        (RestoreStep::Install { kept }, RestorePhase::Stopping | RestorePhase::Installing) => {
            record.volumes.keys().try_for_each(|name| step.state.check_volume_unused(record.node, name))?;
            for (copy, name) in kept {
                let owner = ownership::imported_volume_owner(step.state, name, None);
                add_record(step, copy, record.node, owner);
            }
            record.kept.extend(kept.clone());
            record.phase = RestorePhase::Installing;
        }
        (RestoreStep::Finish, RestorePhase::Installing) => {
            node::active_node(step, record.node)?;
            finish(step, &record);
            record.phase = RestorePhase::Complete;
        }
        (RestoreStep::NoteError(reason), _) => record.last_error = bounded(reason),
        (RestoreStep::Fail(reason), phase) => {
            if *phase == RestorePhase::Installing && record.holder == Some(record.node) {
                migrations::repeat(step, &record);
            }
            let may_have_installed = step.state.may_have_installed(&record);
            if !may_have_installed {
                give_up_group(step, &record);
            }
            if record.group.is_some() {
                record.last_error = bounded(reason);
            }
            record.phase = failed(reason, may_have_installed);
        }
        (RestoreStep::Install { .. } | RestoreStep::Finish, _) => {
            return Err(VolumeConflict::RestoreEnded.into());
        }
    }
    put(step, record);
    Ok(())
}

/// Half a stack from a backup is worse than none. Call this only if no volume has been replaced.
fn give_up_group(step: &mut Step<'_>, culprit: &VolumeRestore) {
    let members: Vec<VolumeRestore> = step.state.restore_group(culprit).cloned().collect();
    for other in members.into_iter().filter(|other| other.id != culprit.id) {
        let phase = failed("the rest of the stack is not restored", false);
        put(step, VolumeRestore { phase, last_error: String::new(), ..other });
    }
}

pub fn cancel(step: &mut Step<'_>, id: RequestId) -> Result<(), Refusal> {
    let attempt = step.state.restore(&id).map_or(0, |record| record.attempt);
    advance(step, id, attempt, &RestoreStep::Fail("it was canceled".into()))
}

/// A recovered state may be old. Repeating a restore that has completed since would replace newer data.
pub fn fail_after_recovery(step: &mut Step<'_>) {
    let outcome = |record: &VolumeRestore| (record.clone(), step.state.may_have_installed(record));
    for (record, may_have_installed) in Vec::from_iter(step.state.active_restores().map(outcome)) {
        put(step, VolumeRestore { phase: failed("the cluster was recovered", may_have_installed), ..record });
    }
}

fn failed(reason: &str, may_have_installed: bool) -> RestorePhase {
    let outcome = match may_have_installed {
        true => "some volumes may have been replaced already",
        false => "no volume was changed",
    };
    RestorePhase::Failed(format!("{}; {outcome}", bounded(reason)))
}

fn stop_users(step: &mut Step<'_>, record: &VolumeRestore) {
    let users = record.volumes.keys().flat_map(|name| step.state.volume_users(record.node, name));
    let users: Vec<TaskId> = users.map(|task| task.id).collect();
    users.into_iter().for_each(|id| task::stop_one(step, id));
    let is_stopped =
        |user: &&Service| !step.state.tasks_of(&user.id).any(|task| task.is_live() && !task.is_held);
    let stopped: Vec<Service> =
        step.state.restore_users(record).into_iter().filter(is_stopped).cloned().collect();
    for mut service in stopped {
        super::interruption::begin(&mut service);
        step.state.put_service(service, &mut step.events);
    }
}

fn finish(step: &mut Step<'_>, record: &VolumeRestore) {
    for (name, source) in &record.volumes {
        note_data(step, record, name, source);
    }
    let users: Vec<Service> = step.state.restore_users(record).into_iter().cloned().collect();
    for user in users.iter().filter(|user| !user.spec.mode.is_job()) {
        slot::retry_given_up(step, user);
    }
    migrations::repeat(step, record);
}

fn note_data(step: &mut Step<'_>, record: &VolumeRestore, name: &str, source: &str) {
    // A task that was placed during the restore of a new volume has reserved any node.
    let reserved = || step.state.volumes_named(name).filter(|volume| !volume.has_data).cloned().collect();
    let volumes = record.holder.map_or_else(reserved, |holder| records_on(step, holder, name));
    if volumes.is_empty() {
        add_record(
            step,
            name,
            record.node,
            record.backup.volume(source).and_then(|saved| saved.stack.clone()),
        );
    }
    for volume in volumes {
        move_record(step, Volume { has_data: true, ..volume }, record.node);
    }
    unmark_outdated(step, record.node, name);
    let backup = &record.backup;
    let last_order = &mut step.state.tables.backup_settings.last_order;
    *last_order = backup.order.max(*last_order);
    if record.holder.is_some() {
        // The latest backup has the data that the operator has just rejected, so an in-place restore is due for the next one at once.
        let restored =
            BackupSuccess { at_ms: backup.at_ms, pause_ms: backup.pause_ms, ..BackupSuccess::default() };
        let success = (record.holder != Some(record.node)).then_some(restored);
        super::put(step, BackupStatus { success, ..unattempted(step, of_volume(name, record.node)) });
    }
}

fn add_record(step: &mut Step<'_>, name: &str, node: NodeId, owner: Option<Arc<str>>) {
    let volume = step.state.node(&node).and_then(|node| Volume::unclaimed(name, node, owner));
    if let Some(volume) = volume.filter(|_| step.state.room_for_volumes() > 0) {
        step.state.put_volume(volume, &mut step.events);
    }
}

fn put(step: &mut Step<'_>, record: VolumeRestore) {
    let restores = &mut step.state.tables.restores;
    restores.insert(record.id, Arc::new(VolumeRestore { revision: step.index, ..record }));
    let oldest = restores.values().filter(|record| !record.is_active()).min_by_key(|record| record.revision);
    if let Some(id) = oldest.map(|record| record.id).filter(|_| restores.len() > MAX_RECORDED_RESTORES) {
        restores.remove(&id);
    }
    step.events.push(Event::MovePhaseChanged);
}
