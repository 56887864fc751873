//! Has the data path checked to the nodes whose endpoints do not respond to this node's router.
//! `core/overlay/src/mesh/stalled_targets.rs` says why.

use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::stalled_targets;
use swarm_overlay::mesh::{STALL_CHECK_MS, nodes_of_targets};
use tokio::time::sleep;

/// Runs until the worker stops.
pub(crate) async fn probe_stalled_targets(host: Arc<WorkerContext>) {
    host.tasks.stop.run_until_cancelled(follow_router(&host)).await;
}

async fn follow_router(host: &WorkerContext) {
    let mut meshes = host.balancer.watch_target();
    while meshes.wait_for(|mesh| mesh.router().is_some()).await.is_ok() {
        sleep(Duration::from_millis(STALL_CHECK_MS)).await;
        if let Some(targets) = read_stalled(host).await.filter(|targets| !targets.is_empty()) {
            let nodes = host.cluster.assignments.read(|assigned| nodes_of_targets(assigned, &targets));
            host.cluster.liveness.contacts.greet(nodes);
        }
    }
}

/// `None` without a router, or after an error. The regular probes still find a broken path then.
async fn read_stalled(host: &WorkerContext) -> Option<BTreeSet<Ipv4Addr>> {
    let router = host.balancer.watch_target().borrow().router()?;
    let netns = host.sandboxes.live.get(router)?.netns.clone();
    let read = netns.run_async(stalled_targets).await.unwrap_or_else(|error| Err(error.into()));
    read.inspect_err(|error| tracing::debug!(%error, "cannot tell which endpoints do not respond")).ok()
}
