//! Records that a node leaves, if the node itself asks for it.

use super::registration::{LastSession, ThisManager};
use crate::access::Authorized;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, calling_node};
use swarm_identity::random;
use swarm_model::NodeId;
use swarm_proto::v1;
use swarm_state::{Command, Reply};
use tonic::Status;

/// # Errors
/// `AlreadyExists`: the node has a session, and the caller does not know its ID. So the caller runs on a copy of the
/// node's files. Nothing is changed.
pub async fn leave(
    ctx: &ManagerContext,
    permit: Authorized<v1::LeaveClusterRequest>,
) -> Result<v1::LeaveClusterResponse, Status> {
    let node = calling_node(&permit)?;
    let given = permit.request().last_session.as_deref();
    if let Some(last) = LastSession::read("last_session", given)? {
        ctx.linearizer.barrier().await?;
        refuse_copy(ctx, node, last)?;
    }
    let command = permit.map(|_| Command::LeaveNode { node });
    match ctx.proposer.propose(command, random::new_id()).await?.reply {
        Reply::Done => Ok(v1::LeaveClusterResponse {}),
        other => Err(unexpected(&other)),
    }
}

fn refuse_copy(ctx: &ManagerContext, node: NodeId, last: LastSession) -> Result<(), Status> {
    let here = ThisManager { id: ctx.me().node, has_open_session: ctx.replica.sessions().holds(node) };
    let holder = ctx.replica.read(|state| {
        let record = state.node(&node)?;
        last.is_copy_of(record, state.session(&node), here).then_some(record.addr)
    });
    match holder {
        None => Ok(()),
        Some(addr) => Err(Status::already_exists(format!(
            "node {node} stays in the cluster, because it is connected from {addr} and the request to leave came from a copy of its files"
        ))),
    }
}
