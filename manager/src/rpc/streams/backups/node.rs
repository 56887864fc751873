//! The manager's side of the requests to a node about backups (`backups.proto`).

use crate::rpc::ManagerContext;
use crate::rpc::streams::budget::Holder;
use crate::rpc::streams::{Opener, open_to_node};
use std::collections::BTreeSet;
use swarm_model::{BACKUPS_LEVEL, BackupSubject, NodeId, Repository, Role, VolumeRestore};
use swarm_proto::stream::{Operation, Stream};
use swarm_proto::v1::{self, node_backup_request::Action};
use swarm_state::BackupChange;
use tonic::Status;

/// Nodes get the credentials only here, and keep them only while the stream lasts.
pub(super) async fn open(
    ctx: &ManagerContext,
    node: NodeId,
    repository: Option<&Repository>,
    action: Action,
) -> Result<Stream, Status> {
    let record = ctx.replica.read(|state| state.node(&node).cloned());
    let record = record.ok_or_else(|| Status::not_found("its node is no longer a member"))?;
    if record.features < BACKUPS_LEVEL {
        return Err(Status::unimplemented(format!(
            "{} runs a swarmd without backups; upgrade it",
            record.hostname
        )));
    }
    let reserve_bytes = if record.role == Role::Manager { ctx.raft.disk_reserve_bytes().await } else { 0 };
    let request =
        v1::NodeBackupRequest { repository: repository.map(Into::into), reserve_bytes, action: Some(action) };
    let open =
        v1::StreamOpen { operation: Some(Operation::NodeBackup(request)), ..v1::StreamOpen::default() };
    let opener = Opener {
        account: ctx.streams.budget.account(Holder::Manager),
        is_bulk: false,
        without_quorum: false,
    };
    open_to_node(ctx, node, open, opener).await
}

pub async fn fetch_backup(ctx: &ManagerContext, record: &VolumeRestore) -> Result<Stream, Status> {
    // An earlier attempt may have filled a new volume.
    let replace = record.holder.is_some() || record.phase == swarm_model::RestorePhase::Installing;
    let request =
        v1::FetchBackup { backup: Some((&record.backup).into()), volumes: record.volumes.clone(), replace };
    open(ctx, record.node, Some(&super::repository(ctx)?), Action::Fetch(request)).await
}

pub(super) async fn check_fetch(
    ctx: &ManagerContext,
    node: NodeId,
    restores: &[VolumeRestore],
) -> Result<(), Status> {
    let saved: Vec<_> = restores
        .iter()
        .flat_map(|record| record.volumes.values().filter_map(|name| record.backup.volume(name)))
        .collect();
    let Some(first) = saved.first() else { return Ok(()) };
    let request = v1::CheckFetch {
        name: first.name.clone(),
        bytes: saved.iter().map(|volume| volume.bytes).fold(0, u64::saturating_add),
        hole_bytes: saved.iter().map(|volume| volume.hole_bytes).fold(0, u64::saturating_add),
    };
    let checked =
        open(ctx, node, Some(&super::repository(ctx)?), Action::CheckFetch(request)).await?.rx.data().await;
    let host = ctx.replica.read(|state| state.hostname(node));
    checked
        .map(drop)
        .map_err(|e| Status::failed_precondition(format!("{host} cannot take the volumes: {}", e.message())))
}

pub async fn drop_mirrors(
    ctx: &ManagerContext,
    node: NodeId,
    volumes: &BTreeSet<String>,
) -> Result<(), Status> {
    if ctx.replica.read(|state| {
        state.has_member(node) && state.node(&node).is_some_and(|node| node.features >= BACKUPS_LEVEL)
    }) {
        let request = v1::DropMirrors { names: volumes.iter().cloned().collect() };
        open(ctx, node, None, Action::DropMirrors(request)).await?.rx.data().await?;
    }
    let subjects = volumes.iter().map(|name| BackupSubject::Volume { name: name.clone(), node }).collect();
    super::runs::write(ctx, BackupChange::Forget(subjects)).await
}
