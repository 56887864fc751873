//! [`RaftNode`], the handle to start, use and stop Raft.

mod disk_watch;
mod duty;
mod files;
mod members;
mod openraft_errors;
mod read_batcher;
mod report;
mod role_changes;
mod round_trips;
mod snapshot_schedule;
mod start;
mod status;
mod timers;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_proto::v1::raft_server::RaftServer;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::{RaftMetrics, ReadPolicy};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use crate::api::{
    Committed, Dial, DiskState, Member, ReplicatedStateMachine, Role, RoundTrip, SenderCheck, Status,
};
use crate::apply::Raft;
use crate::config::{RaftConfig, StoreKey};
use crate::disk_reserve::DiskReserve;
use crate::disk_space::{largest_file, required_bytes, with_margin};
use crate::error::{MemberError, ProposeError, ReadError, StartError, WaitError};
use crate::file_check::FileCheck;
use crate::leader_lease;
use crate::log::{LogHandle, RunEvidence};
use crate::member_reports::MemberReports;
use crate::node::read_batcher::ReadBatcher;
use crate::node::round_trips::RoundTrips;
use crate::snapshots::Snapshots;
use crate::timing::Timing;
use crate::types::{Command, Types};
use crate::wire::{RaftService, RaftServiceParts};

/// Largest command, in bytes. The largest one creates a config. An entry with such a command must fit into one
/// replication message.
pub const MAX_COMMAND_BYTES: usize = 1024 * 1024;
/// How long a leader that stops, or whose disk is full, waits for another one to take over.
const HAND_OVER: Duration = Duration::from_secs(2);
/// How long a shutdown waits for Raft to stop, and then for the log's files to be closed.
const CLOSE_DEADLINE: Duration = Duration::from_secs(5);
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A running Raft node. Clones are handles to the same node.
#[derive(Clone)]
pub struct RaftNode {
    inner: Arc<Inner>,
}

struct Inner {
    id: u64,
    round_trips: RoundTrips,
    raft: Raft,
    applied: watch::Receiver<u64>,
    status: watch::Receiver<Status>,
    log: LogHandle,
    snapshots: Arc<Snapshots>,
    /// Index of the last entry on disk at the start. `None` if there was none.
    last_index_at_start: Option<u64>,
    /// Whether the entries found at the start have been applied again.
    caught_up: AtomicBool,
    disk: watch::Receiver<DiskState>,
    reserve: DiskReserve,
    /// See [`RaftConfig`].
    reserve_bytes: u64,
    snapshots_dir: PathBuf,
    files: FileCheck,
    /// See [`RaftConfig`].
    outdated_file: PathBuf,
    /// The acknowledgments that this member has received from others.
    reports: MemberReports,
    run_evidence: RunEvidence,
    reads: ReadBatcher<Result<u64, ReadError>>,
    /// Held during a membership change, so that changes do not mix.
    changing: Mutex<()>,
    /// Held during a shutdown, so that a second call waits for the first.
    closing: Mutex<()>,
}

impl RaftNode {
    /// Opens the store (created if missing), replays the entries that are known to be committed, and starts Raft. An
    /// empty node waits until a leader adds it or until [`RaftNode::bootstrap`].
    pub async fn start<M: ReplicatedStateMachine>(
        config: RaftConfig,
        machine: M,
        dial: Arc<dyn Dial>,
    ) -> Result<Self, StartError> {
        start::start(config, Box::new(machine), dial).await
    }

    /// Makes an empty node the only voter of a new group and waits until it leads.
    pub async fn bootstrap(&self, me: Member) -> Result<(), MemberError> {
        members::bootstrap(&self.inner, me).await
    }

    /// Seals everything with `key` from now on, and returns when all files are sealed with it. Writes continue in the
    /// meantime. Until this returns, the ring of `key` must contain the earlier keys, also after a restart. If the log
    /// reports an error, this manager has stopped.
    pub async fn change_key(&self, key: &StoreKey) -> io::Result<()> {
        let (snapshots, key_for_snapshots) = (self.inner.snapshots.clone(), key.clone());
        tokio::task::spawn_blocking(move || snapshots.change_key(&key_for_snapshots))
            .await
            .map_err(io::Error::other)??;
        self.inner.log.change_key(key.clone()).await
    }

    /// The space that other writers should leave on a manager's disk, so that it keeps accepting changes.
    pub async fn disk_reserve_bytes(&self) -> u64 {
        let dir = self.inner.snapshots_dir.clone();
        let snapshot = tokio::task::spawn_blocking(move || largest_file(&dir)).await.unwrap_or(0);
        with_margin(required_bytes(self.inner.reserve_bytes, snapshot))
    }

    /// Commits one command and returns its reply. Does not retry.
    pub async fn propose(&self, command: Vec<u8>) -> Result<Committed, ProposeError> {
        let has_space = self.disk() != DiskState::Full;
        self.commit(command, has_space).await
    }

