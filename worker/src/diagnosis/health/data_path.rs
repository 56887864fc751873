//! Runs the check of the data path to other nodes. `core/health/src/data_path` decides which nodes to send a hello
//! frame to, and what is wrong.

use super::CHANGES;
use crate::context::WorkerContext;
use crate::context::health_board::{Check, Due, ms};
use crate::diagnosis::misconfigurations;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::data_path::{AddressTest, DataPath, ETHERTYPE, Effect, Here, Life, Peer, Received};
use swarm_health::{Area, Misconfiguration};
use swarm_kernel::PathSocket;
use swarm_model::{Avoidance, GOSSIP_PORT, NodeId};
use swarm_netns::{HostResponse, probe_host};
use swarm_overlay::blocking_routes::VxlanFlow;
use swarm_overlay::mtu::overhead;
use swarm_overlay::path_check::{checked_nodes, path_target};
use swarm_overlay::{HostFacts, IndexedAssignment};
use tokio::time::Instant;

/// The pause before the next attempt while the network for the check is not built yet. It doubles with each attempt.
const FIRST_RETRY: Duration = Duration::from_millis(5);
const MAX_RETRY: Duration = Duration::from_millis(500);
/// How often to make sure that the network for the check has not been replaced.
const REVISIT: Duration = Duration::from_secs(10);
/// The longest pause when there is nothing to do.
const IDLE: Duration = Duration::from_secs(3600);
/// How long to count packets that this host drops for their reverse path. The other node sends some in this time, and the count
/// is ready before the check reports a fault.
const DROPS_COUNTED_FOR: Duration = Duration::from_millis(500);
/// How long a node's data-path address may take to answer.
const ADDRESS_DEADLINE: Duration = Duration::from_secs(1);

/// Runs until the worker stops.
pub(crate) async fn check_data_path(host: Arc<WorkerContext>) {
    let seed = u64::from_be_bytes(swarm_identity::random::bytes());
    let facts = host.kernel.facts.facts.borrow().clone();
    let port = host.cluster.assignments.read(|assigned| assigned.settings.data_path_port);
    let mut task = DataPathTask {
        check: host.health.check(Area::DataPath),
        path: DataPath::new(here(&host, port, &facts, String::new()), seed),
        begun: Instant::now(),
        socket: None,
        retry: FIRST_RETRY,
        member_count: 0,
        tests: FuturesUnordered::new(),
        host: host.clone(),
    };
    task.path.restore_broken_paths(host.cluster.liveness.avoided_for(Avoidance::Unreachable));
    host.tasks.stop.run_until_cancelled(task.run()).await;
}

enum TestResult {
    Address(AddressTest),
    /// Whether this host drops its packets to the node.
    Sending(bool),
    Settings(Option<Misconfiguration>),
}

struct DataPathTask {
    host: Arc<WorkerContext>,
    check: Check,
    path: DataPath,
    /// The times of `path` count from here.
    begun: Instant,
    /// Open while there are nodes to check.
    socket: Option<PathSocket>,
    retry: Duration,
    /// The size of the cluster at the last refresh.
    member_count: usize,
    /// Tests that find out why packets to a node are lost.
    tests: FuturesUnordered<BoxFuture<'static, (NodeId, TestResult)>>,
}

impl DataPathTask {
    async fn run(mut self) {
        let (mut revisions, mut facts) =
            (self.host.cluster.assignments.watch(), self.host.kernel.facts.facts.clone());
        let liveness = self.host.cluster.liveness.clone();
        let mut tunnels = self.host.kernel.tunnels.status.subscribe();
        let mut refresh_at = Instant::now();
        loop {
            if Instant::now() >= refresh_at {
                refresh_at = Instant::now() + self.refresh().await;
                // An examination may have waited only for a node that is gone now.
                self.report();
            }
            let tick_at = self.path.next_ms().map(|ms| self.begun + Duration::from_millis(ms));
            let next = tick_at.map_or(refresh_at, |tick| tick.min(refresh_at));
            tokio::select! {
                // Read received frames first, so that a busy host does not count answers as missing.
                biased;
                frame = receive(&mut self.socket) => match frame {
                    Ok(frame) => self.answer(&frame),
                    Err(_) => {
                        self.socket = None;
                        refresh_at = Instant::now();
                    }
                },
                Some((node, result)) = self.tests.next() => match result {
                    TestResult::Address(result) => self.path.address_tested(&node, result),
                    TestResult::Sending(is_dropped) => self.path.sending_tested(&node, is_dropped),
                    TestResult::Settings(found) => self.path.settings_tested(&node, found),
                },
                nodes = liveness.contacts.to_greet() => nodes.into_iter().for_each(|node| self.greet(node)),
                Ok(()) = revisions.changed() => refresh_at = refresh_at.min(Instant::now() + self.refresh_delay()),
                Ok(()) = tunnels.changed() => {}
                Ok(()) = facts.changed() => refresh_at = refresh_at.min(Instant::now() + CHANGES),
                due = self.check.due(next.saturating_duration_since(Instant::now())) => self.tick(due),
            }
            self.report();
        }
    }

