//! Waits until nodes have acknowledged that their kernels match a revision, whichever managers have their sessions.
//!
//! Acknowledgments stay in the memory of those managers. A wait costs one call to each of them, and no write.

use crate::rpc::ManagerContext;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_model::{NodeId, Revision, TaskId};
use swarm_proto::v1;
use tokio::time::timeout;
use tonic::Status;

/// The limit for one wait. A node that takes longer may have another session by then.
pub const ACKNOWLEDGE_WITHIN: Duration = Duration::from_secs(2);

/// True if every node that may call the tasks acknowledges the revision in time.
pub async fn have_callers_acknowledged(ctx: &ManagerContext, revision: Revision, tasks: &[TaskId]) -> bool {
    let Some(nodes) = ctx.replica.read(|state| state.nodes_to_acknowledge(tasks)) else { return false };
    matches!(timeout(ACKNOWLEDGE_WITHIN, wait_for_all(ctx, revision, nodes)).await, Ok(Ok(())))
}

/// `by_manager`: the nodes, by the manager that has their session. The caller sets the deadline.
pub async fn wait_for_all(
    ctx: &ManagerContext,
    revision: Revision,
    by_manager: BTreeMap<NodeId, Vec<NodeId>>,
) -> Result<(), Status> {
    let waits = by_manager.iter().map(|(manager, nodes)| async move {
        if *manager == ctx.me().node {
            wait_here(ctx, revision, nodes).await
        } else {
            wait_at(ctx, *manager, revision, nodes).await
        }
    });
    try_join_all(waits).await.map(drop)
}

/// Waits for nodes that have their session with this manager. The caller sets the deadline.
pub async fn wait_here(ctx: &ManagerContext, revision: Revision, nodes: &[NodeId]) -> Result<(), Status> {
    let applied = ctx.linearizer.applied_here(revision).await;
    applied.map_err(|e| Status::unavailable(e.to_string()))?;
    for node in nodes {
        let session = ctx.replica.sessions().session_of(*node);
        let session = session
            .ok_or_else(|| Status::unavailable(format!("node {node} has no session with this manager")))?;
        session.wait_programmed(revision).await;
    }
    Ok(())
}

async fn wait_at(
    ctx: &ManagerContext,
    manager: NodeId,
    revision: Revision,
    nodes: &[NodeId],
) -> Result<(), Status> {
    let peer = ctx.replica.read(|state| state.managers().into_iter().find(|peer| peer.node == manager));
    let peer = peer.ok_or_else(|| Status::unavailable(format!("node {manager} is no longer a manager")))?;
    let mut client = ctx.peers.links.recovery(&peer).await.map_err(|e| Status::unavailable(e.to_string()))?;
    let nodes = nodes.iter().map(ToString::to_string).collect();
    client.await_programmed(v1::AwaitProgrammedRequest { revision, nodes }).await.map(drop)
}
