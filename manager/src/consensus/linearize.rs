//! Makes reads linearizable: waits until everything that was committed before the read is applied here.

use super::slow_election;
use crate::peers::{Leader, Links, leader_now, wait_for_leader, while_it_leads};
use futures::future::BoxFuture;
use std::time::Duration;
use swarm_proto::v1;
use swarm_raft::{Member, RaftNode, ReadError, WaitError};
use tokio::time::{Instant, timeout_at};

/// How long a read waits for a leader, and for the entries that must be applied here first. With the default timeout,
/// a killed leader is replaced within a second, and a silent one within three.
const READ_DEADLINE: Duration = Duration::from_millis(3_500);

/// How long a caller waits, after a restart of this manager, until the manager has applied again what it had applied
/// before.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(5);

/// Why no current response can be given. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotFresh {
    #[error(
        "the cluster has no leader, because this manager cannot reach a majority of managers; check that more than half of \
         them are running and can reach each other"
    )]
    NoLeader,
    #[error(
        "this manager did not catch up with the leader in time; try again shortly, or use another manager"
    )]
    Behind,
    #[error(
        "this manager has just started and does not have the latest changes yet; try again shortly, or use another manager"
    )]
    Recovering,
    #[error(
        "this manager has not joined the others yet and has no state; joining takes seconds if they have a \
         quorum, so try again or use another manager"
    )]
    Blank,
    #[error("this manager has just stopped, possibly after a demotion; use another manager ({0})")]
    Stopped(String),
}

/// Requests read indexes from the leader. Cheap to clone.
#[derive(Clone)]
pub struct Linearizer {
    raft: RaftNode,
    links: Links,
}

enum Attempt {
    Index(u64),
    NotNow,
    Stopped(String),
}

impl Linearizer {
    pub fn new(raft: RaftNode, links: Links) -> Self {
        Self { raft, links }
    }

    /// Returns once everything committed before the call is applied here.
    pub fn barrier(&self) -> BoxFuture<'_, Result<(), NotFresh>> {
        Box::pin(async {
            let result = self.barrier_if_led(READ_DEADLINE).await;
            if result == Err(NotFresh::NoLeader)
                && let Some(extra) = slow_election::extra_wait(&self.raft, &self.links).await
            {
                return self.barrier_until(Instant::now() + extra, Instant::now() + extra).await;
            }
            result
        })
    }

    /// Like `barrier`, but waits at most `within` for the leader's response, and not for a slow election.
    pub async fn barrier_if_led(&self, within: Duration) -> Result<(), NotFresh> {
        let now = Instant::now();
        self.barrier_until(
            now + self.links.deadline(within.min(READ_DEADLINE), 4),
            now + self.links.deadline(READ_DEADLINE, 4),
        )
        .await
    }

    async fn barrier_until(&self, leader_deadline: Instant, deadline: Instant) -> Result<(), NotFresh> {
        loop {
            match self.attempt(leader_deadline).await {
                Attempt::Index(index) => return self.wait_applied(index, deadline).await,
                Attempt::Stopped(reason) => return Err(NotFresh::Stopped(reason)),
                Attempt::NotNow => {}
            }
            // A worker that called this manager can ask another one, so it should not wait here.
            if self.raft.is_blank() {
                return Err(NotFresh::Blank);
            }
            if !wait_for_leader(&self.raft, leader_deadline).await {
                return Err(NotFresh::NoLeader);
            }
        }
    }

    /// Returns once this manager has applied everything that it had applied before its last restart.
    pub async fn recovered(&self) -> Result<(), NotFresh> {
        self.raft.wait_recovered(self.links.deadline(RECOVERY_DEADLINE, 8)).await.map_err(|error| match error
        {
            WaitError::Deadline { .. } | WaitError::Recovery { .. } => NotFresh::Recovering,
            WaitError::Stopped(reason) => NotFresh::Stopped(reason),
        })
    }

    /// Returns once this manager has applied the committed entry at `index`.
    pub async fn applied_here(&self, index: u64) -> Result<(), NotFresh> {
        self.wait_applied(index, Instant::now() + self.links.deadline(READ_DEADLINE, 4)).await
    }

    async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<(), NotFresh> {
        let left = deadline.saturating_duration_since(Instant::now());
        match self.raft.wait_applied(index, left).await {
            Ok(()) => Ok(()),
            Err(WaitError::Deadline { .. } | WaitError::Recovery { .. }) => Err(NotFresh::Behind),
            Err(WaitError::Stopped(reason)) => Err(NotFresh::Stopped(reason)),
        }
    }

    async fn attempt(&self, deadline: Instant) -> Attempt {
        match leader_now(&self.raft) {
            Leader::Here => self.read_index_here(deadline).await,
            Leader::There(member) => self.read_index_at_leader(&member, deadline).await,
            Leader::Nowhere => self.raft.status().stopped.map_or(Attempt::NotNow, Attempt::Stopped),
        }
    }

    async fn read_index_here(&self, deadline: Instant) -> Attempt {
        match timeout_at(deadline, self.raft.read_index()).await {
            Ok(Ok(index)) => Attempt::Index(index),
            Ok(Err(ReadError::Stopped(reason))) => Attempt::Stopped(reason),
            Ok(Err(ReadError::NotLeader(_) | ReadError::NoQuorum)) | Err(_) => Attempt::NotNow,
        }
    }

    async fn read_index_at_leader(&self, member: &Member, deadline: Instant) -> Attempt {
        let call = async {
            let mut client = self.links.membership(member).await.ok()?;
            let response = client.read_index(v1::ReadIndexRequest {}).await;
            response.inspect_err(|_| self.links.failed(member)).ok()
        };
        match while_it_leads(&self.raft, member, deadline, call).await.flatten() {
            Some(response) => Attempt::Index(response.into_inner().index),
            None => Attempt::NotNow,
        }
    }
}
