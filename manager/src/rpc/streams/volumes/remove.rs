//! Deletes copies of a volume, and then their records.

use super::node::{Presence, proceed, receive};
use super::{VolumeCall, current_copies, with_help};
use crate::rpc::failure::refusal;
use std::collections::BTreeSet;
use swarm_model::{NodeId, NodeState};
use swarm_proto::stream::StreamSender;
use swarm_proto::v1::{self, node_volume_request::Action};
use swarm_state::{Command, State};
use tonic::Status;

pub(super) async fn remove(
    call: VolumeCall<'_>,
    request: v1::RemoveVolume,
    client: &StreamSender,
) -> Result<(), Status> {
    let VolumeCall { ctx, name, .. } = call;
    for node in ctx.replica.read(|state| select_copies(state, call, request))? {
        let check = || ctx.replica.read(|state| check_removable(state, node, name, request));
        check()?;
        let mut stream = call.on(node).open(Action::Delete(v1::DeleteVolume {})).await?;
        receive::<v1::Proceed>(&mut stream).await?;
        // A move may have made this copy the current one before the node locked it.
        ctx.linearizer.barrier().await?;
        check()?;
        if !request.force {
            check_not_last_copy(call, node).await?;
        }
        proceed(stream).await?;
        let hostname = ctx.replica.read(|state| state.hostname(node));
        let forgotten = call.write(Command::ForgetVolume { name: name.to_owned(), node: Some(node) }).await;
        forgotten.map_err(|status| {
            let (code, why) = (status.code(), status.message());
            Status::new(code, format!("deleted volume {name:?} on {hostname}, but not its record: {why}"))
        })?;
        client.message(&v1::ChangedVolume { hostname, warnings: Vec::new() }).await?;
    }
    Ok(())
}

fn select_copies(
    state: &State,
    call: VolumeCall<'_>,
    request: v1::RemoveVolume,
) -> Result<Vec<NodeId>, Status> {
    let name = call.name;
    let mut outdated: Vec<NodeId> =
        state.outdated_copies().filter(|copy| copy.name == name).map(|copy| copy.node).collect();
    // An unreachable copy ends the request, so those come last.
    outdated.sort_by_key(|node| !state.has_member(*node));
    match (call.named_node(state)?, request.outdated, outdated.is_empty()) {
        (Some(node), ..) => Ok(vec![node]),
        (None, true, false) => Ok(outdated),
        (None, true, true) => Err(Status::not_found(format!("volume {name:?} has no outdated copies"))),
        (None, false, true) => Ok(vec![call.holder(state, "--node")?]),
        (None, false, false) => Err(Status::failed_precondition(format!(
            "volume {name:?} has outdated copies; remove those with `--outdated`, or choose one copy with `--node`"
        ))),
    }
}

fn check_removable(state: &State, node: NodeId, name: &str, request: v1::RemoveVolume) -> Result<(), Status> {
    let host = state.hostname(node);
    let rejected = |why: String| Err(Status::failed_precondition(format!("volume {name:?} on {host} {why}")));
    let is_current = current_copies(state, name).any(|volume| volume.node == node);
    if !is_current && !state.is_outdated_copy(node, name) {
        return Err(Status::not_found(format!("the cluster has no record of volume {name:?} on {host}")));
    }
    if !state.has_member(node) {
        let adopt =
            if is_current { "if the host has rejoined, run `swarmctl volume adopt NODE`; " } else { "" };
        return rejected(format!(
            "is out of reach, because the node has left; {adopt}to drop only the record, run `swarmctl volume forget --node {host} {name}`"
        ));
    }
    if is_current && request.outdated {
        return rejected("is not outdated".into());
    }
    state.check_not_moving(node, name).map_err(|e| refusal(&e))?;
    state.check_volume_unused(node, name).map_err(|e| with_help(&refusal(&e), "remove the service first"))?;
    let mounts = state.mounts_on(node);
    let user = mounts.iter().find(|(_, names)| names.iter().any(|mounted| mounted == name));
    match user.map(|(service, _)| *service).or_else(|| state.global_user(name)) {
        Some(service) if !request.force => rejected(format!(
            "has the data of service \"{}\"; remove the service first, or pass `--force`",
            service.spec.name
        )),
        _ => Ok(()),
    }
}

/// If the copy on `node` is outdated, asks the nodes that its data went to. The records do not show a `docker volume prune`.
async fn check_not_last_copy(call: VolumeCall<'_>, node: NodeId) -> Result<(), Status> {
    let VolumeCall { ctx, name, .. } = call;
    let host = ctx.replica.read(|state| state.hostname(node));
    let rejected = |why: String| last_copy(name, &host, &why);
    let holders = ctx.replica.read(|state| successors(state, node, name)).map_err(rejected)?;
    for holder in holders {
        let other = ctx.replica.read(|state| state.hostname(holder));
        let why = match call.on(holder).presence().await {
            Ok(Presence::HasFiles) => continue,
            Ok(Presence::Empty) if call.on(node).presence().await? == Presence::Empty => continue,
            Ok(Presence::Empty) => format!("the current one on {other} is empty"),
            Ok(Presence::Missing) => format!("{other} no longer has the current one"),
            Err(status) => format!("{other} cannot confirm the current one: {}", status.message()),
        };
        return Err(rejected(why));
    }
    Ok(())
}

/// The nodes that must have the data of an outdated copy; none if it is not outdated. The error says why they cannot be asked.
fn successors(state: &State, node: NodeId, name: &str) -> Result<BTreeSet<NodeId>, String> {
    let Some(copy) = state.outdated_copies().find(|copy| copy.node == node && copy.name == name) else {
        return Ok(BTreeSet::new());
    };
    let holders: BTreeSet<NodeId> = current_copies(state, name)
        .filter(|volume| volume.has_data && copy.current_on.is_none_or(|current| current == volume.node))
        .map(|volume| volume.node)
        .collect();
    let is_ready = |id: &NodeId| state.node(id).is_some_and(|holder| holder.status.state == NodeState::Ready);
    if holders.is_empty() || !holders.iter().all(is_ready) {
        return Err("no ready node has a current one".into());
    }
    Ok(holders)
}

fn last_copy(name: &str, host: &str, why: &str) -> Status {
    Status::failed_precondition(format!(
        "volume {name:?} on {host} may be the last copy, because {why}; save it with \
         `swarmctl volume export --outdated --node {host} {name} FILE`, or pass `--force` to delete it anyway"
    ))
}
