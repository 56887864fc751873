//! Records the steps of moving volumes to another node, and imports.
//!
//! Only `MoveStep::Switch` changes which copy is current, and no task starts on either copy before the move has ended. So a move can be
//! aborted at any step.

use super::{Step, backups, global_volume, hook, node, ownership, slot, task};
use crate::limits::{MAX_MESSAGE_BYTES, MAX_RECORDED_MOVES, MAX_VOLUME_NAME_BYTES};
use crate::{AdvanceMove, BeginMove, Event, MoveStep, NoteImport, Refusal, Reply, VolumeConflict, size};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    MovePhase, NodeId, OutdatedCopy, RequestId, Task, TaskId, Volume, VolumeMove, is_control_character,
};

pub fn begin(step: &mut Step<'_>, begin: &BeginMove) -> Result<Reply, Refusal> {
    if step.state.volume_move(&begin.id).is_some() {
        return Ok(Reply::Done);
    }
    node::active_node(step, begin.from)?;
    node::active_node(step, begin.to)?;
    step.state.check_move(begin)?;
    begin.volumes.iter().try_for_each(|name| hook::check_volume_has_no_step(step.state, begin.from, name))?;
    let moves = &mut step.state.tables.volume_moves;
    if moves.len() >= MAX_RECORDED_MOVES {
        let oldest = moves.values().filter(|record| !record.is_active()).min_by_key(|record| record.revision);
        if let Some(id) = oldest.map(|record| record.id) {
            moves.remove(&id);
        }
    }
    let BeginMove { id, volumes, from, to } = begin.clone();
    let record = VolumeMove {
        id,
        volumes,
        from,
        to,
        phase: MovePhase::Preparing,
        attempt: 0,
        verified: BTreeSet::new(),
        copied_bytes: 0,
        revision: step.index,
        watched: BTreeSet::new(),
        return_reason: None,
    };
    Ok(put(step, record))
}

pub fn advance(step: &mut Step<'_>, advance: &AdvanceMove) -> Result<Reply, Refusal> {
    let record = step.state.volume_move(&advance.id).filter(|record| record.attempt == advance.attempt);
    let mut record = record.ok_or(VolumeConflict::StepOutdated)?.clone();
    match (&advance.step, &record.phase) {
        (MoveStep::StopTasks, MovePhase::Preparing) => {
            stop_tasks(step, &mut record);
        }
        (MoveStep::BeginCopy, MovePhase::Stopping | MovePhase::Copying) => {
            record.volumes.iter().try_for_each(|name| step.state.check_volume_unused(record.from, name))?;
            record.attempt = record.attempt.saturating_add(1);
            (record.phase, record.verified, record.copied_bytes) = (MovePhase::Copying, BTreeSet::new(), 0);
        }
        (MoveStep::NoteProgress { copied_bytes }, MovePhase::Copying) => record.copied_bytes = *copied_bytes,
        (MoveStep::NoteVerified { name }, MovePhase::Copying) if record.volumes.contains(name) => {
            // From now on the target may have the volume, even if the move never completes.
            mark_outdated(step, record.to, name, record.from);
            record.verified.insert(name.clone());
        }
        (MoveStep::Switch, MovePhase::Copying) if record.verified == record.volumes => {
            switch(step, &record)?;
            record.phase = MovePhase::Complete;
        }
        (MoveStep::Keep, _) if record.is_watching() => record.watched.clear(),
        (MoveStep::Return { reason }, _) if record.is_watching() => turn_around(step, &mut record, reason)?,
        _ => return Err(VolumeConflict::StepOutdated.into()),
    }
    Ok(put(step, record))
}

fn stop_tasks(step: &mut Step<'_>, record: &mut VolumeMove) {
    let users = record.volumes.iter().flat_map(|name| step.state.volume_users(record.from, name));
    let users: Vec<&Task> = users.collect();
    if step.state.has_data_rules() && record.return_reason.is_none() {
        let running = users.iter().filter(|task| task.wanted && task.is_running());
        record.watched = running.map(|task| (task.service, task.slot)).collect();
    }
    let users: Vec<TaskId> = users.iter().map(|task| task.id).collect();
    users.into_iter().for_each(|id| task::stop_one(step, id));
    record.phase = MovePhase::Stopping;
}

/// The attempts keep counting, so that the steps of earlier ones are still rejected.
fn turn_around(step: &mut Step<'_>, record: &mut VolumeMove, reason: &str) -> Result<(), Refusal> {
    node::active_node(step, record.from)?;
    step.state.check_move(&BeginMove::back(record))?;
    for (service, _) in core::mem::take(&mut record.watched) {
        if let Some(service) = step.state.tables.services.get(&service).cloned() {
            slot::retry_given_up(step, &service);
        }
    }
    core::mem::swap(&mut record.from, &mut record.to);
    (record.phase, record.return_reason) = (MovePhase::Preparing, Some(bounded(reason)));
    Ok(())
}

