//! Carries out volume moves. `swarm_planner` decides each step from the move's record, so a new leader continues where the last one
//! stopped. The data passes through the leader, because workers accept no streams.
//!
//! A copy loads disks and links, which can cause elections. So a manager finishes its attempt even if it is no longer the leader, and a
//! new leader begins another only when the progress reports stop.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use crate::rpc::streams::NodeVolume;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use swarm_model::{RequestId, VolumeMove};
use swarm_os::now_ms;
use swarm_planner::{MAX_COPY_ATTEMPTS, MoveAction, next_move_action};
use swarm_state::{AdvanceMove, Command, MoveStep};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

const RECHECK: Duration = Duration::from_secs(1);
/// The pause after a failed attempt is this times its number.
const RETRY: Duration = Duration::from_secs(2);
const PROGRESS_EVERY: Duration = Duration::from_secs(3);
/// An attempt without a progress report for this long is abandoned.
const ABANDONED_AFTER: Duration = Duration::from_secs(12);

/// Runs until stopped.
pub async fn run_volume_moves(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        let mut changes = ctx.replica.service_changes().watch();
        let (mut drivers, mut driven) = (FuturesUnordered::new(), BTreeSet::<RequestId>::new());
        loop {
            let active: Vec<RequestId> =
                ctx.replica.read(|state| state.unfinished_moves().map(|record| record.id).collect());
            for id in &active {
                if leader_now(&ctx.raft) == Leader::Here && driven.insert(*id) {
                    drivers.push(drive(&ctx, *id));
                }
            }
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = sleep(RECHECK), if !active.is_empty() => {}
                Some(id) = drivers.next() => { driven.remove(&id); }
                else => return,
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Returns `id` when the move has ended, or this manager's part in it.
async fn drive(ctx: &ManagerContext, id: RequestId) -> RequestId {
    if let Some(reason) = advance_until_end(ctx, id).await {
        tracing::warn!(%id, reason, "aborting a volume move");
        if ctx.write_own(Command::AbortMove { id, reason }).await.is_err() {
            sleep(RECHECK).await;
        }
    }
    id
}

/// Returns the reason if the move has to be aborted.
async fn advance_until_end(ctx: &ManagerContext, id: RequestId) -> Option<String> {
    let mut changes = ctx.replica.service_changes().watch();
    let (mut last_action, mut since) = (None, Instant::now());
    let (mut last_revision, mut reported) = (0, Instant::now());
    let (mut own_attempt, mut copying) = (0, Fuse::<BoxFuture<'_, Option<String>>>::terminated());
    loop {
        let (record, action) = ctx.replica.read(|state| {
            let record = state.volume_move(&id)?;
            Some((record.clone(), next_move_action(state, record, now_ms())?))
        })?;
        if last_action.as_ref() != Some(&action) {
            (last_action, since) = (Some(action.clone()), Instant::now());
        }
        if last_revision != record.revision {
            (last_revision, reported) = (record.revision, Instant::now());
        }
        let is_taken_over = record.attempt > own_attempt;
        if is_taken_over {
            copying = Fuse::terminated();
        }
        let is_idle = copying.is_terminated() && (!is_taken_over || reported.elapsed() > ABANDONED_AFTER);
        let leads = leader_now(&ctx.raft) == Leader::Here;
        match action {
            _ if !leads && copying.is_terminated() => return None,
            _ if !leads => {}
            MoveAction::Abort(reason) => return Some(reason),
            MoveAction::Wait { reason, limit_ms } if since.elapsed() > Duration::from_millis(limit_ms) => {
                return Some(reason);
            }
            // If this fails, the next round repeats it.
            MoveAction::StopTasks => drop(write(ctx, &record, MoveStep::StopTasks).await),
            MoveAction::Watch { limit_ms } if since.elapsed() <= Duration::from_millis(limit_ms) => {}
            MoveAction::Watch { .. } | MoveAction::Keep => drop(write(ctx, &record, MoveStep::Keep).await),
            MoveAction::Return(reason) => {
                tracing::warn!(%id, reason, "moving volumes back");
                own_attempt = record.attempt;
                drop(write(ctx, &record, MoveStep::Return { reason }).await);
            }
            MoveAction::Copy if is_idle => {
                own_attempt = record.attempt + 1;
                copying = attempt(ctx, record).boxed().fuse();
            }
            MoveAction::Copy | MoveAction::Wait { .. } => {}
        }
        tokio::select! {
            failure = &mut copying => if failure.is_some() { return failure },
            _ = timeout(RECHECK, changes.changed()) => {}
        }
    }
}

/// Returns the reason if no further attempt should follow.
async fn attempt(ctx: &ManagerContext, record: VolumeMove) -> Option<String> {
    if record.attempt >= MAX_COPY_ATTEMPTS {
        // A leader that sees the last attempt fail gives its cause instead.
        return Some(format!(
            "the copy was interrupted {MAX_COPY_ATTEMPTS} times, last by the loss of a manager; check the managers with `swarmctl doctor`"
        ));
    }
    let (id, number) = (record.id, record.attempt + 1);
    let failure = copy_and_switch(ctx, record).await.err()?;
    let is_permanent = matches!(
        failure.code(),
        Code::FailedPrecondition
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::DataLoss
    );
    if is_permanent || number == MAX_COPY_ATTEMPTS {
        return Some(failure.message().to_owned());
    }
    tracing::warn!(%id, attempt = number, reason = failure.message(), "the copy of a volume was interrupted");
    sleep(RETRY * number).await;
    None
}

async fn copy_and_switch(ctx: &ManagerContext, before: VolumeMove) -> Result<(), Status> {
    write(ctx, &before, MoveStep::BeginCopy).await?;
    let (record, copied) = (VolumeMove { attempt: before.attempt + 1, ..before }, AtomicU64::new(0));
    tracing::info!(id = %record.id, volumes = ?record.volumes, attempt = record.attempt, "copying volumes to another node");
    tokio::select! {
        result = copy_all(ctx, &record, &copied) => result?,
        failure = record_progress(ctx, &record, &copied) => return Err(failure),
    }
    write(ctx, &record, MoveStep::Switch).await
}

async fn copy_all(ctx: &ManagerContext, record: &VolumeMove, copied: &AtomicU64) -> Result<(), Status> {
    let count = |bytes: usize| {
        copied.fetch_add(bytes as u64, Ordering::Relaxed);
    };
    for name in &record.volumes {
        let replace = ctx.replica.read(|state| state.is_outdated_copy(record.to, name));
        let source = NodeVolume { ctx, node: record.from, name };
        if replace {
            source.check_replaces(record.to).await?;
        }
        let staged = source.copy_to(record.to, replace, count).await?;
        // The fence: this attempt is still the current one while the target holds its lock, so no later one has installed anything.
        write(ctx, record, MoveStep::NoteVerified { name: name.clone() }).await?;
        staged.install().await?;
    }
    // The earlier copies may have been unused for hours, which is what `docker volume prune` looks for.
    for name in record.volumes.iter().rev().skip(1) {
        NodeVolume { ctx, node: record.to, name }.check_exists().await?;
    }
    Ok(())
}

/// Returns once the reports have failed for so long that a leader may need the target's lock for another attempt.
async fn record_progress(ctx: &ManagerContext, record: &VolumeMove, copied: &AtomicU64) -> Status {
    let mut reported = Instant::now();
    loop {
        sleep(PROGRESS_EVERY).await;
        match write(ctx, record, MoveStep::NoteProgress { copied_bytes: copied.load(Ordering::Relaxed) })
            .await
        {
            Ok(()) => reported = Instant::now(),
            Err(failure) if reported.elapsed() > ABANDONED_AFTER => return failure,
            Err(_) => {}
        }
    }
}

/// A rejected step is no reason to abort: another leader may have taken over.
async fn write(ctx: &ManagerContext, record: &VolumeMove, step: MoveStep) -> Result<(), Status> {
    let advance = AdvanceMove { id: record.id, attempt: record.attempt, step };
    ctx.write_own(Command::AdvanceMove(advance)).await.map(drop).map_err(Status::unavailable)
}
