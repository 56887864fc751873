//! Carries out the restores of volumes. A new leader begins another attempt, which makes the state reject the steps of the last one.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use crate::rpc::streams::backups::fetch_backup;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{NodeId, RequestId, VolumeRestore};
use swarm_os::now_ms;
use swarm_planner::backups::{after_failed_attempt, obstacle_to_stop};
use swarm_proto::stream::broken;
use swarm_proto::v1;
use swarm_state::{BackupChange, RestoreStep, State};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

const RECHECK: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(100);
/// The pause after a failed attempt is this times its number, up to the limit.
const RETRY: Duration = Duration::from_secs(3);
const LONGEST_RETRY: Duration = Duration::from_secs(300);
const EXIT_DEADLINE: Duration = Duration::from_secs(30 * 60);
const FINISH_ATTEMPTS: usize = 10;
/// Each runs a restic.
const MAX_PER_NODE: usize = 2;

/// Runs until stopped.
pub async fn run_restores(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(drive_all(&ctx)).await;
}

async fn drive_all(ctx: &ManagerContext) {
    let mut driven = BTreeMap::<RequestId, NodeId>::new();
    let mut drivers = FuturesUnordered::new();
    loop {
        let active: Vec<VolumeRestore> = ctx.replica.read(|state| state.active_restores().cloned().collect());
        for record in active {
            let has_turn = driven.values().filter(|node| **node == record.node).count() < MAX_PER_NODE;
            if has_turn
                && leader_now(&ctx.raft) == Leader::Here
                && driven.insert(record.id, record.node).is_none()
            {
                drivers.push(drive(ctx, record));
            }
        }
        tokio::select! {
            Some(id) = drivers.next() => { driven.remove(&id); }
            () = sleep(RECHECK) => {}
        }
    }
}

/// Makes one attempt, and returns the restore's ID.
async fn drive(ctx: &ManagerContext, before: VolumeRestore) -> RequestId {
    if write(ctx, &before, RestoreStep::BeginAttempt).await.is_err() {
        sleep(RECHECK).await;
        return before.id;
    }
    let record = VolumeRestore { attempt: before.attempt.saturating_add(1), ..before };
    tracing::info!(volumes = ?record.volumes.keys(), attempt = record.attempt, "restoring volumes");
    tokio::select! {
        () = attempt_or_note(ctx, &record) => {}
        () = superseded(ctx, &record) => {}
    }
    record.id
}

/// Returns when the restore has ended, or has begun another attempt.
async fn superseded(ctx: &ManagerContext, record: &VolumeRestore) {
    while ctx.replica.read(|state| {
        state.restore(&record.id).is_some_and(|now| now.is_active() && now.attempt == record.attempt)
    }) {
        sleep(POLL).await;
    }
}

async fn attempt_or_note(ctx: &ManagerContext, record: &VolumeRestore) {
    let Err(failure) = attempt(ctx, record).await else { return };
    tracing::warn!(volumes = ?record.volumes.keys(), reason = failure.message(), "an attempt to restore volumes has failed");
    let is_permanent = matches!(
        failure.code(),
        Code::FailedPrecondition | Code::AlreadyExists | Code::PermissionDenied | Code::InvalidArgument
    );
    let reason = failure.message().to_owned();
    let decide = |state: &State| {
        after_failed_attempt(state, state.restore(&record.id).unwrap_or(record), reason, is_permanent)
    };
    // If this fails, another attempt follows.
    let _ = write(ctx, record, ctx.replica.read(decide)).await;
    sleep(RETRY.saturating_mul(record.attempt).min(LONGEST_RETRY)).await;
}

async fn attempt(ctx: &ManagerContext, record: &VolumeRestore) -> Result<(), Status> {
    let mut node = fetch_backup(ctx, record).await?;
    node.rx.message::<v1::Proceed>().await?.ok_or_else(broken)?;
    tokio::select! {
        stopped = stop_tasks(ctx, record) => stopped?,
        ended = node.rx.data() => return Err(ended.err().unwrap_or_else(broken)),
    }
    node.tx.message(&v1::Proceed {}).await?;
    let v1::KeptVolumes { mut kept } = node.rx.message().await?.ok_or_else(broken)?;
    kept.retain(|copy, name| record.volumes.contains_key(name) && swarm_model::is_plain_volume_name(copy));
    // The fence: this attempt is still the current one while the node holds its locks.
    write(ctx, record, RestoreStep::Install { kept: kept.into_iter().take(record.volumes.len()).collect() })
        .await?;
    node.tx.message(&v1::Proceed {}).await?;
    node.rx.data().await?;
    // Another attempt would download everything again, while the tasks are stopped.
    for _ in 1..FINISH_ATTEMPTS {
        if write(ctx, record, RestoreStep::Finish).await.is_ok() {
            return Ok(());
        }
        sleep(RECHECK).await;
    }
    write(ctx, record, RestoreStep::Finish).await
}

async fn stop_tasks(ctx: &ManagerContext, record: &VolumeRestore) -> Result<(), Status> {
    while ctx.replica.read(|state| obstacle_to_stop(state, state.restore(&record.id)?, now_ms())).is_some() {
        sleep(RECHECK).await;
    }
    write(ctx, record, RestoreStep::StopTasks).await?;
    await_exits(ctx, record).await
}

async fn await_exits(ctx: &ManagerContext, record: &VolumeRestore) -> Result<(), Status> {
    let deadline = Instant::now() + EXIT_DEADLINE;
    let check = |state: &State| {
        record.volumes.keys().try_for_each(|name| state.check_volume_unused(record.node, name))
    };
    while let Err(in_use) = ctx.replica.read(check) {
        if Instant::now() > deadline {
            return Err(refusal(&in_use));
        }
        sleep(POLL).await;
    }
    Ok(())
}

async fn write(ctx: &ManagerContext, record: &VolumeRestore, step: RestoreStep) -> Result<(), Status> {
    let advance = BackupChange::AdvanceRestore { id: record.id, attempt: record.attempt, step };
    ctx.write_own(advance.into()).await.map(drop).map_err(Status::unavailable)
}
