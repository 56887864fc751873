//! Removes a manager, on the leader: records it as a worker, removes it from Raft, then records that the node has
//! left.
//!
//! The manager is recorded as a worker first, for three reasons. `apply` can reject that, so two managers that leave at
//! the same time cannot both take away a vote that the others need. If this leader fails afterwards, the next leader
//! sees from the record that the manager has to be removed from Raft. And no manager transfers leadership to it
//! anymore.

use super::failed;
use crate::consensus::ProposeFailed;
use crate::peers::others_have_quorum;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use std::time::Duration;
use swarm_model::{NodeId, NodeUpdate, Role};
use swarm_raft::Status as RaftStatus;
use swarm_state::{Command, Refusal, UpdateNode};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

/// How long to wait for other managers that are leaving, and for a new leader to hear the others.
const OTHER_CHANGES_DEADLINE: Duration = Duration::from_secs(5);
/// Pause between two checks of which voters respond: one heartbeat.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Removes the node from Raft and records that it has left. When repeated, it skips the steps that are done.
pub async fn leave(ctx: &ManagerContext, node: NodeId) -> Result<(), Status> {
    let deadline = Instant::now() + OTHER_CHANGES_DEADLINE;
    record_as_worker(ctx, node).await?;
    let busy = || Status::unavailable("another manager is joining or leaving; try again shortly");
    let _membership_guard =
        timeout_at(deadline, ctx.peers.membership_lock.lock()).await.map_err(|_| busy())?;
    for id in raft_ids_of(&ctx.raft.status(), node) {
        wait_until_others_answer(ctx, id, deadline).await?;
        let removed = ctx.raft.remove(id).await;
        removed.map_err(|e| failed("could not remove the manager from Raft", &e))?;
    }
    ctx.propose_own(Command::LeaveNode { node }).await?;
    Ok(())
}

/// Records the manager as a worker. If `apply` rejects this to protect the quorum, the record stays unchanged. That is
/// not an error, because Raft knows better which managers respond.
///
/// # Errors
/// The rejection of `apply`: it is the last manager.
pub async fn record_as_worker(ctx: &ManagerContext, node: NodeId) -> Result<(), Status> {
    if ctx.replica.read(|state| state.node(&node).is_some_and(|node| node.role == Role::Worker)) {
        return Ok(());
    }
    let update = NodeUpdate { role: Some(Role::Worker), ..NodeUpdate::default() };
    match ctx.propose_own(Command::UpdateNode(UpdateNode { node, update, if_revision: None })).await {
        Ok(_) | Err(ProposeFailed::Refused(Refusal::NodeLeft(_) | Refusal::NodeNotFound(_))) => Ok(()),
        // `check_removal` decides about the quorum later, by the voters that respond.
        Err(ProposeFailed::Refused(Refusal::QuorumAtRisk { .. })) => Ok(()),
        Err(ProposeFailed::Refused(reason)) => Err(refusal(&reason)),
        Err(failed) => match Status::from(failed) {
            // The worker on this manager's node has left already, so the leader no longer accepts this manager's
            // proposals.
            denied if denied.code() == Code::PermissionDenied => Ok(()),
            failed => Err(failed),
        },
    }
}

fn raft_ids_of(status: &RaftStatus, node: NodeId) -> Vec<u64> {
    let node = node.to_string();
    let members = status.voters.iter().chain(&status.learners);
    members.filter(|(_, member)| member.node == node).map(|(id, _)| *id).collect()
}

/// Waits until enough other voters respond. A new leader has not heard from any of them yet.
async fn wait_until_others_answer(ctx: &ManagerContext, id: u64, deadline: Instant) -> Result<(), Status> {
    loop {
        match check_removal(&ctx.raft.status(), id) {
            Err(RemovalError::Retry(status)) if Instant::now() + CHECK_INTERVAL >= deadline => {
                return Err(status);
            }
            Err(RemovalError::Retry(_)) => tokio::time::sleep(CHECK_INTERVAL).await,
            Err(RemovalError::Final(status)) => return Err(status),
            Ok(()) => return Ok(()),
        }
    }
}

/// Whether waiting may help.
#[derive(Debug)]
enum RemovalError {
    Retry(Status),
    Final(Status),
}

fn check_removal(status: &RaftStatus, id: u64) -> Result<(), RemovalError> {
    if id == status.id || status.role != swarm_raft::Role::Leader {
        return Err(RemovalError::Final(Status::unavailable(
            "the leader transfers leadership before it leaves; retry with the new leader",
        )));
    }
    if status.voters.contains_key(&id) && !others_have_quorum(status, id) {
        return Err(RemovalError::Retry(Status::failed_precondition(
            "the remaining managers would have no quorum without this one; bring back the unreachable managers first, or leave with `--force`",
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::status;

    /// Regression: a manager asked to leave just after leadership was handed over. The new leader had heard nobody yet
    /// and rejected, so the manager left without being removed from Raft. The next one to leave ended the quorum.
    #[test]
    fn new_leader_waits_until_it_hears_the_others() {
        let heard = |ids: &[u64]| RaftStatus { heard: ids.iter().copied().collect(), ..status(&[1, 2, 3]) };
        assert!(matches!(check_removal(&heard(&[1]), 2), Err(RemovalError::Retry(_))));
        assert!(matches!(check_removal(&heard(&[1, 2]), 2), Err(RemovalError::Retry(_))));
        assert!(check_removal(&heard(&[1, 3]), 2).is_ok());
        assert!(matches!(check_removal(&heard(&[1, 2, 3]), 1), Err(RemovalError::Final(_))));
    }
}
