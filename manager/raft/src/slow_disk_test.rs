//! Checks that a follower responds to heartbeats while its disk stalls. Otherwise the leader would consider it lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::vote::RaftLeaderId;
use openraft::{Config, EntryPayload, Membership};
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::api::{Dial, DiskState, Member};
use crate::apply::Applier;
use crate::apply::Raft;
use crate::config::StoreKey;
use crate::conformance::EmptyStateMachine;
use crate::log::LogHandle;
use crate::log::failing_disk::{FakeDisk, open};
use crate::member_reports::MemberReports;
use crate::snapshots::Snapshots;
use crate::timing::Timing;
use crate::types::Types;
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
        running: watch::channel(()).1,
        timing: watch::channel(Timing::DEFAULT).1,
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
    payload: Option<EntryPayload<Command, Membership<u64, Member>>>,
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
    raft.append_entries(first).await.unwrap().unwrap();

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
    let beat = |vote, before| raft.append_entries(append(vote, Some(before), None));
    let alive = tokio::time::timeout(SOON, beat(leader, 0)).await.unwrap().unwrap();
    assert_eq!(alive, Ok(Some(id(0))));
    assert!(!appending.is_finished(), "an entry was acknowledged before it was on disk");
    // The accepted vote must be on disk. Otherwise this manager could vote for another leader of the same term
    // after a crash.
    let other = Vote::new_committed(2, 3);
    let mut waiting = Box::pin(beat(other, 0));
    assert!(tokio::time::timeout(Duration::from_millis(100), &mut waiting).await.is_err());
    disk.stall(false);
    assert_eq!(tokio::time::timeout(SOON, waiting).await.unwrap().unwrap(), Ok(Some(id(0))));
    let late = beat(leader, 0).await.unwrap();
    assert!(matches!(late, Err(AppendError::HigherVote(vote)) if vote == other), "{late:?}");
    let far = beat(other, 9).await.unwrap();
    assert!(matches!(far, Err(AppendError::Conflict { log_id, .. }) if log_id == id(9)), "{far:?}");
    raft.shutdown().await.unwrap();
}
