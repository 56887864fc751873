//! Records the steps of moving volumes to another node, and imports.
//!
//! Only `MoveStep::Switch` changes which copy is current, and no task starts on either copy before the move has ended. So a move can be
//! aborted at any step.

use super::{Step, node, task};
use crate::limits::{MAX_MESSAGE_BYTES, MAX_RECORDED_MOVES, MAX_VOLUME_NAME_BYTES};
use crate::{AdvanceMove, BeginMove, Event, MoveStep, NoteImport, Refusal, Reply, VolumeConflict, size};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    MovePhase, NodeId, OutdatedCopy, RequestId, TaskId, Volume, VolumeMove, is_control_character,
};

pub fn begin(step: &mut Step<'_>, begin: &BeginMove) -> Result<Reply, Refusal> {
    if step.state.volume_move(&begin.id).is_some() {
        return Ok(Reply::Done);
    }
    node::active_node(step, begin.from)?;
    node::active_node(step, begin.to)?;
    step.state.check_move(begin)?;
    let moves = &mut step.state.tables.volume_moves;
    if moves.len() >= MAX_RECORDED_MOVES {
        let oldest = moves.values().filter(|record| !record.is_active()).min_by_key(|record| record.revision);
        if let Some(id) = oldest.map(|record| record.id) {
            moves.remove(&id);
        }
    }
    let BeginMove { id, volumes, from, to } = begin.clone();
    let (phase, verified, revision) = (MovePhase::Preparing, BTreeSet::new(), step.index);
    Ok(put(
        step,
        VolumeMove { id, volumes, from, to, phase, attempt: 0, verified, copied_bytes: 0, revision },
    ))
}

pub fn advance(step: &mut Step<'_>, advance: &AdvanceMove) -> Result<Reply, Refusal> {
    let record = step.state.volume_move(&advance.id).filter(|record| record.attempt == advance.attempt);
    let mut record = record.ok_or(VolumeConflict::StepOutdated)?.clone();
    match (&advance.step, &record.phase) {
        (MoveStep::StopTasks, MovePhase::Preparing) => {
            let users = record.volumes.iter().flat_map(|name| step.state.volume_users(record.from, name));
            let users: Vec<TaskId> = users.map(|task| task.id).collect();
            users.into_iter().for_each(|id| task::stop_one(step, id));
            record.phase = MovePhase::Stopping;
        }
        (MoveStep::BeginCopy, MovePhase::Stopping | MovePhase::Copying) => {
            record.volumes.iter().try_for_each(|name| step.state.check_volume_unused(record.from, name))?;
            record.attempt = record.attempt.saturating_add(1);
            (record.phase, record.verified, record.copied_bytes) = (MovePhase::Copying, BTreeSet::new(), 0);
        }
        (MoveStep::NoteProgress { copied_bytes }, MovePhase::Copying) => record.copied_bytes = *copied_bytes,
        (MoveStep::NoteVerified { name }, MovePhase::Copying) if record.volumes.contains(name) => {
            // From now on the target may have the volume, even if the move never completes.
            mark_outdated(step, record.to, name);
            record.verified.insert(name.clone());
        }
        (MoveStep::Switch, MovePhase::Copying) if record.verified == record.volumes => {
            switch(step, &record)?;
            record.phase = MovePhase::Complete;
        }
        _ => return Err(VolumeConflict::StepOutdated.into()),
    }
    Ok(put(step, record))
}

fn switch(step: &mut Step<'_>, record: &VolumeMove) -> Result<(), Refusal> {
    let to = node::active_node(step, record.to)?;
    if !step.state.can_move_alone(record.from, &record.volumes) {
        return Err(VolumeConflict::MountsChanged.into());
    }
    for name in &record.volumes {
        for volume in records_on(step, record.from, name) {
            let volume = Volume { node: to.id, hostname: to.hostname.clone(), ..volume };
            step.state.put_volume(volume, &mut step.events);
        }
        mark_outdated(step, record.from, name);
        unmark_outdated(step, record.to, name);
    }
    Ok(())
}

pub fn abort(step: &mut Step<'_>, id: RequestId, reason: &str) -> Result<Reply, Refusal> {
    let record = step.state.volume_move(&id).filter(|record| record.is_active());
    let record = record.ok_or(VolumeConflict::StepOutdated)?.clone();
    // The reason may quote a node's error. It must never keep the move from ending.
    let reason: String =
        reason.chars().filter(|c| !is_control_character(*c)).take(MAX_MESSAGE_BYTES).collect();
    Ok(put(step, VolumeMove { phase: MovePhase::Aborted(reason), ..record }))
}

/// A recovered state may be old, so its moves may have completed since. Continuing one would overwrite newer data, and any copy that
/// it calls outdated may be the current one.
pub fn abort_after_recovery(step: &mut Step<'_>) {
    for record in step.state.active_moves().cloned().collect::<Vec<_>>() {
        put(step, VolumeMove { phase: MovePhase::Aborted("the cluster was recovered".into()), ..record });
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
    let mut records = records_on(step, host.id, name);
    if records.is_empty() && step.state.global_user(name).is_none() {
        records.extend(Volume::unclaimed(name, &host, stack.clone()));
    }
    for volume in records {
        step.state.put_volume(Volume { has_data: true, ..volume }, &mut step.events);
    }
    unmark_outdated(step, host.id, name);
    Ok(Reply::Done)
}

fn records_on(step: &Step<'_>, node: NodeId, name: &str) -> Vec<Volume> {
    step.state.volumes_named(name).filter(|volume| volume.node == node).cloned().collect()
}

fn mark_outdated(step: &mut Step<'_>, node: NodeId, name: &str) {
    let copy = OutdatedCopy { name: name.to_string(), node, hostname: step.host(node) };
    step.state.tables.outdated_copies.insert((name.to_string(), node), Arc::new(copy));
    step.events.push(Event::VolumesChanged);
}

pub fn unmark_outdated(step: &mut Step<'_>, node: NodeId, name: &str) {
    if step.state.tables.outdated_copies.remove(&(name.to_string(), node)).is_some() {
        step.events.push(Event::VolumesChanged);
    }
}

fn put(step: &mut Step<'_>, record: VolumeMove) -> Reply {
    if step.state.volume_move(&record.id).is_none_or(|before| before.phase != record.phase) {
        step.events.push(Event::MovePhaseChanged);
    }
    step.state.tables.volume_moves.insert(record.id, Arc::new(VolumeMove { revision: step.index, ..record }));
    Reply::Done
}
