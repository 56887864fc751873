//! Probes whether hosts are alive, whatever their daemons do. `swarm_planner::HostWatch` decides which to probe, and what follows.

use super::PARALLEL_PROPOSALS;
use crate::rpc::ManagerContext;
use futures::StreamExt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use swarm_model::{GOSSIP_PORT, NodeId};
use swarm_netns::probe_host;
use swarm_os::now_ms;
use swarm_planner::{HostWatch, Now};
use swarm_state::{Command, State};
use tokio::task::JoinSet;

const PROBE_DEADLINE: Duration = Duration::from_secs(1);

pub struct HostProbes {
    watch: HostWatch,
    /// Each returns whether the node's host has responded.
    running: JoinSet<(NodeId, bool)>,
    clock_origin: Instant,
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
        ctx.replica.read(|state| self.start_probes(state, now));
        let commands = ctx.replica.read(|state| self.watch.commands(state));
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
        while let Some(Ok((id, has_responded))) = self.running.try_join_next() {
            if let Some(node) = state.node(&id) {
                self.watch.finish_probe(node, has_responded);
            }
        }
    }

    fn start_probes(&mut self, state: &State, now: Now) {
        for id in self.watch.begin_probes(now) {
            let Some(node) = state.node(&id) else { continue };
            let addr = SocketAddr::new(node.addr, GOSSIP_PORT);
            self.running.spawn(async move { (id, probe_host(None, addr, PROBE_DEADLINE).await.is_alive()) });
        }
    }
}

async fn record_grace(ctx: &ManagerContext, command: Command) {
    if let Err(reason) = ctx.write_own(command).await {
        tracing::debug!(reason, "could not record yet whether a node keeps its tasks");
    }
}
