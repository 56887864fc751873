//! Deletes copies of a volume, and then their records.

use super::node::{proceed, receive};
use super::{VolumeCall, is_member, with_help};
use crate::rpc::failure::refusal;
use swarm_model::{NodeId, NodeState, Volume};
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
        proceed(stream).await?;
        let hostname = ctx.replica.read(|state| state.hostname(node));
        let forgotten = call.write(Command::ForgetVolume { name: name.to_owned(), node: Some(node) }).await;
        forgotten.map_err(|status| {
            let (code, why) = (status.code(), status.message());
            Status::new(code, format!("deleted volume {name:?} on {hostname}, but not its record: {why}"))
        })?;
        client.message(&v1::ChangedVolume { hostname }).await?;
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
    outdated.sort_by_key(|node| !is_member(state, *node));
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
    let is_current = state.volumes_named(name).any(|volume| volume.node == node);
    if !is_current && !state.is_outdated_copy(node, name) {
        return Err(Status::not_found(format!("the cluster has no record of volume {name:?} on {host}")));
    }
    if !is_member(state, node) {
        return rejected(format!(
            "is out of reach, because the node has left; run `swarmctl volume forget --node {host} {name}`"
        ));
    }
    if is_current && request.outdated {
        return rejected("is not outdated".into());
    }
    let is_available = |volume: &Volume| {
        volume.has_data && state.node(&volume.node).is_some_and(|node| node.status.state == NodeState::Ready)
    };
    if !is_current && !request.force && !state.volumes_named(name).any(is_available) {
        return rejected("may be the last copy, because no ready node has a current one; pass `--force` to delete it anyway".into());
    }
    state.check_not_moving(node, name).map_err(|e| refusal(&e))?;
    state.check_volume_unused(node, name).map_err(|e| with_help(&refusal(&e), "remove the service first"))?;
    match state.mounts_on(node).iter().find(|(_, names)| names.iter().any(|mounted| mounted == name)) {
        Some((service, _)) if !request.force => rejected(format!(
            "has the data of service \"{}\"; remove the service first, or pass `--force`",
            service.spec.name
        )),
        _ => Ok(()),
    }
}
