//! Reports nodes that encrypted packets do not reach. `swarm_kernel::esp::Esp` finds it out with the probes that test the keys.

use super::{INTERVAL, node_ref};
use crate::context::WorkerContext;
use std::sync::Arc;
use swarm_health::{Area, Finding, encrypted_lost};
use swarm_model::Avoidance;

/// Runs until the worker stops.
pub(crate) async fn check_encryption(host: Arc<WorkerContext>) {
    let mut check = host.health.check(Area::Encryption);
    let mut status = host.kernel.esp.status.clone();
    let stop = host.tasks.stop.clone();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            Ok(()) = status.changed() => {}
            _ = check.due(INTERVAL) => {}
        }
        let mut silent = status.borrow_and_update().silent.clone();
        if host.uses_tunnels() {
            silent.clear();
        }
        // Only a doubt, because the probes also fail while the other daemon is away.
        host.cluster.liveness.set_avoided(Avoidance::Doubted, &silent);
        check.report(silent.iter().filter_map(|node| finding(&host, node)).collect());
    }
}

/// `None` if the other node is down or suspected to be: then no packet from it arrives, encrypted or not.
fn finding(host: &WorkerContext, node: &swarm_model::NodeId) -> Option<Finding> {
    if host.cluster.liveness.is_doubted(node) {
        return None;
    }
    let addr = host.kernel.facts.facts.borrow().data_path_addr;
    let of_peer = |assigned: &swarm_overlay::IndexedAssignment| {
        let peer = assigned.peers.get(node)?;
        Some(encrypted_lost(&host.health.node, addr, node_ref(peer), peer.data_path_addr))
    };
    host.cluster.assignments.read(of_peer)
}
