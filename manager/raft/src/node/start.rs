//! Starts a Raft node: store, snapshots, openraft, and the tasks around them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures::future::BoxFuture;
use openraft::errors::Fatal;
use openraft::storage::RaftLogStorage;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::{Mutex, watch};

use super::read_batcher::ReadBatcher;
use super::report::Reporter;
use super::round_trips::{RoundTrips, remember};
use super::timers::Timers;
use super::{Inner, RaftNode, disk_watch, members, role_changes, snapshot_schedule};
use crate::api::{Dial, DiskState, ReplicatedStateMachine};
use crate::apply::{Applier, Raft};
use crate::config::RaftConfig;
use crate::disk_reserve::DiskReserve;
use crate::error::StartError;
use crate::file_check::{FileCheck, FileStatus};
use crate::log::{DiskEngine, LogStore, RunEvidence, run_blocking};
use crate::member_reports::MemberReports;
use crate::round_trip_file;
use crate::snapshots::Snapshots;
use crate::types::Types;
use crate::wire::{HeartbeatPause, Network, PeerConnections};

/// Maximum number of entries in one message to another manager. The log also limits their bytes.
const ENTRIES_PER_MESSAGE: u64 = 512;

/// Returns a box, because an `async fn` would be compiled again wherever it is awaited, here with all of openraft.
pub fn start(
    config: RaftConfig,
    machine: Box<dyn ReplicatedStateMachine>,
    dial: Arc<dyn Dial>,
) -> BoxFuture<'static, Result<RaftNode, StartError>> {
    Box::pin(async move {
        let round_trips =
            RoundTrips::new(config.timing, round_trip_file::read(&config.dir).unwrap_or_default());
        let raft_config = raft_config(&config)?;
        let Store { mut log, snapshots, run_evidence } = open_store(config.clone()).await?;
        let log_handle = log.handle();
        let log_state = log.get_log_state().await.map_err(|error| StartError::Raft(error.to_string()))?;
        let (progress, applied) = watch::channel(0);
        let (disk_sender, disk) = watch::channel(DiskState::default());
        let snapshots = Arc::new(snapshots);
        let applier = Applier::new(machine, snapshots.clone(), progress, disk.clone());
        let connections = PeerConnections::new(dial);
        let reports = MemberReports::default();
        let heartbeat_pause = HeartbeatPause::default();
        let (role_sender, roles) = watch::channel(());
        let network = Network {
            running: roles.clone(),
            own_id: config.id,
            timing: round_trips.watch_timing(),
            connections: connections.clone(),
            reports: reports.clone(),
            heartbeat_pause: heartbeat_pause.clone(),
        };
        let raft = Raft::new(config.id, Arc::new(raft_config), network, log, applier)
            .await
            .map_err(|fatal| StartError::Raft(fatal.to_string()))?;
        let voter_count = elect_if_only_voter(&raft, config.id).await?;
        let has_entries = log_state.last_log_id.is_some();
        let needs_check = config.awaits_file_check && has_entries;
        let files = FileCheck::new(initial_file_status(&run_evidence, voter_count, needs_check));
        role_changes::run(&raft, role_sender);
        let timers = Timers {
            raft: raft.clone(),
            timing: round_trips.watch_timing(),
            files: files.clone(),
            log: log_handle.clone(),
            connections: connections.clone(),
            heartbeat_pause,
        };
        tokio::spawn(timers.run(roles.clone()));
        snapshot_schedule::run(&raft, config.snapshot_settings.clone());
        tokio::spawn(round_trips.clone().measure(raft.clone(), roles.clone(), connections.clone()));
        tokio::spawn(remember(round_trips.watch_timing(), config.dir.clone()));
        let reporter = Reporter {
            metrics: raft.metrics(),
            applied: applied.clone(),
            timing: round_trips.watch_timing(),
            log: log_handle.clone(),
            connections,
        };
        let status = reporter.run(roles.clone());
        let inner = Arc::new(Inner {
            id: config.id,
            round_trips,
            raft,
            applied,
            status,
            log: log_handle,
            snapshots,
            last_index_at_start: log_state.last_log_id.map(|id| id.index),
            caught_up: AtomicBool::new(false),
            disk,
            reserve: DiskReserve::default(),
            reserve_bytes: config.reserve_bytes,
            snapshots_dir: config.snapshots_dir(),
            files,
            outdated_file: config.outdated_file(),
            reports,
            run_evidence,
            reads: ReadBatcher::default(),
            changing: Mutex::new(()),
            closing: Mutex::new(()),
        });
        tokio::spawn(members::finish_changes(Arc::downgrade(&inner), roles));
        disk_watch::run(&inner, disk_sender, config);
        let node = RaftNode { inner };
        node.keep_outdated_status().await;
        Ok(node)
    })
}

