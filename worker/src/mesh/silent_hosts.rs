//! Tells a doubted node whose host is lost from one that lacks only its daemon. Flows of datagrams leave the first, and stay with the second.

use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Avoidance, NodeId};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The pause between two checks. A host can fail long after its daemon has.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Flows to a lost host wait this long.
const DEADLINE: Duration = Duration::from_millis(500);
/// The kernel would repeat a lost SYN only after the deadline.
const SECOND_ATTEMPT_AFTER: Duration = Duration::from_millis(200);
/// How many hosts are probed at a time.
const MAX_PARALLEL: usize = 64;

/// Runs until the worker stops.
pub(crate) async fn find_silent_hosts(host: Arc<WorkerContext>) {
    host.tasks.stop.run_until_cancelled(follow_doubts(&host)).await;
}

/// A silent host is not probed again until gossip has heard from its daemon.
async fn follow_doubts(host: &WorkerContext) {
    let liveness = &host.cluster.liveness;
    let mut doubts = liveness.watch_doubts();
    let mut silent: BTreeSet<NodeId> = BTreeSet::new();
    loop {
        doubts.mark_unchanged();
        let to_probe: Vec<NodeId> =
            liveness.doubted().into_keys().filter(|node| !silent.contains(node)).collect();
        for batch in to_probe.chunks(MAX_PARALLEL) {
            let probes: Vec<_> = batch.iter().map(|node| if_silent(host, *node)).collect();
            let found = futures::future::join_all(probes).await;
            silent.extend(found.into_iter().flatten());
        }
        silent.retain(|node| liveness.is_doubted(node));
        liveness.set_avoided(Avoidance::Silent, &silent);
        let _ = timeout(CHECK_INTERVAL, doubts.changed()).await;
    }
}

async fn if_silent(host: &WorkerContext, node: NodeId) -> Option<NodeId> {
    let address =
        host.cluster.assignments.read(|assigned| assigned.members.get(&node).map(|member| member.addr))?;
    tokio::select! {
        // Responses come first, so that a busy node does not count them as missing.
        biased;
        true = responds(address, Duration::ZERO) => None,
        true = responds(address, SECOND_ATTEMPT_AFTER) => None,
        () = sleep(DEADLINE) => Some(node),
    }
}

/// The kernel refuses the connection if the daemon is gone, and accepts it if the daemon hangs.
async fn responds(address: SocketAddr, delay: Duration) -> bool {
    sleep(delay).await;
    TcpStream::connect(address).await.err().is_none_or(|error| error.kind() == ErrorKind::ConnectionRefused)
}
