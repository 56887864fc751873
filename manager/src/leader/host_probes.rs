//! Probes whether hosts are alive, whatever their daemons do. `swarm_planner::HostWatch` decides which to probe, and what follows.

use super::PARALLEL_PROPOSALS;
use crate::rpc::ManagerContext;
use futures::StreamExt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use swarm_model::{ExitReport, NodeId, NodeState};
use swarm_netns::connect_to_host;
use swarm_os::now_ms;
use swarm_planner::{HostWatch, Now};
use swarm_state::{Command, State};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

const PROBE_DEADLINE: Duration = Duration::from_secs(1);
/// A frozen daemon sends nothing, so each of its probes takes this long.
const REPORT_DEADLINE: Duration = Duration::from_millis(500);
/// Enough for over 9,000 tasks.
const MAX_REPORT_BYTES: u64 = 256 * 1024;

pub struct HostProbes {
    watch: HostWatch,
    running: JoinSet<ProbeResult>,
    clock_origin: Instant,
}

struct ProbeResult {
    node: NodeId,
    has_responded: bool,
    exits: ExitReport,
}

impl Default for HostProbes {
    fn default() -> Self {
        Self { watch: HostWatch::default(), running: JoinSet::new(), clock_origin: Instant::now() }
    }
}

impl HostProbes {
    /// Collects finished probes, starts new ones, and begins and ends graces. It waits for no probe.
    pub async fn run_round(&mut self, ctx: &ManagerContext, leads: bool) {
        let steady_ms = u64::try_from(self.clock_origin.elapsed().as_millis()).unwrap_or(u64::MAX);
        let now = Now { wall_ms: now_ms(), steady_ms };
        let suspects = ctx.no_answer_reports.suspects(Instant::now());
        ctx.replica.read(|state| self.collect_results(state));
        ctx.replica.read(|state| self.watch.observe(state, &suspects, leads, now));
        ctx.replica.read(|state| self.start_probes(state, now, ctx.peers.links.deadline(PROBE_DEADLINE, 2)));
        let commands = ctx.replica.read(|state| self.watch.take_commands(state));
        let proposals = commands.into_iter().map(|command| record_grace(ctx, command));
        futures::stream::iter(proposals).buffer_unordered(PARALLEL_PROPOSALS).collect::<()>().await;
    }

    pub fn delays_down(&self, ctx: &ManagerContext, node: &NodeId) -> bool {
        ctx.replica.read(|state| self.watch.delays_down(state, node))
    }

    pub fn confirms_failure(&self, ctx: &ManagerContext, node: &NodeId) -> bool {
        ctx.replica.read(|state| self.watch.confirms_failure(state, node))
    }

    fn collect_results(&mut self, state: &State) {
        while let Some(Ok(result)) = self.running.try_join_next() {
            if let Some(node) = state.node(&result.node) {
                self.watch.finish_probe(node, result.has_responded);
                self.watch.note_exits(&node.id, result.exits);
            }
        }
    }

    fn start_probes(&mut self, state: &State, now: Now, deadline: Duration) {
        for id in self.watch.begin_probes(now) {
            let Some(node) = state.node(&id) else { continue };
            let addr = state.gossip_addr(node);
            self.running.spawn(probe(id, addr, node.status.state == NodeState::Ready, deadline));
        }
    }
}

async fn probe(node: NodeId, addr: SocketAddr, has_session: bool, deadline: Duration) -> ProbeResult {
    let (response, connection) = connect_to_host(None, addr, deadline).await;
    let exits = match connection {
        Some(stream) if !has_session => read_exits(stream).await.unwrap_or_default(),
        _ => ExitReport::default(),
    };
    ProbeResult { node, has_responded: response.is_alive(), exits }
}

/// `None` if something other than a standby has the port.
async fn read_exits(stream: TcpStream) -> Option<ExitReport> {
    let mut report = Vec::new();
    timeout(REPORT_DEADLINE, stream.take(MAX_REPORT_BYTES).read_to_end(&mut report)).await.ok()?.ok()?;
    serde_json::from_slice(&report).ok()
}

async fn record_grace(ctx: &ManagerContext, command: Command) {
    if let Err(reason) = ctx.write_own(command).await {
        tracing::debug!(reason, "could not record yet whether a node keeps its tasks");
    }
}
