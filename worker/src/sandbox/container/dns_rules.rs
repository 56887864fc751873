//! Renews the rules that redirect DNS queries in containers to swarmd. Without renewal the rules expire.

use crate::context::WorkerContext;
use std::sync::Arc;
use swarm_health::sandbox::RulePurpose;
use swarm_overlay::engine_dns::RENEW_INTERVAL;
use tokio::time::{MissedTickBehavior, interval};

/// Runs until the worker stops.
pub(crate) async fn renew_dns_rules(host: Arc<WorkerContext>) {
    let mut turns = interval(RENEW_INTERVAL);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = turns.tick() => {}
            () = host.tasks.stop.cancelled() => return,
        }
        let open: Vec<_> = host.sandboxes.live.lock().values().cloned().collect();
        if open.is_empty() {
            continue;
        }
        let renew_all = move || {
            for live in open {
                let renewed = live.dns_redirect.renew(&live.netns);
                // Errors are expected in a container that is exiting.
                if !live.stop.is_cancelled() {
                    live.failures.record(RulePurpose::DnsTakeover, &renewed);
                }
            }
        };
        if let Err(e) = tokio::task::spawn_blocking(renew_all).await {
            tracing::warn!("containers may resolve names through their engine only: {e}");
        }
    }
}
