//! Joins this manager to Raft or takes it out, by asking the leader. The leader's part is in `rpc/membership`.

use crate::lifecycle::{Manager, ManagerError};
use crate::peers::{Leader, leader, next_leader, wait_for_leader};
use crate::rpc::membership::record_as_worker;
use std::time::Duration;
use swarm_identity::{DialError, Dialler};
use swarm_proto::v1;
use swarm_proto::v1::membership_client::MembershipClient;
use swarm_raft::{Member, MemberError, Status as RaftStatus, Timing};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Time for one attempt. In it the leader connects to this manager, adds it as a learner, waits until it has caught up,
/// and makes it a voter.
const ATTEMPT_DEADLINE: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(200);
const LEAVE_DEADLINE: Duration = Duration::from_secs(15);
/// How long to wait for each voter when all of them are asked.
const ASK_DEADLINE: Duration = Duration::from_secs(2);

pub async fn join(manager: &Manager, managers: &[String]) -> Result<(), ManagerError> {
    let begun = Instant::now();
    let mut deadline = begun + Timing::DEFAULT.catch_up();
    let mut last_error = Status::unavailable("no manager to join was specified; give at least one HOST:PORT");
    loop {
        for addr in managers {
            let dialed_at = Instant::now();
            let channel = Dialler::new(manager.ctx.peers.credentials.clone()).to_manager(addr).await;
            if channel.is_ok() {
                // Raft cannot measure before it knows the members. A new connection takes three round trips.
                deadline =
                    deadline.max(begun + Timing::DEFAULT.with_round_trip(dialed_at.elapsed() / 3).catch_up());
            }
            match join_raft_at_address(manager, addr, channel).await {
                Ok(()) => return wait_for_state(manager, deadline).await,
                Err(status) if is_transient(&status) => last_error = status,
                Err(status) => return Err(ManagerError::Refused(status)),
            }
        }
        if Instant::now() + PAUSE >= deadline || managers.is_empty() {
            return Err(ManagerError::Refused(last_error));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// True if another manager, or the same one later, may respond differently.
fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::Unknown | Code::Cancelled
    )
}

async fn join_raft_at_address(
    manager: &Manager,
    addr: &str,
    channel: Result<Channel, DialError>,
) -> Result<(), Status> {
    let ctx = &manager.ctx;
    let channel = channel.map_err(|e| e.to_status())?;
    let addr_here = ctx.peers.addresses.own().addr.to_string();
    let request = v1::JoinRaftRequest { raft_id: ctx.raft.status().id, addr: addr_here };
    let mut client = MembershipClient::new(channel);
    let timed_out = |_| Status::deadline_exceeded(format!("{addr} did not accept this manager in time"));
    timeout(ATTEMPT_DEADLINE, client.join_raft(request)).await.map_err(timed_out)??;
    Ok(())
}

/// The leader has made this manager a voter. Waits until this manager knows that and has the cluster's state.
async fn wait_for_state(manager: &Manager, deadline: Instant) -> Result<(), ManagerError> {
    let raft = &manager.ctx.raft;
    // If Raft has stopped here, `Manager::stopped` reports it.
    let is_done = |status: &RaftStatus| {
        status.stopped.is_some() || (status.voters.contains_key(&status.id) && manager.has_cluster())
    };
    let left = deadline.saturating_duration_since(Instant::now());
    let mut status = raft.watch_status();
    match timeout(left, status.wait_for(is_done)).await {
        Ok(_) => Ok(()),
        Err(_) => Err(ManagerError::Refused(Status::deadline_exceeded(
            "this manager was accepted, but did not receive the cluster state in time; it is still catching up",
        ))),
    }
}

/// Undoes a join that was interrupted on this host. The leader finishes such a join anyway, and Raft would then count
/// on a voter that does not run. Membership changes are made one after another, so the leader handles this request
/// after the join.
pub async fn undo_join(manager: &Manager, managers: &[String]) {
    let deadline = Instant::now() + LEAVE_DEADLINE;
    let mut last_error = "no manager was specified".to_owned();
    while Instant::now() < deadline {
        for addr in managers {
            match timeout_at(deadline, leave_raft_at_address(manager, addr)).await {
                Ok(Ok(())) => return,
                Ok(Err(status)) => last_error = status.message().to_owned(),
                Err(_) => last_error = format!("{addr} did not respond in time"),
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    tracing::warn!(
        reason = last_error,
        "this node failed to join, but the managers may still count it as a member"
    );
}

async fn leave_raft_at_address(manager: &Manager, addr: &str) -> Result<(), Status> {
    let dialler = Dialler::new(manager.ctx.peers.credentials.clone());
    let channel = dialler.to_manager(addr).await.map_err(|e| e.to_status())?;
    match MembershipClient::new(channel).leave_raft(v1::LeaveRaftRequest {}).await {
        // Raft has already removed this manager.
        Err(status) if status.code() == Code::PermissionDenied => Ok(()),
        result => result.map(drop),
    }
}

/// With `--force`, this manager leaves in spite of a rejection, but only after this time. Until then it asks again,
/// because it may have been rejected only while another manager leaves.
const FORCE_AFTER: Duration = Duration::from_secs(5);

enum LeaveStep {
    Done,
    Again,
}

pub async fn leave(manager: &Manager, force: bool) -> Result<(), ManagerError> {
    let raft = &manager.ctx.raft;
    let deadline = Instant::now() + LEAVE_DEADLINE + raft.timing().election_delay();
    let mut last_error =
        Status::unavailable("cannot remove this manager from Raft, because the managers have no leader");
    let mut first_refusal: Option<Instant> = None;
    loop {
        match try_leave(manager, force).await {
            Ok(LeaveStep::Done) => return Ok(()),
            Ok(LeaveStep::Again) => {}
            Err(ManagerError::Refused(status)) if is_transient(&status) => last_error = status,
            Err(_) if force => {
                let refused_since = *first_refusal.get_or_insert_with(Instant::now);
                if refused_since.elapsed() >= FORCE_AFTER {
                    return Ok(());
                }
            }
            Err(error) => return Err(error),
        }
        if !wait_for_leader(raft, deadline).await {
            return if force { Ok(()) } else { Err(ManagerError::Refused(last_error)) };
        }
    }
}

async fn try_leave(manager: &Manager, force: bool) -> Result<LeaveStep, ManagerError> {
    let ctx = &manager.ctx;
    let status = ctx.raft.status();
    let is_last_voter = status.voters.keys().all(|id| *id == status.id);
    if is_last_voter {
        return if force { Ok(LeaveStep::Done) } else { Err(ManagerError::LastManager) };
    }
    match leader(&status) {
        Leader::Here => hand_over(manager, &status).await.map(|()| LeaveStep::Again),
        Leader::Nowhere => ask_all_voters(manager, &status).await,
        Leader::There(member) => match leave_raft_at_member(manager, &member, LEAVE_DEADLINE).await {
            Err(ManagerError::Refused(refused)) if is_transient(&refused) => {
                ask_all_voters(manager, &status).await
            }
            result => result,
        },
    }
}

/// Asks all voters to remove this manager. If Raft has already removed it, this manager does not learn of a new leader,
/// and its own status names none or the last one. The other voters know the leader.
async fn ask_all_voters(manager: &Manager, status: &RaftStatus) -> Result<LeaveStep, ManagerError> {
    let others = status.voters.iter().filter(|(id, _)| **id != status.id);
    let calls = others.map(|(_, member)| {
        leave_raft_at_member(manager, member, manager.ctx.peers.links.deadline(ASK_DEADLINE, 8))
    });
    let results = futures::future::join_all(calls).await;
    let is_removed = results.iter().any(|result| matches!(result, Ok(LeaveStep::Done)));
    Ok(if is_removed { LeaveStep::Done } else { LeaveStep::Again })
}

async fn leave_raft_at_member(
    manager: &Manager,
    member: &Member,
    deadline: Duration,
) -> Result<LeaveStep, ManagerError> {
    let call = async {
        let client = manager.ctx.peers.links.membership(member).await;
        let mut client = client.map_err(|e| Status::unavailable(e.to_string()))?;
        client.leave_raft(v1::LeaveRaftRequest {}).await
    };
    match timeout(deadline, call).await {
        Ok(Ok(_)) => Ok(LeaveStep::Done),
        // Raft has already removed this manager.
        Ok(Err(status)) if status.code() == Code::PermissionDenied => Ok(LeaveStep::Done),
        Ok(Err(status)) => Err(ManagerError::Refused(status)),
        Err(_) => Ok(LeaveStep::Again),
    }
}

/// Transfers leadership to a voter that responds. With any other voter, the cluster would be without a leader. This
/// manager is recorded as a worker first, so that nobody hands leadership back to it.
async fn hand_over(manager: &Manager, status: &RaftStatus) -> Result<(), ManagerError> {
    let ctx = &manager.ctx;
    let another_voter_responds = status.voters.keys().any(|id| *id != status.id && status.heard.contains(id));
    if !another_voter_responds {
        return Err(ManagerError::Refused(Status::failed_precondition(
            "no other manager could become leader; start the others first, or leave with `--force`",
        )));
    }
    record_as_worker(ctx, ctx.me().node).await.map_err(ManagerError::Refused)?;
    let Some(successor) = ctx.replica.read(|state| next_leader(status, state)) else {
        return Err(ManagerError::Refused(Status::unavailable(
            "the remaining managers are not connected yet; try again shortly",
        )));
    };
    match manager.ctx.raft.transfer_leader(successor).await {
        // The next attempt to leave finds out who leads now.
        Ok(()) | Err(MemberError::NotLeader(_) | MemberError::Unknown) => Ok(()),
        Err(e @ (MemberError::Refused(_) | MemberError::Stopped(_))) => {
            Err(ManagerError::Refused(Status::unavailable(e.to_string())))
        }
    }
}
