//! Rules for local volumes: a task starts only on the node that holds its data, and only after the previous user has exited.
//!
//! The home of a slot's volume is the record that says on which node the volume is (`State::volume_for`).

use super::{Step, global_volume, node, ownership, task, volume_move};
use crate::limits::MAX_VOLUMES;
use crate::tables::VolumeKey;
use crate::tables::rows::Row;
use crate::{ReassignVolumes, Refusal, Reply};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    NodeId, NodeState, SAFE_DEFAULTS_LEVEL, Service, ServiceMode, TENANT_LEVEL, Task, TaskId, Volume,
};

/// Rejects a task that would run on a node without its data, or start beside a user of a volume that is on its way out.
pub fn check(step: &Step<'_>, service: &Service, task: &Task) -> Result<(), Refusal> {
    let state = &*step.state;
    let is_on_other_node = |name: &String| {
        let home = state.volume_for(service, task.slot, name);
        home.is_some_and(|home| state.move_target(home.node, name).unwrap_or(home.node) != task.node)
    };
    if !service.spec.leaves_volumes && task.volumes.iter().any(is_on_other_node) {
        return Err(Refusal::TaskOutdated(task.id));
    }
    let needs_new_record =
        |name: &&String| !is_global(task) && !state.tables.volumes.contains_key(&key(task, name));
    if task.volumes.iter().filter(needs_new_record).count() > state.room_for_volumes() {
        return Err(Refusal::Limit { what: "volumes".into(), limit: MAX_VOLUMES });
    }
    // A held task does not start yet. It is checked again when it is released.
    if task.is_held {
        return Ok(());
    }
    for name in &task.volumes {
        state.check_mountable(task.node, name)?;
        if let Some(user) = state.closing_user(service, task.node, name) {
            return Err(in_use(step, name, user));
        }
    }
    Ok(())
}

/// Rejects a task that would start beside a task of its slot that has one of its volumes.
pub fn check_alone_in_slot(step: &Step<'_>, task: &Task) -> Result<(), Refusal> {
    let is_predecessor = |other: &&Task| {
        other.id != task.id && other.node == task.node && !other.is_held && !other.status.state.is_final()
    };
    for name in task.volumes.iter().filter(|_| !task.is_held) {
        let mut predecessors = step.state.tasks_in(&task.service, task.slot_id()).filter(is_predecessor);
        if let Some(user) = predecessors.find(|other| other.volumes.contains(name)) {
            return Err(in_use(step, name, user));
        }
    }
    Ok(())
}

/// Tells the task's node which volumes must not be new.
pub fn note_expected(step: &Step<'_>, task: &mut Task) {
    if step.state.has_data_rules() {
        task.expected_volumes = step.state.volumes_with_data(task);
    }
}

/// Gives the existing tasks their expected volumes when the cluster reaches `DATA_LEVEL`.
pub fn migrate(step: &mut Step<'_>) {
    let has_volumes = |task: &&Task| task.is_live() && !task.volumes.is_empty();
    for mut task in step.state.tasks().filter(has_volumes).cloned().collect::<Vec<_>>() {
        task.expected_volumes = step.state.volumes_with_data(&task);
        step.state.put_task(task, &mut step.events);
    }
}

/// The tasks of a global service have slot 0. `global_volume` records their volumes.
fn is_global(task: &Task) -> bool {
    task.slot == 0
}

fn key(task: &Task, name: &str) -> VolumeKey {
    (task.service_name.clone(), task.slot, name.to_string())
}

fn in_use(step: &Step<'_>, name: &str, user: &Task) -> Refusal {
    Refusal::VolumeInUse {
        name: name.to_string(),
        service: user.service_name.to_string(),
        host: step.host(user.node),
    }
}

fn record(step: &Step<'_>, task: &Task, name: &str, has_data: bool) -> Volume {
    let stack = ownership::volume_owner(step.state, task, name);
    let earlier = step.state.tables.volumes.get(&key(task, name)).filter(|earlier| earlier.node == task.node);
    let (service, slot, name) = key(task, name);
    Volume {
        service,
        slot,
        name,
        node: task.node,
        hostname: step.host(task.node),
        has_data,
        scaled_down: None,
        hidden_by: earlier.and_then(|earlier| earlier.hidden_by.clone()),
        stack,
    }
}

/// True if the slot gets a record of its own. A job only borrows the volume of another service, and follows it when it moves.
fn gets_own_record(step: &Step<'_>, service: &Service, task: &Task, name: &str) -> bool {
    let home = step.state.volume_for(service, task.slot, name);
    let is_borrowed =
        service.spec.mode.is_job() && home.is_some_and(|home| home.service != service.spec.name);
    let has_room =
        step.state.room_for_volumes() > 0 || step.state.tables.volumes.contains_key(&key(task, name));
    !is_global(task) && !is_borrowed && has_room && step.state.step_owner(service).is_none()
}

