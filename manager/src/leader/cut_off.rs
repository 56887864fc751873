//! Records which nodes the others cannot reach, on the leader. `swarm_health::cut_off` decides.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::Finding;
use swarm_health::cut_off::{CutOffWatch, ReadyNode};
use swarm_model::{NodeId, NodeState, REACHABILITY_LEVEL};
use swarm_state::{Command, State};
use tokio_util::sync::CancellationToken;

/// The loop polls, so that its cost does not grow with the rate of reports.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until stopped.
pub async fn record_cut_off_nodes(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(run(&ctx)).await;
}

async fn run(ctx: &ManagerContext) {
    let started = Instant::now();
    let mut watch = CutOffWatch::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if leader_now(&ctx.raft) != Leader::Here
            || ctx.replica.read(State::feature_level) < REACHABILITY_LEVEL
        {
            watch = CutOffWatch::default();
            continue;
        }
        let reports = ctx.findings.all(Instant::now());
        let nodes = ctx.replica.read(|state| ready_nodes(state, &reports));
        let steady_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        for (node, is_cut_off) in watch.changes(steady_ms, &nodes, &reports) {
            if let Err(reason) = ctx.write_own(Command::SetCutOff { node, is_cut_off }).await {
                tracing::debug!(%node, reason, "could not record the reachability of a node yet");
                break;
            }
            if is_cut_off {
                tracing::warn!(%node, "new tasks avoid a node that other nodes cannot reach");
            } else {
                tracing::info!(%node, "new tasks no longer avoid a node");
            }
        }
    }
}

fn ready_nodes(state: &State, reports: &BTreeMap<NodeId, Vec<Finding>>) -> BTreeMap<NodeId, ReadyNode> {
    // Endpoints only decide between the ends of a broken path, so a healthy cluster does not count them.
    let has_path_findings = reports.values().flatten().any(|finding| finding.other.is_some());
    let mut nodes = BTreeMap::new();
    for node in state.nodes().filter(|node| node.status.state == NodeState::Ready) {
        let endpoints = if has_path_findings { state.endpoints_of(&node.id).count() } else { 0 };
        nodes.insert(
            node.id,
            ReadyNode {
                is_cut_off: node.is_cut_off,
                is_behind_nat: node.is_hidden_by_nat(),
                endpoints,
                joined_ms: node.joined_ms,
            },
        );
    }
    nodes
}
