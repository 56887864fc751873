//! Adds a manager to Raft, on the leader: connects to it, adds it as a learner, makes it a voter when it has caught
//! up, and records it last.

use super::failed;
use crate::peers::stays_manager;
use crate::rpc::ManagerContext;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_model::{ManagerInfo, MemberState, NodeId};
use swarm_proto::{ConvertError, parse, v1};
use swarm_raft::Member;
use swarm_state::Command;
use tokio::time::timeout;
use tonic::Status;

/// A manager that does not respond within this time could not vote either.
const DIAL_DEADLINE: Duration = Duration::from_secs(4);
/// How long to wait for another membership change to finish.
const OTHER_CHANGES_DEADLINE: Duration = Duration::from_secs(30);

pub struct Joiner {
    node: NodeId,
    raft_id: u64,
    addr: SocketAddr,
}

impl Joiner {
    pub fn read(node: NodeId, request: &v1::JoinRaftRequest) -> Result<Self, ConvertError> {
        let addr: SocketAddr = parse("addr", &request.addr, "an address such as 192.0.2.1:2377")?;
        if request.raft_id == 0 || addr.ip().is_unspecified() || addr.port() == 0 {
            return Err(ConvertError::new(
                "addr",
                &request.addr,
                "an address that other managers can connect to, and a Raft ID",
            ));
        }
        Ok(Self { node, raft_id: request.raft_id, addr })
    }

    fn member(&self) -> Member {
        Member { node: self.node.to_string(), addr: self.addr }
    }
}

/// Returns when the joining manager votes and is on record. When repeated, it skips the steps that are done.
pub async fn join(ctx: &ManagerContext, joiner: &Joiner) -> Result<(), Status> {
    let _membership_guard = timeout(OTHER_CHANGES_DEADLINE, ctx.peers.membership_lock.lock())
        .await
        .map_err(|_| Status::unavailable("another manager is joining or leaving; try again shortly"))?;
    if !ctx.replica.read(|state| stays_manager(&joiner.node.to_string(), state)) {
        return Err(Status::failed_precondition("this node has left the cluster or was demoted"));
    }
    if ctx.raft.status().voters.get(&joiner.raft_id) != Some(&joiner.member()) {
        dial(ctx, joiner).await?;
        make_voter(ctx, joiner).await?;
    } else {
        // An earlier attempt may have been interrupted before the change was complete.
        ctx.raft
            .promote(joiner.raft_id)
            .await
            .map_err(|e| failed("could not promote the manager to voter", &e))?;
    }
    let manager = ManagerInfo { raft_id: joiner.raft_id, addr: joiner.addr, member: MemberState::Voter };
    ctx.propose_own(Command::SetManager { node: joiner.node, manager: Some(manager) }).await?;
    Ok(())
}

/// Checks that the joining manager responds at its address. If it does not, only the node's record has to be undone: a
/// node that has no session and was no manager before is recorded as having left.
async fn dial(ctx: &ManagerContext, joiner: &Joiner) -> Result<(), Status> {
    let reason = match timeout(DIAL_DEADLINE, ctx.peers.links.dial(joiner.addr, joiner.node)).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(reason)) => reason,
        Err(_) => format!("no response within {} s", DIAL_DEADLINE.as_secs()),
    };
    let is_new = ctx.replica.read(|state| {
        state.session(&joiner.node).is_none()
            && state.node(&joiner.node).is_some_and(|node| node.manager.is_none())
    });
    if is_new {
        let left = ctx.propose_own(Command::LeaveNode { node: joiner.node }).await;
        tracing::info!(node = %joiner.node, recorded = left.is_ok(), "rejected the join of an unreachable manager");
    }
    let from =
        ctx.raft.status().leader.map_or_else(String::new, |(_, leader)| format!(" from {}", leader.addr));
    Err(Status::failed_precondition(format!(
        "cannot reach {}{from}: {reason}; check `--advertise-addr` and that this TCP port is open on the joining host",
        joiner.addr
    )))
}

async fn make_voter(ctx: &ManagerContext, joiner: &Joiner) -> Result<(), Status> {
    remove_earlier_members(ctx, joiner).await?;
    let added = match ctx.raft.add_learner(joiner.raft_id, joiner.member()).await {
        Ok(()) => ctx.raft.promote(joiner.raft_id).await,
        Err(error) => Err(error),
    };
    let Err(error) = added else {
        return Ok(());
    };
    // A learner that did not become a voter does no harm, because it has no vote. It is removed so that the next
    // attempt starts clean.
    if let Err(e) = ctx.raft.remove(joiner.raft_id).await {
        tracing::warn!(node = %joiner.node, reason = %e, "a manager that failed to join is still a learner");
    }
    Err(failed("could not promote the manager to voter", &error))
}

/// Removes older Raft IDs of this node. A manager that lost its log joins again under a new ID, and the old one never
/// votes again.
async fn remove_earlier_members(ctx: &ManagerContext, joiner: &Joiner) -> Result<(), Status> {
    let status = ctx.raft.status();
    let node = joiner.node.to_string();
    let members = status.voters.iter().chain(&status.learners);
    let earlier = members.filter(|(id, member)| member.node == node && **id != joiner.raft_id);
    for (id, _) in earlier {
        let removed = ctx.raft.remove(*id).await;
        removed.map_err(|e| failed("could not remove the manager's previous Raft member", &e))?;
    }
    Ok(())
}
