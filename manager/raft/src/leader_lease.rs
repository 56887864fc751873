//! Ends a follower's lease for its leader early, when that leader is known to be gone.
//!
//! openraft has one lease, which is fixed at the start. Followers grant no vote for that long after they have heard the
//! leader, and the leader accepts changes only if a majority has responded within it. So the lease must cover the longest
//! round trips, and would delay every failover. No read relies on it, so ending it early is safe.

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{Instant, RaftMetrics};

use crate::apply::Raft;
use crate::timing::Timing;
use crate::types::{Types, Vote};

/// Lets this manager campaign and grant votes. Does nothing unless it follows `leader`.
pub async fn release(raft: &Raft, leader: Vote) -> Result<(), Fatal<Types>> {
    // A transfer ends the lease on all followers. With the leader as its target, none of them takes over.
    let transfer = TransferLeaderRequest::new(leader, leader.leader_id.voted_for, None);
    raft.handle_transfer_leader(transfer).await.map(drop)
}

/// Responds to a request for a pre-vote.
pub async fn pre_vote(
    raft: &Raft,
    request: VoteRequest<Types>,
    timing: Timing,
) -> Result<VoteResponse<Types>, RaftError<Types>> {
    let vote = raft.metrics().borrow_watched().vote;
    if is_campaign_of_leader(vote, request.vote) {
        release(raft, vote).await?;
        return raft.pre_vote(request).await;
    }
    let mut response = raft.pre_vote(request).await?;
    // openraft does not renew a released lease if the leader returns.
    response.vote_granted &= !hears_leader(&raft.metrics().borrow_watched(), &timing);
    Ok(response)
}

/// A leader campaigns only after it has lost its role, as in a restart.
fn is_campaign_of_leader(leader: Vote, candidate: Vote) -> bool {
    leader.committed
        && candidate.leader_id.voted_for == leader.leader_id.voted_for
        && candidate.leader_id.term > leader.leader_id.term
}

pub fn hears_leader(metrics: &RaftMetrics<Types>, timing: &Timing) -> bool {
    metrics.last_leader_contact.is_some_and(|at| at.into_inner().elapsed() < timing.heartbeat_overdue())
}