/// Reserves the node of a new task for its volumes, so that other tasks with these volumes join it there.
pub fn claim(step: &mut Step<'_>, service: &Service, task: &Task) {
    for name in &task.volumes {
        let has_data = match step.state.volume_for(service, task.slot, name) {
            None => false,
            Some(home) if home.node == task.node => home.has_data,
            // The record follows when the data has been moved, or when a task that leaves it behind has a container.
            Some(_) => continue,
        };
        if gets_own_record(step, service, task, name) {
            step.state.put_volume(record(step, task, name, has_data), &mut step.events);
        } else if step.state.feature_level() >= SAFE_DEFAULTS_LEVEL
            && let Some(reservation) =
                step.state.step_owner(service).and_then(|owner| reservation_for_step(step, owner, task, name))
        {
            step.state.put_volume(reservation, &mut step.events);
        }
    }
}

/// Updates the records of a task's volumes. The reported task must be stored already.
pub fn note_report(step: &mut Step<'_>, before: &Task, task: &Task) {
    let has_first_container = !before.status.has_had_container() && task.status.has_had_container();
    if has_first_container {
        task.volumes.iter().for_each(|name| volume_move::unmark_outdated(step, task.node, name));
        global_volume::note_data(step, task);
    }
    let service = step.state.tables.services.get(&task.service).cloned();
    if has_first_container
        && let Some(owner) = service.as_ref().and_then(|job| step.state.step_owner(job)).cloned()
    {
        task.volumes.iter().for_each(|name| note_data_of_step(step, &owner, task, name));
    } else if has_first_container
        && task.wanted
        && let Some(service) = service
    {
        for name in &task.volumes {
            note_data(step, &service, task, name);
        }
    } else if has_first_container || task.status.state.is_final() {
        // The task is on its way out, so only its own reservations are settled, and no record moves.
        let may_have_run = has_first_container;
        step.state.settle_volume_claims(task, may_have_run, &mut step.events);
    }
    task.volumes.iter().for_each(|name| note_hidden_files(step, task, name));
}

fn note_hidden_files(step: &mut Step<'_>, task: &Task, name: &str) {
    let hidden_by = task.status.data.volume_hiding(name).cloned();
    // Only a running container proves that nothing hides the volume.
    if (hidden_by.is_some() || task.is_running())
        && let Some(volume) = step.state.tables.volumes.get(&key(task, name))
        && volume.node == task.node
        && volume.hidden_by != hidden_by
    {
        let volume = Volume { hidden_by, ..Volume::clone(volume) };
        step.state.put_volume(volume, &mut step.events);
    }
}

/// A step writes to the volume of its service.
fn note_data_of_step(step: &mut Step<'_>, owner: &Service, task: &Task, name: &str) {
    if !matches!(owner.spec.mode, ServiceMode::Replicated { .. }) {
        return global_volume::note_data(step, &as_task_of(owner, 0, task));
    }
    let mut here: Vec<Volume> =
        step.state.volumes_named(name).filter(|volume| volume.node == task.node).cloned().collect();
    here.extend(reservation_for_step(step, owner, task, name));
    for volume in here.into_iter().filter(|volume| !volume.has_data) {
        step.state.put_volume(Volume { has_data: true, ..volume }, &mut step.events);
    }
}

/// A record for the service of a step, if the volume has none on its node. The held task may have given up the reservation meanwhile.
fn reservation_for_step(step: &Step<'_>, owner: &Service, task: &Task, name: &str) -> Option<Volume> {
    let ServiceMode::Replicated { replicas } = owner.spec.mode else { return None };
    if step.state.volumes_named(name).any(|volume| volume.node == task.node)
        || step.state.room_for_volumes() == 0
    {
        return None;
    }
    let lacks_volume = |slot: &u32| {
        owner.volumes_of(owner.version, *slot).iter().any(|used| used == name)
            && step.state.volume_for(owner, *slot, name).is_none_or(|home| !home.has_data)
    };
    let slot = (1..=replicas.max(1)).find(lacks_volume)?;
    Some(record(step, &as_task_of(owner, slot, task), name, false))
}

fn as_task_of(owner: &Service, slot: u32, task: &Task) -> Task {
    Task { service: owner.id, service_name: owner.spec.name.clone(), slot, ..task.clone() }
}

/// Records that the current data of a volume is on the task's node.
fn note_data(step: &mut Step<'_>, service: &Service, task: &Task, name: &str) {
    let home = step.state.volume_for(service, task.slot, name).cloned();
    if !gets_own_record(step, service, task, name) {
        // The job may have written to a volume that its owner has only reserved.
        if let Some(home) = home.filter(|home| home.node == task.node && !home.has_data) {
            step.state.put_volume(Volume { has_data: true, ..home }, &mut step.events);
        }
        return;
    }
    // The new record takes its owner from the records that it supersedes.
    let volume = record(step, task, name, true);
    if !service.spec.mode.is_job() {
        remove_superseded(step, service, &volume, home.map(|home| home.node));
    }
    step.state.put_volume(volume, &mut step.events);
}

