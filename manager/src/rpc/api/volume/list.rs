//! Lists the records of local volumes with their status.

use super::holders::{Holder, holders};
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::anonymous_volumes::volume_hiding;
use crate::rpc::backup_status::standing_message;
use crate::rpc::streams::add_sizes;
use std::collections::{BTreeMap, BTreeSet};
use swarm_deployer::StackScope;
use swarm_model::{BackupSubject, MissingData, NodeId, NodeState, Task};
use swarm_planner::backups::{BackupStanding, backup_standings};
use swarm_proto::v1::{self, VolumeStatus};
use swarm_state::State;

pub async fn list(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ListVolumesRequest>,
) -> v1::ListVolumesResponse {
    let mut response = ctx.replica.read(|state| list_records(state, permit.scope()));
    if permit.request().with_sizes {
        add_sizes(ctx, permit, &mut response.volumes).await;
    }
    response
}

fn list_records(state: &State, scope: &StackScope) -> v1::ListVolumesResponse {
    let mut holders = holders(state);
    holders
        .iter_mut()
        .for_each(|holder| holder.volumes.retain(|volume| scope.includes_volume(state, volume)));
    let backups = backup_standings(state, swarm_os::now_ms());
    let mut volumes: Vec<v1::Volume> =
        holders.into_iter().flat_map(|holder| to_messages(state, scope, holder, &backups)).collect();
    volumes.sort_by(|a, b| (&a.name, &a.service, a.slot).cmp(&(&b.name, &b.service, b.slot)));
    volumes.extend(state.outdated_copies().filter(|_| scope.grants().is_none()).map(|copy| v1::Volume {
        name: copy.name.clone(),
        node: copy.node.to_string(),
        hostname: state.node(&copy.node).map_or(&copy.hostname, |node| &node.hostname).clone(),
        status: VolumeStatus::Outdated.into(),
        ..v1::Volume::default()
    }));
    // The sort is stable, so each outdated copy follows the current ones.
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    v1::ListVolumesResponse { volumes }
}

fn to_messages(
    state: &State,
    scope: &StackScope,
    holder: Holder,
    backups: &BTreeMap<BackupSubject, BackupStanding>,
) -> impl Iterator<Item = v1::Volume> {
    let (used, missing) = (used_volumes(state, holder.id), missing_volumes(state, holder.id));
    holder.volumes.into_iter().map(move |volume| {
        let target = state.move_target(holder.id, &volume.name);
        let shows_service = !volume.is_unclaimed() && scope.includes_user_of(state, &volume);
        let service = if shows_service { volume.service.to_string() } else { String::new() };
        let status = match holder.state {
            _ if state.restore_at(holder.id, &volume.name).is_some() => VolumeStatus::Restoring,
            None => VolumeStatus::NodeGone,
            Some(NodeState::Down) => VolumeStatus::NodeDown,
            Some(_) if target.is_some() => VolumeStatus::Moving,
            Some(_) if !volume.has_data => VolumeStatus::Reserved,
            Some(_) if missing.contains(&volume.name) => VolumeStatus::Missing,
            Some(_) if used.contains(&volume.name) => VolumeStatus::InUse,
            Some(_) => VolumeStatus::Unused,
        };
        let backup = backups.get(&BackupSubject::Volume { name: volume.name.clone(), node: holder.id });
        v1::Volume {
            backup: backup.map(|standing| standing_message(state, standing)),
            hidden_by: volume_hiding(state, &volume).filter(|_| shows_service).map(Into::into),
            name: volume.name,
            service,
            slot: volume.slot,
            node: holder.id.to_string(),
            hostname: holder.hostname.clone(),
            status: status.into(),
            size: None,
            moving_to: target.map(|node| state.hostname(node)).unwrap_or_default(),
        }
    })
}

/// The volumes for which the node's tasks wait.
fn missing_volumes(state: &State, node: NodeId) -> BTreeSet<String> {
    let missing = |task: &Task| match &task.status.data.missing {
        Some(MissingData::Volume(name)) => Some(name.clone()),
        Some(MissingData::Path(_)) | None => None,
    };
    state.tasks_on(&node).filter_map(missing).collect()
}

/// The volumes of the node's tasks that have not exited.
fn used_volumes(state: &State, node: NodeId) -> BTreeSet<String> {
    // Below `SLOTS_LEVEL`, tasks do not list their volumes.
    let volumes = |task: &Task| match state.service(&task.service) {
        Some(service) if !state.has_slots() => service.volumes_of(task.version, task.slot),
        _ => task.volumes.clone(),
    };
    state.tasks_on(&node).filter(|task| !task.status.state.is_final()).flat_map(volumes).collect()
}
