//! Waits until this manager's records are current enough for a call, and marks a response from stale records.

use crate::access::ApiListener;
use crate::consensus::{NotFresh, ProposeFailed};
use crate::rpc::{ManagerContext, Records};
use std::time::Duration;
use swarm_model::Role;
use swarm_proto::STALE;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

/// How long to wait for a leader when there has been no quorum for a while. A leader that has just come back responds
/// within this time.
const NO_QUORUM_WAIT: Duration = Duration::from_millis(150);

/// How current the records must be before a handler runs.
#[derive(Debug, Clone, Copy)]
pub enum Freshness {
    /// The handler runs at once, even without a leader.
    Any,
    /// Like `Any`, for a call that changes nothing. It also works on a manager that has had no quorum since its start.
    LastKnown,
    /// The records include everything that was committed before the call.
    Current,
    /// Like `Current`, but the caller may accept a stale response (`ACCEPT_STALE`). It gets one if there is no quorum.
    /// On the local socket, it also gets one if this manager is behind the leader, for example because its disk is full.
    CurrentOrStale,
}

/// Whether a call gets stale records instead of the current ones that it has asked for.
#[derive(Debug, Clone, Copy)]
pub enum Staleness {
    AsRequested,
    Stale,
}

impl Freshness {
    pub fn authorizing_records(self, accepts_stale: bool) -> Records {
        match self {
            Self::LastKnown => Records::LastKnown,
            Self::CurrentOrStale if accepts_stale => Records::LastKnown,
            Self::Any | Self::Current | Self::CurrentOrStale => Records::Recovered,
        }
    }

    pub async fn wait(
        self,
        ctx: &ManagerContext,
        listener: ApiListener,
        accepts_stale: bool,
    ) -> Result<Staleness, Status> {
        match self {
            Self::Any | Self::LastKnown => Ok(Staleness::AsRequested),
            Self::CurrentOrStale if accepts_stale => barrier_or_stale(ctx, listener).await,
            Self::Current | Self::CurrentOrStale => barrier(ctx).await.map(|()| Staleness::AsRequested),
        }
    }
}

impl Staleness {
    /// Marks a stale response in its metadata. An error says so in its message, because a missing object may exist by now.
    pub fn respond<T>(self, result: Result<T, Status>) -> Result<Response<T>, Status> {
        match (self, result.map(Response::new)) {
            (Self::AsRequested, result) => result,
            (Self::Stale, Ok(mut response)) => {
                response.metadata_mut().insert(STALE, MetadataValue::from_static("1"));
                Ok(response)
            }
            (Self::Stale, Err(status)) => Err(Status::unavailable(format!(
                "the data may be out of date, because the managers have no quorum or this manager is behind: {}",
                status.message()
            ))),
        }
    }
}

/// Waits until this manager has applied everything that was committed before the call.
pub async fn barrier(ctx: &ManagerContext) -> Result<(), Status> {
    match ctx.linearizer.barrier().await {
        Ok(()) => Ok(()),
        // This message also names the managers that do not respond.
        Err(NotFresh::NoLeader) => Err(ctx.proposer.no_leader().await.into()),
        Err(error) => Err(error.into()),
    }
}

async fn barrier_or_stale(ctx: &ManagerContext, listener: ApiListener) -> Result<Staleness, Status> {
    let has_no_quorum = ctx.peers.other_epochs.lacks_quorum();
    let leader_wait = if has_no_quorum { NO_QUORUM_WAIT } else { ctx.raft.timing().longest_election() };
    match ctx.linearizer.barrier_if_led(leader_wait).await {
        Ok(()) => Ok(Staleness::AsRequested),
        // The missing entries may remove the caller, who can use another manager.
        Err(error @ NotFresh::Behind) if listener == ApiListener::Tls => Err(error.into()),
        Err(NotFresh::NoLeader | NotFresh::Behind) => check_not_demoted(ctx).await.map(|()| Staleness::Stale),
        Err(error) => Err(error.into()),
    }
}

/// Whether this manager is being demoted, as far as it knows.
pub fn is_being_demoted(ctx: &ManagerContext) -> bool {
    let me = ctx.me().node;
    ctx.replica.read(|state| state.node(&me).is_some_and(|node| node.role == Role::Worker))
}

/// Fails if this manager is being demoted while the others continue without it.
async fn check_not_demoted(ctx: &ManagerContext) -> Result<(), Status> {
    if !is_being_demoted(ctx) {
        return Ok(());
    }
    // `no_leader` asks the other managers whether they continue without this one.
    match ctx.proposer.no_leader().await {
        demoted @ ProposeFailed::Demoted(_) => Err(demoted.into()),
        _ => Ok(()),
    }
}
