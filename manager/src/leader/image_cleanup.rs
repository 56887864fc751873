//! Removes the records of unused images, on the leader. Each manager then deletes the files.

use crate::peers::{Leader, leader};
use crate::rpc::ManagerContext;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_planner::ImageCleanup;
use tokio_util::sync::CancellationToken;

/// The loop polls, so that its cost does not grow with the rate of changes.
const INTERVAL: Duration = Duration::from_secs(2);

/// Runs until stopped.
pub async fn remove_unused_images(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(run(&ctx)).await;
}

async fn run(ctx: &ManagerContext) {
    let started = Instant::now();
    let (mut cleanup, mut term) = (ImageCleanup::default(), 0);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let status = ctx.raft.status();
        if status.term != term {
            (cleanup, term) = (ImageCleanup::default(), status.term);
        }
        if leader(&status) != Leader::Here {
            continue;
        }
        let steady_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let removals = ctx.replica.read(|state| cleanup.plan(state, steady_ms));
        for removal in removals {
            if let Err(reason) = ctx.write_own(removal).await {
                tracing::debug!(reason, "could not remove an unused image yet");
                break;
            }
        }
    }
}