    /// Like [`RaftNode::propose`], but may use the space that is left on a full disk.
    pub async fn propose_essential(&self, command: Vec<u8>) -> Result<Committed, ProposeError> {
        let has_space = self.disk() != DiskState::Full || self.inner.reserve.try_take(&[command.len()]);
        self.commit(command, has_space).await
    }

    async fn commit(&self, command: Vec<u8>, has_space: bool) -> Result<Committed, ProposeError> {
        if command.len() > MAX_COMMAND_BYTES {
            return Err(ProposeError::TooLarge { bytes: command.len(), limit: MAX_COMMAND_BYTES });
        }
        if !has_space {
            if self.inner.is_leader() {
                return Err(ProposeError::DiskFull);
            }
            let (_, leader) = self.leader();
            return Err(ProposeError::NotLeader(leader));
        }
        // openraft would take the entry until its longer lease ends, and the caller would not learn the outcome.
        if status::has_lost_majority(&self.inner.raft.metrics().borrow_watched(), &self.timing()) {
            return Err(ProposeError::NotLeader(None));
        }
        let limit = self.inner.request_timeout() + self.timing().transfer_time(command.len());
        match timeout(limit, self.inner.raft.client_write(Command(command.into()))).await {
            Ok(Ok(response)) => Ok(Committed { index: response.log_id.index, reply: response.data.value }),
            Ok(Err(error)) => Err(openraft_errors::propose_error(error)),
            Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// The index that a linearizable read must wait for (with [`RaftNode::wait_applied`]). Leader only: a majority has
    /// to confirm that this manager still leads.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        self.inner.reads.ask(|| self.ask_for_read_index()).await
    }

    async fn ask_for_read_index(&self) -> Result<u64, ReadError> {
        let option =
            LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(self.timing().election_max());
        let confirmation = self.inner.raft.get_read_linearizer(option);
        match timeout(self.inner.request_timeout(), confirmation).await {
            Ok(Ok(linearizer)) => Ok(linearizer.read_log_id().index()),
            Ok(Err(error)) => Err(openraft_errors::read_error(error)),
            Err(_) => Err(ReadError::NoQuorum),
        }
    }

    /// Waits until this manager has applied `index`.
    pub async fn wait_applied(&self, index: u64, deadline: Duration) -> Result<(), WaitError> {
        let mut applied = self.inner.applied.clone();
        match timeout(deadline, applied.wait_for(|applied| *applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(WaitError::Stopped(self.inner.stop_reason())),
            Err(_) => Err(WaitError::Deadline { wanted: index, applied: *self.inner.applied.borrow() }),
        }
    }

    /// Waits, after a start, until this manager has applied everything that it may have applied before it stopped.
    /// Until then its state may be older than what clients have already seen. Returns at once if the disk was empty.
    pub async fn wait_recovered(&self, deadline: Duration) -> Result<(), WaitError> {
        let Some(at_start) = self.inner.last_index_at_start else { return Ok(()) };
        if self.inner.caught_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        // The target is the end of the log as it was at the start, because the current end moves under load. It is lower
        // if a new leader has since removed uncommitted entries.
        let target_index = move |metrics: &RaftMetrics<Types>| {
            metrics.last_log_index.map_or(at_start, |last| last.min(at_start))
        };
        let is_target_committed = move |metrics: &RaftMetrics<Types>| {
            metrics
                .cluster_committed
                .as_ref()
                .is_some_and(|committed| committed.index >= target_index(metrics))
        };
        let recover = async {
            let waiter = self.inner.raft.wait(None);
            let metrics =
                waiter.metrics(is_target_committed, "the log found at startup is committed").await.ok()?;
            let target = target_index(&metrics);
            self.inner.applied.clone().wait_for(|applied| *applied >= target).await.ok().map(drop)
        };
        match timeout(deadline, recover).await {
            Ok(Some(())) => {
                self.inner.caught_up.store(true, Ordering::Relaxed);
                Ok(())
            }
            Ok(None) => Err(WaitError::Stopped(self.inner.stop_reason())),
            Err(_) => Err(WaitError::Recovery { applied: *self.inner.applied.borrow() }),
        }
    }

    /// Leader only. Starts to replicate to `member` under a fresh Raft ID. Waits until the member has all entries that
    /// the log held at the time of the call. Does nothing if the ID is already a member.
    pub async fn add_learner(&self, id: u64, member: Member) -> Result<(), MemberError> {
        members::add_learner(&self.inner, id, member).await
    }

    /// Leader only. Changes a member's address in the replicated membership. The member's node ID cannot change. Does
    /// nothing if the address is already recorded.
    pub async fn update_member(&self, id: u64, member: Member) -> Result<(), MemberError> {
        members::update(&self.inner, id, member).await
    }

    /// Leader only. Makes a learner a voter once it has caught up. Does nothing for a voter.
    pub async fn promote(&self, id: u64) -> Result<(), MemberError> {
        members::promote(&self.inner, id).await
    }

    /// Leader only. Removes a voter or learner from the group. Does nothing for an unknown ID. A leader that removes
    /// itself gives up leadership shortly afterwards, so better transfer leadership first.
    pub async fn remove(&self, id: u64) -> Result<(), MemberError> {
        members::remove(&self.inner, id).await
    }

    /// Leader only. Transfers leadership to a voter and waits until that voter leads.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), MemberError> {
        members::transfer_leader(&self.inner, to, self.inner.request_timeout()).await
    }

    /// Whether this manager belongs to no group yet: its disk was empty at the start, and no leader has written to it
    /// since.
    pub fn is_blank(&self) -> bool {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.inner.last_index_at_start.is_none() && metrics.membership_config.voter_ids().next().is_none()
    }

    /// The current status.
    pub fn status(&self) -> Status {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        status::status(&metrics, self.inner.progress(), &self.timing())
    }

    /// This manager's own Raft ID.
    pub fn id(&self) -> u64 {
        self.inner.id
    }

    /// This manager's role and the leader. Cheaper than a full status, because every API call needs them.
    pub fn leader(&self) -> (Role, Option<(u64, Member)>) {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        (status::role(&metrics), status::leader(&metrics))
    }

    /// Whether this manager follows a leader whose next heartbeat is not overdue.
    pub fn hears_leader(&self) -> bool {
        leader_lease::hears_leader(&self.inner.raft.metrics().borrow_watched(), &self.timing())
    }

    /// The state of the disk under the log. Unless it is writable, this manager may reject any change.
    pub fn disk(&self) -> DiskState {
        *self.inner.disk.borrow()
    }

    /// Changes when the role, the leader, the members or the last applied entry change. Its `heard` and the end of the
    /// log may be outdated; [`RaftNode::status`] has the current ones. Closed when Raft has stopped.
    pub fn watch_status(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    /// The timeouts in use: those of the configuration, lengthened for the round trip to the farthest member.
    pub fn timing(&self) -> Timing {
        self.inner.timing()
    }

    /// Changes with [`RaftNode::timing`].
    pub fn watch_timing(&self) -> watch::Receiver<Timing> {
        self.inner.round_trips.watch_timing()
    }

    /// The round trips to the other members, by Raft ID. Members that have never responded are missing.
    pub fn round_trips(&self) -> BTreeMap<u64, RoundTrip> {
        self.inner.round_trips.measured()
    }

    /// The gRPC service that other managers call. `check` decides whether a connection may speak for a Raft ID.
    pub fn service(&self, check: SenderCheck) -> RaftServer<RaftService> {
        let parts = RaftServiceParts {
            own_id: self.inner.id,
            raft: self.inner.raft.clone(),
            log: self.inner.log.clone(),
            timing: self.watch_timing(),
            disk: self.inner.disk.clone(),
            reserve: self.inner.reserve.clone(),
            files: self.inner.files.clone(),
            reports: self.inner.reports.clone(),
        };
        let service = RaftService::new(parts, check);
        RaftServer::new(service)
            .max_decoding_message_size(swarm_proto::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(swarm_proto::MAX_MESSAGE_BYTES)
    }

    /// Transfers leadership if this node leads and another voter is reachable, stops Raft and closes the store. Can be
    /// called again.
    pub async fn shutdown(&self) {
        let _guard = self.inner.closing.lock().await;
        if let Some(to) = self.inner.choose_successor()
            && let Err(error) = members::hand_over(&self.inner, to, self.inner.hand_over_timeout()).await
        {
            tracing::warn!(%error, "could not transfer leadership before stopping");
        }
        if timeout(CLOSE_DEADLINE, self.inner.raft.shutdown()).await.is_err() {
            tracing::warn!("Raft did not stop within {CLOSE_DEADLINE:?}");
        }
        let closed = async {
            while !self.inner.log.is_closed() {
                tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
            }
        };
        if timeout(CLOSE_DEADLINE, closed).await.is_err() {
            tracing::warn!("the Raft log was not closed within {CLOSE_DEADLINE:?}");
        }
    }
}

impl Inner {
    fn progress(&self) -> status::Progress {
        status::Progress { applied: *self.applied.borrow(), last: self.log.last() }
    }

    fn timing(&self) -> Timing {
        self.round_trips.timing()
    }

    fn request_timeout(&self) -> Duration {
        let timing = self.timing();
        timing.plus_round_trips(Duration::from_millis(timing.request_ms), 4)
    }

    fn hand_over_timeout(&self) -> Duration {
        self.timing().plus_round_trips(HAND_OVER, 3)
    }

    fn choose_successor(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        status::choose_successor(&metrics, &self.timing())
    }

    fn stop_reason(&self) -> String {
        let metrics = self.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        state.err().map_or_else(|| "it was shut down".to_owned(), |fatal| fatal.to_string())
    }

    fn is_leader(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        status::role(&metrics) == Role::Leader
    }
}
