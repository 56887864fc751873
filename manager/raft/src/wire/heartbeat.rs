//! Responds to a leader's heartbeat without waiting for the disk.
//!
//! openraft responds to an append only when everything appended before it is on disk. If a follower's disk took a
//! second, the leader would consider that follower lost, although only entries are late. The response to a heartbeat
//! says only that this manager has accepted the leader's vote. So it can be sent as soon as Raft has processed the
//! heartbeat and the vote is on disk.

use std::sync::Arc;

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendError, StreamAppendResult};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;

use super::server::stopped;
use crate::apply::Raft;
use crate::log::LogHandle;
use crate::types::Types;

/// When this manager last accepted a leader's heartbeat.
#[derive(Clone, Default)]
pub struct LeaderContact(Arc<Mutex<Option<Instant>>>);

impl LeaderContact {
    pub fn last(&self) -> Option<Instant> {
        *self.0.lock()
    }
}

/// Responds to the heartbeats that this manager receives.
#[derive(Clone)]
pub struct HeartbeatHandler {
    pub raft: Raft,
    pub log: LogHandle,
    pub contact: LeaderContact,
}

impl HeartbeatHandler {
    pub async fn answer(
        self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<StreamAppendResult<Types>, Status> {
        // Taken before Raft handles the heartbeat. So the contact never seems more recent than it is for Raft.
        let received = Instant::now();
        let answer = self.pass_to_raft(request).await?;
        if answer.is_ok() {
            *self.contact.0.lock() = Some(received);
        }
        Ok(answer)
    }

    async fn pass_to_raft(
        &self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<StreamAppendResult<Types>, Status> {
        let (vote, prev_log_id) = (request.vote, request.prev_log_id);
        let is_vote_durable = async {
            // Raft handles this after the append, so its response includes the append's effect.
            let accepted = self.raft.with_raft_state(move |state| *state.vote_ref() == vote).await;
            accepted.is_ok_and(|accepted| accepted) && self.log.durable_vote() == Some(vote)
        };
        let appended = self.raft.append_entries(request);
        tokio::pin!(appended);
        let response = tokio::select! {
            biased;
            response = &mut appended => response,
            is_durable = is_vote_durable => {
                if is_durable {
                    // This response confirms no entry, so none need be on disk.
                    return Ok(Ok(None));
                }
                appended.await
            }
        };
        match response.map_err(stopped)? {
            AppendEntriesResponse::Success => Ok(Ok(prev_log_id)),
            AppendEntriesResponse::PartialSuccess(last) => Ok(Ok(last)),
            AppendEntriesResponse::HigherVote(vote) => Ok(Err(StreamAppendError::HigherVote(vote))),
            AppendEntriesResponse::Conflict => match prev_log_id {
                Some(prev_log_id) => Ok(Err(StreamAppendError::Conflict(prev_log_id))),
                None => {
                    Err(Status::internal("a heartbeat without a previous entry was rejected as a conflict"))
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;
    use std::time::Duration;

    use futures::FutureExt;
    use futures::future::BoxFuture;
    use openraft::vote::RaftLeaderId;
    use openraft::{Config, EntryPayload, Membership};
    use tokio::sync::watch;
    use tonic::transport::Channel;

    use super::*;
    use crate::api::{Dial, DiskState, Member};
    use crate::apply::Applier;
    use crate::config::StoreKey;
    use crate::conformance::EmptyStateMachine;
    use crate::log::failing_disk::{FakeDisk, open};
    use crate::member_reports::MemberReports;
    use crate::snapshots::Snapshots;
    use crate::types::{Command, Entry, LogId, Vote};
    use crate::wire::{HeartbeatPause, Network, PeerConnections};

    const SOON: Duration = Duration::from_secs(60);

    struct Nobody;

    impl Dial for Nobody {
        fn channel(&self, _: &Member) -> BoxFuture<'static, Result<Channel, String>> {
            std::future::ready(Err("nobody is there".to_owned())).boxed()
        }
    }

    /// A follower with ID 2. The test plays the leader.
    async fn follower(disk: &Arc<FakeDisk>, dir: &std::path::Path) -> (Raft, LogHandle) {
        let log = open(disk);
        let watched = log.handle();
        let snapshots = Snapshots::open(
            dir.join("snapshots"),
            &StoreKey::new([1; 32]),
            crate::config::SnapshotSettings::default().fixed(),
        )
        .unwrap();
        let applier = Applier::new(
            Box::new(EmptyStateMachine),
            Arc::new(snapshots),
            watch::channel(0).0,
            watch::channel(DiskState::default()).1,
        );
        let network = Network {
            own_id: 2,
            answer_timeout: SOON,
            connections: PeerConnections::new(Arc::new(Nobody)),
            reports: MemberReports::default(),
            heartbeat_pause: HeartbeatPause::default(),
        };
        let config = Arc::new(Config { enable_elect: false, ..Config::default() }.validate().unwrap());
        (Raft::new(2, config, network, log, applier).await.unwrap(), watched)
    }

    fn id(index: u64) -> LogId {
        LogId::new(openraft::alias::LeaderIdOf::<Types>::new(1, 1).to_committed(), index)
    }

    fn append(
        vote: Vote,
        before: Option<u64>,
        payload: Option<EntryPayload<Command, u64, Member>>,
    ) -> AppendEntriesRequest<Types> {
        let index = before.map_or(0, |before| before + 1);
        let entries = payload.map(|payload| Entry { log_id: id(index), payload }).into_iter().collect();
        AppendEntriesRequest { vote, prev_log_id: before.map(id), entries, leader_commit: None }
    }

    #[tokio::test]
    async fn slow_disk_delays_entries_and_votes_but_no_heartbeat() {
        let (disk, dir) = (Arc::new(FakeDisk::default()), tempfile::tempdir().unwrap());
        let (raft, log) = follower(&disk, dir.path()).await;
        let members = [1, 2, 3].map(|id| (id, Member::default()));
        let members = Membership::new(vec![BTreeSet::from([1, 2, 3])], BTreeMap::from(members)).unwrap();
        let leader = Vote::new_committed(1, 1);
        let first = append(leader, None, Some(EntryPayload::Membership(members)));
        raft.append_entries(first).await.unwrap();

        disk.stall(true);
        let second = append(leader, Some(0), Some(EntryPayload::Normal(Command(vec![7; 10].into()))));
        let appending = tokio::spawn({
            let raft = raft.clone();
            async move { raft.append_entries(second).await }
        });
        let begun = std::time::Instant::now();
        while log.last() != Some(id(1)) {
            assert!(begun.elapsed() < SOON, "the entry never reached the log");
            tokio::task::yield_now().await;
        }
        let contact = LeaderContact::default();
        let handler = HeartbeatHandler { raft: raft.clone(), log: log.clone(), contact: contact.clone() };
        let beat = |vote, before| handler.clone().answer(append(vote, Some(before), None));
        let alive = tokio::time::timeout(SOON, beat(leader, 0)).await.unwrap().unwrap();
        assert_eq!(alive, Ok(None));
        let heard = contact.last();
        assert!(heard.is_some());
        assert!(!appending.is_finished(), "an entry was acknowledged before it was on disk");
        // The accepted vote must be on disk. Otherwise this manager could vote for another leader of the same term
        // after a crash.
        let other = Vote::new_committed(2, 3);
        let mut waiting = Box::pin(beat(other, 0));
        assert!(tokio::time::timeout(Duration::from_millis(100), &mut waiting).await.is_err());
        disk.stall(false);
        assert_eq!(tokio::time::timeout(SOON, waiting).await.unwrap().unwrap(), Ok(Some(id(0))));
        let heard_from_other = contact.last();
        assert!(heard_from_other > heard);
        let late = beat(leader, 0).await.unwrap();
        assert!(matches!(late, Err(StreamAppendError::HigherVote(vote)) if vote == other), "{late:?}");
        assert_eq!(contact.last(), heard_from_other, "a former leader counts as the leader");
        let far = beat(other, 9).await.unwrap();
        assert_eq!(far, Err(StreamAppendError::Conflict(id(9))));
        raft.shutdown().await.unwrap();
    }
}
