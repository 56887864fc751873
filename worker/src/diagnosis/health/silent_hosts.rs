//! Probes the hosts of doubted peers, to tell a lost host from one that lacks only its daemon or its control ports.
//! `swarm_health::doubted_host` decides.

use crate::context::WorkerContext;
use crate::context::health_board::ms;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::doubted_host::DoubtedHost;
use swarm_model::{Avoidance, NodeAssignment, NodeId};
use swarm_netns::{HostResponse, probe_host};
use swarm_overlay::path_check::checked_nodes;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// In each round, a silent host gets one hello on the data path.
const ROUND: Duration = Duration::from_secs(1);
/// Flows to a lost host wait this long.
const DEADLINE: Duration = Duration::from_millis(500);
/// How many hosts are probed at a time.
const MAX_PARALLEL: usize = 64;

/// Runs until the worker stops.
pub(crate) async fn find_silent_hosts(host: Arc<WorkerContext>) {
    let lost = host.cluster.liveness.avoided_for(Avoidance::Lost);
    let silent = host.cluster.liveness.avoided_for(Avoidance::Silent);
    let doubted = silent.iter().map(|node| (*node, DoubtedHost::restored(lost.contains(node)))).collect();
    let prober = HostProber {
        host: host.clone(),
        doubted,
        running: JoinSet::new(),
        clock_origin: Instant::now(),
        round_began: Instant::now(),
    };
    host.tasks.stop.run_until_cancelled(prober.run()).await;
}

struct HostProber {
    host: Arc<WorkerContext>,
    doubted: BTreeMap<NodeId, DoubtedHost>,
    running: JoinSet<(NodeId, HostResponse)>,
    clock_origin: Instant,
    round_began: Instant,
}

impl HostProber {
    async fn run(mut self) {
        let liveness = self.host.cluster.liveness.clone();
        let mut doubts = liveness.watch_doubts();
        loop {
            self.follow_doubts();
            for reason in [Avoidance::Silent, Avoidance::Lost] {
                liveness.set_avoided(reason, &self.at_least(reason));
            }
            tokio::select! {
                Some(Ok((node, response))) = self.running.join_next() => self.record(&node, response),
                Ok(()) = doubts.changed() => {}
                () = sleep_until(self.round_began + ROUND) => self.next_round(),
            }
        }
    }

    fn at_least(&self, reason: Avoidance) -> BTreeSet<NodeId> {
        self.doubted.iter().filter(|(_, one)| one.avoidance() >= reason).map(|(node, _)| *node).collect()
    }

    /// Forgets the hosts that are no longer in doubt, and starts the probes that are due.
    fn follow_doubts(&mut self) {
        let liveness = &self.host.cluster.liveness;
        // After a restart, gossip needs time to doubt a silent host again.
        let mut nodes = self.at_least(Avoidance::Silent);
        nodes.retain(|node| liveness.contacts.of(node).heard.is_none());
        nodes.extend(liveness.doubted().into_keys());
        let addresses = self.host.cluster.assignments.read(|assigned| peer_addresses(assigned, &nodes));
        self.doubted.retain(|node, _| addresses.contains_key(node));
        let now_ms = ms(self.clock_origin.elapsed());
        for (node, address) in addresses {
            if self.running.len() < MAX_PARALLEL && self.doubted.entry(node).or_default().begin_probe(now_ms)
            {
                self.running.spawn(async move { (node, probe_host(None, address, DEADLINE).await) });
            }
        }
    }

    fn record(&mut self, node: &NodeId, response: HostResponse) {
        let Some(doubted) = self.doubted.get_mut(node) else { return };
        let now_ms = ms(self.clock_origin.elapsed());
        let cluster_size = self.host.cluster.assignments.read(|assigned| assigned.members.len());
        match response {
            HostResponse::Accepted => doubted.record_accepted(now_ms, cluster_size),
            HostResponse::Reset => doubted.record_reset(now_ms),
            HostResponse::Rejected | HostResponse::NoRoute | HostResponse::Silent => {
                doubted.record_silence(now_ms)
            }
        }
    }

    fn next_round(&mut self) {
        let began = std::mem::replace(&mut self.round_began, Instant::now());
        let silent = self.at_least(Avoidance::Silent);
        if silent.is_empty() {
            return;
        }
        let contacts = &self.host.cluster.liveness.contacts;
        let facts = self.host.kernel.facts.facts.borrow().clone();
        let checked = self.host.cluster.assignments.read(|assigned| checked_nodes(assigned, &facts));
        for (node, doubted) in &mut self.doubted {
            let is_data_path_silent = if checked.contains_key(node) {
                contacts.of(node).greeted < Some(began)
            } else {
                self.host.kernel.esp.status.borrow().silent.contains(node)
            };
            doubted.record_round(is_data_path_silent);
        }
        contacts.greet(silent);
    }
}

/// The gossip addresses of those `nodes` that share a network with this one.
fn peer_addresses(assigned: &NodeAssignment, nodes: &BTreeSet<NodeId>) -> BTreeMap<NodeId, SocketAddr> {
    let peers = nodes.iter().filter(|node| assigned.peers.contains_key(*node));
    peers.filter_map(|node| Some((*node, assigned.members.get(node)?.addr))).collect()
}
