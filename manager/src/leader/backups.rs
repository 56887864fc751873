//! Starts the backups that are due, and calls the monitor's URL while all are current.
//!
//! A backup loads disks and links, which can cause elections. So a manager finishes those that it has begun, even as a follower.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use crate::rpc::streams::backups::{
    back_up_cluster, back_up_volumes, check, drop_mirrors, make_for_release, note_result, prune,
};
use futures::StreamExt;
use futures::future::join;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::BackupReason::Schedule;
use swarm_model::{BackupSubject, BackupSuccess};
use swarm_os::now_ms;
use swarm_planner::backups::{BackupDuty, due_duties, may_ping};
use swarm_state::State;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const RECHECK: Duration = Duration::from_secs(1);
/// For failures that could not be recorded. The planner delays the next attempt after any other.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
const PING_EVERY: Duration = Duration::from_secs(60);

/// Runs until stopped.
pub async fn run_backups(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(join(run_duties(&ctx), keep_pinging(&ctx))).await;
}

async fn run_duties(ctx: &ManagerContext) {
    let mut running = Vec::new();
    let mut runs = FuturesUnordered::new();
    loop {
        if leader_now(&ctx.raft) == Leader::Here {
            let due = ctx.replica.read(|state| due_duties(state, &running, now_ms()));
            runs.extend(due.iter().map(|duty| run(ctx, duty.clone())));
            running.extend(due);
        }
        tokio::select! {
            Some(ended) = runs.next() => running.retain(|duty| *duty != ended),
            () = sleep(RECHECK) => {}
        }
    }
}

/// Returns `duty` when it has ended.
async fn run(ctx: &ManagerContext, duty: BackupDuty) -> BackupDuty {
    let (what, result) = match &duty {
        BackupDuty::Cluster => {
            ("back up the cluster's state".to_owned(), back_up_cluster(ctx, Schedule).await.map(drop))
        }
        BackupDuty::Volumes(capture) => (
            format!("back up {:?}", capture.volumes),
            back_up_volumes(ctx, capture, Schedule).await.map(drop),
        ),
        BackupDuty::RestorePoint { stack, release } => {
            (format!("make a restore point of stack {stack:?}"), make_for_release(ctx, stack, *release).await)
        }
        BackupDuty::Check => ("check the backups".to_owned(), check(ctx).await),
        BackupDuty::Prune => ("remove old backups".to_owned(), prune(ctx).await),
        BackupDuty::DropMirrors { node, volumes } => {
            (format!("remove the mirrors of {volumes:?}"), drop_mirrors(ctx, *node, volumes).await)
        }
    };
    if let Err(failure) = result {
        tracing::warn!(reason = failure.message(), "cannot {what}");
        sleep(FAILURE_PAUSE).await;
    }
    duty
}

/// A new URL, and the end of a problem, get their ping at once.
async fn keep_pinging(ctx: &ManagerContext) {
    let due_url = |state: &State| state.backup_settings().ping.clone().filter(|_| may_ping(state, now_ms()));
    let mut last_url = None;
    let mut pinged = Instant::now();
    loop {
        sleep(RECHECK).await;
        let url = (leader_now(&ctx.raft) == Leader::Here).then(|| ctx.replica.read(due_url)).flatten();
        let is_due = url != last_url || pinged.elapsed() >= PING_EVERY;
        if let Some(url) = url.as_ref().filter(|_| is_due)
            && ctx.linearizer.barrier().await.is_ok()
        {
            pinged = Instant::now();
            note_ping(ctx, swarm_acme::ping(&url.0).await).await;
        }
        last_url = url;
    }
}

/// Writes to the log only when the result changes.
async fn note_ping(ctx: &ManagerContext, result: Result<(), String>) {
    let has_failed = |state: &State| {
        state.backup_status(&BackupSubject::Ping).is_some_and(|status| status.failure.is_some())
    };
    if ctx.replica.read(has_failed) != result.is_err()
        && let Some(repository) = ctx.replica.read(|state| state.backup_settings().repository.clone())
    {
        // The next ping repeats it.
        let _ = note_result(
            ctx,
            &repository,
            vec![BackupSubject::Ping],
            result.map(|()| BackupSuccess::default()),
        )
        .await;
    }
}