/// Removes the records that jobs and removed services have of this volume, on the task's node and on the volume's previous node. The
/// task's slot takes over from them, and they would be outdated after a move.
fn remove_superseded(step: &mut Step<'_>, service: &Service, volume: &Volume, previous_node: Option<NodeId>) {
    // Records from lower levels can disagree about the owner, and none of these stacks may lose the volume.
    let keeps_owners = step.state.feature_level() >= TENANT_LEVEL;
    let is_kept = |other: &Volume| keeps_owners && other.node == volume.node && other.stack != volume.stack;
    let is_superseded = |other: &&Volume| {
        let is_same_volume = other.node == volume.node || Some(other.node) == previous_node;
        let owner = step.state.service_named(&other.service);
        is_same_volume && !is_kept(other) && owner.is_none_or(|owner| owner.spec.mode.is_job())
    };
    let others = step.state.volumes_of_others(service, volume.slot, &volume.name);
    let superseded: Vec<VolumeKey> = others.filter(is_superseded).map(Row::key).collect();
    superseded.iter().for_each(|key| step.state.remove_volume(key, &mut step.events));
}

/// Marks the records of a slot as no longer in use.
pub fn note_scaled_down(step: &mut Step<'_>, service: &Service, slot: u32) {
    let volumes =
        step.state.recorded_volumes(&service.spec.name, slot).take_while(|volume| volume.slot == slot);
    for volume in volumes.cloned().collect::<Vec<_>>() {
        step.state.put_volume(Volume { scaled_down: Some(step.index), ..volume }, &mut step.events);
    }
}

/// Moves all records from a node that has left or was removed to an active node.
pub fn reassign(step: &mut Step<'_>, reassign: &ReassignVolumes) -> Result<Reply, Refusal> {
    let to = node::active_node(step, reassign.to)?;
    if step.state.node(&reassign.from).is_some_and(|from| from.status.state != NodeState::Disconnected) {
        return Err(Refusal::VolumeNodeIsMember(step.host(reassign.from)));
    }
    let volumes: Vec<Volume> =
        step.state.volumes().filter(|volume| volume.node == reassign.from).cloned().collect();
    if volumes.is_empty() {
        return Err(Refusal::NoVolumesOnNode(step.host(reassign.from)));
    }
    for volume in &volumes {
        step.state.check_not_moving(volume.node, &volume.name)?;
        step.state.check_not_moving(to.id, &volume.name)?;
    }
    let reply = names_of(&volumes);
    for volume in volumes {
        volume_move::move_record(step, volume, to.id);
    }
    Ok(reply)
}

/// Removes the records of a volume and its outdated copies, on one node or on all, unless a task there still uses the volume.
/// Tasks that wait for the missing volume stop, and their replacements start with a new one.
pub fn forget(step: &mut Step<'_>, name: &str, node: Option<NodeId>) -> Result<Reply, Refusal> {
    let matches = |volume: &&Volume| volume.name == name && node.is_none_or(|node| volume.node == node);
    let volumes: Vec<Volume> = step.state.volumes().filter(matches).cloned().collect();
    let outdated = step
        .state
        .outdated_copies()
        .filter(|copy| copy.name == name && node.is_none_or(|node| copy.node == node));
    let of_global_services = step.state.global_volumes().filter(matches);
    let is_waiting = |task: &&Task| {
        task.is_live()
            && task.status.data.is_missing_volume(name)
            && node.is_none_or(|node| task.node == node)
    };
    let waiting: Vec<&Task> = step.state.tasks().filter(is_waiting).collect();
    let nodes: BTreeSet<NodeId> = (volumes.iter().chain(of_global_services).map(|volume| volume.node))
        .chain(outdated.map(|copy| copy.node))
        .chain(waiting.iter().map(|task| task.node))
        .collect();
    if nodes.is_empty() {
        return Err(Refusal::VolumeNotFound(name.to_string()));
    }
    nodes.iter().try_for_each(|node| step.state.check_not_moving(*node, name))?;
    let uses = |task: &&Task| !task.status.state.is_final() && task.volumes.iter().any(|used| used == name);
    let users: Vec<&Task> = nodes.iter().flat_map(|node| step.state.tasks_on(node)).filter(uses).collect();
    if let Some(user) = users.iter().find(|user| !user.status.data.is_missing_volume(name)) {
        return Err(in_use(step, name, user));
    }
    let users: Vec<TaskId> = users.iter().map(|user| user.id).collect();
    users.into_iter().for_each(|id| task::stop_one(step, id));
    for volume in &volumes {
        step.state.remove_volume(&volume.key(), &mut step.events);
        volume_move::redirect_outdated(step, volume, None);
    }
    for node in nodes {
        volume_move::unmark_outdated(step, node, name);
        global_volume::remove(step, node, name);
    }
    Ok(Reply::Volumes([name.to_string()].into()))
}

fn names_of(volumes: &[Volume]) -> Reply {
    let names: BTreeSet<&String> = volumes.iter().map(|volume| &volume.name).collect();
    Reply::Volumes(names.into_iter().cloned().collect())
}