fn initial_file_status(evidence: &RunEvidence, voter_count: usize, needs_check: bool) -> FileStatus {
    // There is no other voter that could have a later state.
    if voter_count == 1 {
        return FileStatus::Current;
    }
    // Only with three or more voters can the others replace this one. In a group of two it gets the entries again.
    if let RunEvidence::Incomplete(what) = evidence
        && voter_count > 2
    {
        return FileStatus::Outdated(what.clone());
    }
    if needs_check { FileStatus::Unchecked } else { FileStatus::Current }
}

fn raft_config(config: &RaftConfig) -> Result<Config, StartError> {
    let lease_ms = u64::try_from(config.timing.leader_patience().as_millis()).unwrap_or(u64::MAX);
    let raft = Config {
        cluster_name: "swarm".to_owned(),
        // `timers` sends heartbeats and starts elections instead.
        enable_tick: false,
        enable_elect: false,
        // These three remain as the leader's lease, the time for a transfer of leadership, and the delay after which
        // openraft logs a late heartbeat.
        election_timeout_max: lease_ms,
        election_timeout_min: lease_ms / 2,
        heartbeat_interval: lease_ms / 4,
        install_snapshot_timeout: 60_000,
        max_payload_entries: ENTRIES_PER_MESSAGE,
        // `snapshot_schedule` asks for snapshots and purges instead.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        api_channel_size: Some(4096),
        notification_channel_size: Some(4096),
        enable_pre_vote: Some(true),
        // `timers` pauses the heartbeats of a leader without a majority, after a time that fits the round trips.
        quorum_loss_probe_interval: None,
        // A restarted leader must confirm its leadership: it may have applied more than its snapshot and its stored
        // commit index say.
        enable_leader_restore: Some(false),
        // Without this, openraft would never send entries again to a member whose disk was restored from a snapshot. In
        // a group of two, such a member catches up in this way; otherwise `file_check` keeps such a member from
        // responding.
        allow_log_reversion: Some(true),
        backoff: Some("20ms 40ms 80ms ...500ms".to_owned()),
        ..Config::default()
    };
    raft.validate()
        .map_err(|error| StartError::Config(format!("Raft's timeouts contradict each other: {error}")))
}

struct Store {
    log: LogStore,
    snapshots: Snapshots,
    run_evidence: RunEvidence,
}

async fn open_store(config: RaftConfig) -> Result<Store, StartError> {
    let dir = config.dir.display().to_string();
    run_blocking(move || open_blocking(&config)).await.map_err(|reason| StartError::Store { dir, reason })
}

fn open_blocking(config: &RaftConfig) -> Result<Store, String> {
    create_private_dir(&config.dir).map_err(|error| error.to_string())?;
    let engine = DiskEngine::on_sled(&config.log_dir()).map_err(|error| error.to_string())?;
    let log = LogStore::open(Box::new(engine), &config.acknowledged_file(), &config.key, config.id)
        .map_err(|error| error.to_string())?;
    let snapshots = Snapshots::open(config.snapshots_dir(), &config.key, config.snapshot_settings.clone());
    let snapshots = snapshots.map_err(|error| error.to_string())?;
    Ok(Store { run_evidence: run_evidence(config, &log), log, snapshots })
}

/// A run directory that cannot be used proves nothing.
fn run_evidence(config: &RaftConfig, log: &LogStore) -> RunEvidence {
    let evidence = match &config.run_dir {
        Some(dir) => log.compare_with_run_copy(dir, config.id).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot use the run directory; a state directory restored from a snapshot may go undetected");
            RunEvidence::None
        }),
        None => RunEvidence::None,
    };
    // An earlier start may have recorded that the files are outdated.
    fs::read_to_string(config.outdated_file()).map_or(evidence, RunEvidence::Incomplete)
}

/// Creates the directory if it is missing, and syncs its parent so that it survives a power cut.
fn create_private_dir(dir: &Path) -> std::io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    dir.parent().map_or(Ok(()), |parent| fs::File::open(parent)?.sync_all())
}

/// In a group of one nobody else can lead, so this manager starts an election without a timeout and without a pre-vote.
/// Returns the number of voters.
async fn elect_if_only_voter(raft: &Raft, id: u64) -> Result<usize, StartError> {
    let stopped = |fatal: Fatal<Types>| StartError::Raft(fatal.to_string());
    // Ask Raft itself: its metrics may still be empty.
    let voters: BTreeSet<u64> = raft
        .with_raft_state(|state| state.membership_state.effective().voter_ids().collect())
        .await
        .map_err(stopped)?;
    if voters == BTreeSet::from([id]) {
        raft.trigger().elect(false).await.map_err(stopped)?;
    }
    Ok(voters.len())
}
