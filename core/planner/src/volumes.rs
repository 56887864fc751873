//! Finds the node that holds a slot's local volumes. While they are being moved, that is the target.

use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::slots::ServiceView;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Node, NodeId, NodeState, Revision, SlotId, Task, Volume};
use swarm_services::moves_stop_first;

pub struct Home<'v> {
    pub node: &'v Node,
    pub volume: &'v Volume,
    /// False if the service may leave its volumes behind. The node is still preferred then.
    pub is_binding: bool,
}

/// `None` if the slot has no local volumes, or only new ones.
pub fn home<'v>(
    view: &'v ServiceView<'_>,
    slot: SlotId,
    version: Revision,
) -> Result<Option<Home<'v>>, Blocked> {
    let SlotId::Replica(number) = slot else { return Ok(None) };
    let record = |name: &str| {
        let own =
            view.volumes.binary_search_by_key(&(number, name), |volume| (volume.slot, volume.name.as_str()));
        let own = own.ok().and_then(|index| view.volumes.get(index)).map(|volume| &**volume);
        own.or_else(|| view.state.volume_for(view.service, number, name))
            .or_else(|| volume_of_replicas(view, version, name))
    };
    let mut records: Vec<&Volume> =
        view.service.volumes_of(version, number).iter().filter_map(|name| record(name)).collect();
    // A volume with data decides before one that is only reserved.
    records.sort_by_key(|volume| !volume.has_data);
    let Some(volume) = records.first().copied() else { return Ok(None) };
    let move_target = |volume: &Volume| view.state.move_target(volume.node, &volume.name);
    let node_of = |volume: &Volume| move_target(volume).unwrap_or(volume.node);
    let node_if_member = |volume: &Volume| {
        view.state.node(&node_of(volume)).filter(|node| node.status.state != NodeState::Disconnected)
    };
    let is_binding = !view.service.spec.leaves_volumes || move_target(volume).is_some();
    if is_binding && let Some(lost) = records.iter().find(|volume| node_if_member(volume).is_none()) {
        if is_being_restored(view, lost.node, &lost.name) {
            return Err(Blocked::by_restore(&lost.name));
        }
        return Err(Blocked::by_lost_volume(&lost.name, &lost.hostname));
    }
    if is_binding && let Some(other) = records.iter().find(|other| node_of(other) != node_of(volume)) {
        let reason = format!(
            "no suitable node (its volume {} is on {}, but its volume {} is on {})",
            volume.name, volume.hostname, other.name, other.hostname
        );
        return Err(Blocked::new(WaitCause::Volume, Prospect::NoMatch, reason));
    }
    Ok(node_if_member(volume).map(|node| Home { node, volume, is_binding }))
}

/// Under Compose, all replicas see the same directory of a project. So a new slot gets no volume of its own.
fn volume_of_replicas<'v>(view: &'v ServiceView<'_>, version: Revision, name: &str) -> Option<&'v Volume> {
    view.service.spec_of(version).filter(|spec| spec.has_project_volumes)?;
    let records = view.volumes.iter().map(|volume| &**volume).filter(|volume| volume.name == name);
    records.min_by_key(|volume| (!volume.has_data, volume.scaled_down.is_some()))
}

/// The volume that ties the slot to a node, if that is only the slot's own reservation and no data is there.
pub fn own_reservation<'v>(view: &'v ServiceView<'_>, slot: SlotId, version: Revision) -> Option<&'v String> {
    let Ok(Some(Home { volume, is_binding, .. })) = home(view, slot, version) else { return None };
    (is_binding && !volume.has_data && volume.service == view.service.spec.name).then_some(&volume.name)
}

/// A task of a removed service with this name that may still write to the shared storage of the service. A local volume has a record, by
/// which `State::closing_user` finds its users.
pub fn former_writer<'a>(view: &ServiceView<'a>) -> Option<&'a Task> {
    let service = view.service;
    let is_former = |task: &&Task| {
        task.is_stopping()
            && task.service != service.id
            && task.service_name == service.spec.name
            && !view.is_lost(task)
    };
    view.state.tasks().find(is_former).filter(|_| moves_stop_first(&service.spec))
}

/// Fails while a move or a restore reads or writes one of these volumes on the node.
pub fn check_not_moving(view: &ServiceView<'_>, node: NodeId, volumes: &[String]) -> Result<(), Blocked> {
    if let Some(name) = volumes.iter().find(|name| is_being_restored(view, node, name)) {
        return Err(Blocked::by_restore(name));
    }
    let Some((name, record)) = volumes.iter().find_map(|name| Some((name, view.state.move_at(node, name)?)))
    else {
        return Ok(());
    };
    let reason = format!("waiting for volume {name} to move to {}", view.state.hostname(record.to));
    Err(Blocked::new(WaitCause::Predecessor, Prospect::Soon, reason))
}

fn is_being_restored(view: &ServiceView<'_>, node: NodeId, name: &str) -> bool {
    view.state.restore_at(node, name).is_some_and(|restore| restore.blocks_tasks())
}