/// A reason may quote a node's error. It must never keep a move from ending.
pub fn bounded(reason: &str) -> String {
    reason.chars().filter(|c| !is_control_character(*c)).take(MAX_MESSAGE_BYTES).collect()
}

/// Tells the outdated copies of a record's data where it has gone. `None`: it is given up.
pub fn redirect_outdated(step: &mut Step<'_>, volume: &Volume, to: Option<NodeId>) {
    for copy in step.state.tables.outdated_copies.values_mut() {
        if copy.name == volume.name && copy.current_on == Some(volume.node) {
            let copy = Arc::make_mut(copy);
            copy.current_on = Some(to.unwrap_or(copy.node));
        }
    }
}

/// Says that the data of a record is on another node now.
pub fn move_record(step: &mut Step<'_>, volume: Volume, to: NodeId) {
    unmark_outdated(step, to, &volume.name);
    redirect_outdated(step, &volume, Some(to));
    backups::follow_volume(step, &volume, to);
    step.state.put_volume(Volume { node: to, hostname: step.host(to), ..volume }, &mut step.events);
}

fn switch(step: &mut Step<'_>, record: &VolumeMove) -> Result<(), Refusal> {
    let to = node::active_node(step, record.to)?;
    if !step.state.can_move_alone(record.from, &record.volumes) {
        return Err(VolumeConflict::MountsChanged.into());
    }
    for name in &record.volumes {
        for volume in records_on(step, record.from, name) {
            move_record(step, volume, to.id);
        }
        global_volume::remove(step, record.from, name);
        mark_outdated(step, record.from, name, to.id);
        unmark_outdated(step, record.to, name);
    }
    Ok(())
}

pub fn abort(step: &mut Step<'_>, id: RequestId, reason: &str) -> Result<Reply, Refusal> {
    let record = step.state.volume_move(&id).filter(|record| record.is_active());
    let record = record.ok_or(VolumeConflict::StepOutdated)?.clone();
    Ok(put(step, VolumeMove { phase: MovePhase::Aborted(bounded(reason)), ..record }))
}

/// A recovered state may be old, so its moves may have completed since. Continuing one would overwrite newer data, and any copy that
/// it calls outdated may be the current one.
pub fn abort_after_recovery(step: &mut Step<'_>) {
    for mut record in step.state.unfinished_moves().cloned().collect::<Vec<_>>() {
        if record.is_active() {
            record.phase = MovePhase::Aborted("the cluster was recovered".into());
        }
        record.watched.clear();
        put(step, record);
    }
    step.state.tables.outdated_copies.clear();
}

pub fn note_import(
    step: &mut Step<'_>,
    NoteImport { name, node, stack }: &NoteImport,
) -> Result<Reply, Refusal> {
    size::check_text("the volume's name", name, MAX_VOLUME_NAME_BYTES)?;
    size::check_text("the stack's name", stack.as_deref().unwrap_or_default(), MAX_VOLUME_NAME_BYTES)?;
    let host = node::active_node(step, *node)?;
    step.state.check_import(host.id, name)?;
    if records_on(step, host.id, name).is_empty()
        && let Some(former) = step.state.former_holder(name)
    {
        records_on(step, former, name).into_iter().for_each(|volume| move_record(step, volume, host.id));
    }
    let mut records = records_on(step, host.id, name);
    if records.is_empty() && step.state.global_user(name).is_none() {
        let owner = ownership::imported_volume_owner(step.state, name, stack.clone());
        records.extend(Volume::unclaimed(name, &host, owner));
    }
    for volume in records {
        step.state.put_volume(Volume { has_data: true, ..volume }, &mut step.events);
    }
    unmark_outdated(step, host.id, name);
    Ok(Reply::Done)
}

pub fn records_on(step: &Step<'_>, node: NodeId, name: &str) -> Vec<Volume> {
    step.state.volumes_named(name).filter(|volume| volume.node == node).cloned().collect()
}

fn mark_outdated(step: &mut Step<'_>, node: NodeId, name: &str, current_on: NodeId) {
    let current_on = step.state.has_data_rules().then_some(current_on);
    let copy = OutdatedCopy { name: name.to_string(), node, hostname: step.host(node), current_on };
    step.state.tables.outdated_copies.insert((name.to_string(), node), Arc::new(copy));
    step.events.push(Event::VolumesChanged);
}

pub fn unmark_outdated(step: &mut Step<'_>, node: NodeId, name: &str) {
    if step.state.tables.outdated_copies.remove(&(name.to_string(), node)).is_some() {
        step.events.push(Event::VolumesChanged);
    }
}

fn put(step: &mut Step<'_>, record: VolumeMove) -> Reply {
    let has_changed = |before: &VolumeMove| before.phase != record.phase || before.watched != record.watched;
    if step.state.volume_move(&record.id).is_none_or(has_changed) {
        step.events.push(Event::MovePhaseChanged);
    }
    step.state.tables.volume_moves.insert(record.id, Arc::new(VolumeMove { revision: step.index, ..record }));
    Reply::Done
}