    fn now(&self) -> u64 {
        ms(Instant::now().saturating_duration_since(self.begun))
    }

    /// A new member is read at once, because its `join` waits for an answer.
    fn refresh_delay(&self) -> Duration {
        if self.count_members() == self.member_count { CHANGES } else { Duration::ZERO }
    }

    fn count_members(&self) -> usize {
        self.host.cluster.assignments.read(|assigned| assigned.members.len())
    }

    /// Reads which nodes to check, and opens the socket if it is needed. Returns the pause until the next refresh.
    async fn refresh(&mut self) -> Duration {
        self.member_count = self.count_members();
        let facts = self.host.kernel.facts.facts.borrow().clone();
        let (port, peers) = self
            .host
            .cluster
            .assignments
            .read(|assigned| (assigned.settings.data_path_port, peers(assigned, &facts)));
        let interface = if peers.is_empty() { String::new() } else { interface(&facts).await };
        let here = here(&self.host, port, &facts, interface);
        let now = (self.now(), swarm_os::now_ms());
        if peers.is_empty() {
            self.socket = None;
            self.path.follow(now, here, peers);
            return IDLE;
        }
        if self.socket.as_ref().is_none_or(|socket| !socket.is_current()) {
            // An open socket keeps the old namespace alive.
            self.socket = None;
            let opened = PathSocket::open(&self.host.config.netns_dir(), ETHERTYPE).await;
            self.socket = opened.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot check the data path to other nodes for now");
                None
            });
        }
        // Without a socket no answer can arrive, so no node is checked.
        if self.socket.is_none() {
            let broken = self.path.broken_paths();
            self.path.follow(now, here, BTreeMap::new());
            self.path.restore_broken_paths(broken);
            self.retry = MAX_RETRY.min(self.retry * 2);
            return self.retry;
        }
        self.retry = FIRST_RETRY;
        self.path.follow(now, here, peers);
        self.probe_cut_off_nodes();
        REVISIT
    }

    /// In a large cluster, their regular turn could be many minutes away.
    fn probe_cut_off_nodes(&mut self) {
        let cut_off = self.host.cluster.assignments.read(cut_off_nodes);
        for node in cut_off.difference(&self.path.broken_paths()) {
            self.path.probe_suspect(self.now(), *node);
        }
    }

    fn greet(&mut self, node: NodeId) {
        if self.host.cluster.liveness.is_doubted(&node) {
            self.path.probe_suspect(self.now(), node);
        } else {
            self.path.hurry(self.now(), node);
        }
    }

    fn answer(&mut self, frame: &[u8]) {
        let Some(Received { from, answer }) = self.path.receive(self.now(), frame) else { return };
        self.host.cluster.liveness.contacts.note_greeted(from);
        if let (Some(answer), Some(socket)) = (answer, &self.socket) {
            socket.send(&answer);
        }
    }

    fn tick(&mut self, due: Due) {
        let now = self.now();
        if due == Due::Examination {
            self.path.examine(now);
        }
        let (liveness, begun) = (self.host.cluster.liveness.clone(), self.begun);
        let life = |node: &NodeId| {
            let contact = liveness.contacts.of(node);
            Life {
                heard_ms: contact
                    .heard
                    .max(contact.relayed)
                    .map(|at| ms(at.saturating_duration_since(begun))),
                since_ms: contact.started.map_or(0, |at| ms(at.saturating_duration_since(begun))),
                is_doubted: liveness.is_doubted(node),
                is_down: liveness.is_down(node),
            }
        };
        for effect in self.path.tick(now, &life) {
            match effect {
                Effect::Send(frame) => {
                    if let Some(socket) = &self.socket {
                        socket.send(&frame);
                    }
                }
                Effect::Ask(node) => self.host.cluster.liveness.contacts.ask([node]),
                Effect::TestAddress(node) => self.test_address(node),
                Effect::TestSending(node, frame) => {
                    self.test_sending(node, frame);
                    self.test_settings(node);
                }
            }
        }
    }

    fn test_address(&self, node: NodeId) {
        let to = self
            .host
            .cluster
            .assignments
            .read(|assigned| path_target(assigned, &node).map(|peer| peer.data_path_addr));
        let from = self.host.kernel.facts.facts.borrow().data_path_addr;
        if let Some(to) = to {
            let test = async move { (node, TestResult::Address(connect_to_address(from, to).await)) };
            self.tests.push(Box::pin(test));
        }
    }

    fn test_sending(&self, node: NodeId, frame: Vec<u8>) {
        let netns_dir = self.host.config.netns_dir();
        self.tests.push(Box::pin(async move {
            let is_dropped = swarm_kernel::is_dropped_here(&netns_dir, frame).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot tell whether this host drops its packets to another node");
                false
            });
            (node, TestResult::Sending(is_dropped))
        }));
    }

    /// Looks for a setting of this host that loses packets to or from the node.
    fn test_settings(&self, node: NodeId) {
        let from = self.host.kernel.facts.facts.borrow().data_path_addr;
        let flow = self.host.cluster.assignments.read(|assigned| {
            let to = path_target(assigned, &node)?.data_path_addr;
            Some(VxlanFlow { from, to, port: assigned.settings.data_path_port })
        });
        let Some(flow) = flow else { return };
        self.tests.push(Box::pin(async move {
            let drops_before = swarm_kernel::reverse_path_drops();
            tokio::time::sleep(DROPS_COUNTED_FOR).await;
            let found =
                tokio::task::spawn_blocking(move || misconfigurations::on_way(&flow, drops_before)).await;
            (node, TestResult::Settings(found.unwrap_or_default().into_iter().next()))
        }));
    }

    fn report(&mut self) {
        let tunnels = &self.host.kernel.tunnels;
        let unreachable = &self.path.broken_paths() | &tunnels.status.borrow().unreachable;
        self.host.cluster.liveness.set_avoided(Avoidance::Unreachable, &unreachable);
        if !self.path.is_examining() {
            self.check.report(tunnels.without_superseded(self.path.findings()));
        }
    }
}

pub(super) async fn receive(socket: &mut Option<PathSocket>) -> std::io::Result<Vec<u8>> {
    match socket {
        Some(socket) => socket.receive().await,
        None => std::future::pending().await,
    }
}

fn here(host: &WorkerContext, port: u16, facts: &HostFacts, interface: String) -> Here {
    let overhead = overhead(facts.data_path_addr, host.uses_tunnels());
    Here {
        node: host.health.node.clone(),
        addr: facts.data_path_addr,
        port,
        overhead: u16::try_from(overhead).unwrap_or_default(),
        interface,
    }
}

async fn interface(facts: &HostFacts) -> String {
    let addr = facts.data_path_addr;
    let found = tokio::task::spawn_blocking(move || swarm_kernel::interface_with(addr)).await;
    found.map(Result::unwrap_or_default).unwrap_or_default()
}

fn cut_off_nodes(assigned: &IndexedAssignment) -> BTreeSet<NodeId> {
    assigned.members.values().filter(|member| member.is_cut_off).map(|member| member.node).collect()
}

fn peers(assigned: &IndexedAssignment, facts: &HostFacts) -> BTreeMap<NodeId, Peer> {
    let describe = |(node, full_size): (NodeId, u16)| {
        let peer = path_target(assigned, &node)?;
        let member = assigned.members.get(&node);
        let described = Peer {
            hostname: peer.hostname,
            addr: peer.data_path_addr,
            is_separate: member.is_none_or(|member| member.addr.ip() != peer.data_path_addr),
            full_size,
        };
        Some((node, described))
    };
    checked_nodes(assigned, facts).into_iter().filter_map(describe).collect()
}

/// Connects to the port for gossip at a node's data-path address.
async fn connect_to_address(from: IpAddr, to: IpAddr) -> AddressTest {
    match probe_host(Some(from), SocketAddr::new(to, GOSSIP_PORT), ADDRESS_DEADLINE).await {
        // A firewall may reject this port at an address that is only for VXLAN.
        HostResponse::Accepted | HostResponse::Reset | HostResponse::Rejected => AddressTest::Answers,
        HostResponse::NoRoute => AddressTest::NoRoute,
        HostResponse::Silent => AddressTest::Silent,
    }
}
