//! The worker's status, as `swarmctl info` shows it.

use super::health;
use crate::context::WorkerContext;
use swarm_gossip::Verdict;
use swarm_health::tunnels::TunnelState;
use swarm_model::{Lineage, ManagerPeer, NodeId, PathFault, Peer, Revision};
use swarm_overlay::esp::PeerState;
use swarm_overlay::out_of_reach;
use swarm_overlay::path_check::path_target;

/// The state of encryption with one peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tunnel {
    pub node: NodeId,
    pub hostname: String,
    pub state: PeerState,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkerStatus {
    /// Revision of the current assignment; 0 if there is none yet.
    pub revision: Revision,
    /// The cluster's epoch that this host follows.
    pub lineage: Lineage,
    pub managers: Vec<ManagerPeer>,
    /// The manager with which this node has its session; `None` while there is no session.
    pub session_manager: Option<NodeId>,
    /// Why there is no session, empty while there is one.
    pub session_error: String,
    /// A manager refused the session; `session_error` says why.
    pub is_refused: bool,
    /// How far this host's clock is ahead of its manager's; negative if it is behind.
    pub clock_ahead_ms: Option<i64>,
    pub sandboxes: usize,
    pub data_path_port: u16,
    /// Kernel objects repaired since the daemon started.
    pub repairs: u64,
    /// Operations of the reconciler that failed since the daemon started.
    pub failures: u64,
    /// DNS queries since the daemon started: answered here, and forwarded.
    pub names_answered: u64,
    pub names_forwarded: u64,
    /// A container engine runs here and gets the cluster's networks.
    pub engine: bool,
    /// Problems with the container engine, as messages.
    pub engine_troubles: Vec<String>,
    /// Nodes that this host cannot send VXLAN packets to: their data-path address is unusable, or has another IP version than this host's.
    pub out_of_reach: Vec<String>,
    /// Members that gossip suspects, and members that it has declared dead.
    pub suspects: Vec<NodeId>,
    pub down: Vec<NodeId>,
    /// Gossip frames that were rejected.
    pub gossip_dropped: u64,
    /// The tunnels to all nodes, or else IPsec with those that share encrypted networks with this host.
    pub tunnels: Vec<Tunnel>,
    /// The obstacles that keep sandboxes from reaching the external network, such as firewall rules of other programs,
    /// as messages.
    pub blocked_by_firewall: Vec<String>,
    /// Sandboxes that have lost an interface which the managers do not create again, as messages.
    pub lost: Vec<String>,
    /// Programs of this host that cannot be reached because their port is published on every node, as messages.
    pub shadowed: Vec<String>,
    /// The first difference between the kernel and what it should be; empty if there is none.
    pub last_error: String,
}

pub(crate) fn status_of(host: &WorkerContext) -> WorkerStatus {
    let counters = host.kernel.reconciler.counters();
    let (names_answered, names_forwarded) = host.names.query_counts();
    let (managers, port) = host.cluster.assignments.read(|a| (a.managers.clone(), a.settings.data_path_port));
    let facts = host.kernel.facts.facts.borrow().clone();
    let out_of_reach = host.cluster.assignments.read(|assigned| {
        let name = |peer: &Peer| format!("{} ({})", peer.hostname, peer.data_path_addr);
        out_of_reach(assigned, &facts).into_iter().map(name).collect()
    });
    let doubted = host.cluster.liveness.doubted();
    let nodes_in_state =
        |wanted| doubted.iter().filter(|(_, v)| **v == wanted).map(|(node, _)| *node).collect();
    // Read first: it takes locks, and the values that are borrowed below stay borrowed until the end.
    let last_error = health::first_difference(host);
    WorkerStatus {
        suspects: nodes_in_state(Verdict::Suspect),
        down: nodes_in_state(Verdict::Down),
        gossip_dropped: host.cluster.liveness.frames_dropped(),
        tunnels: tunnels(host),
        revision: host.cluster.assignments.revision().unwrap_or_default(),
        lineage: host.cluster.assignments.lineage(),
        managers,
        session_manager: host.cluster.managers.session_manager(),
        session_error: host.cluster.managers.no_session_reason(),
        is_refused: host.cluster.managers.is_refused(),
        clock_ahead_ms: host.cluster.managers.clock_ahead_ms(),
        sandboxes: host.sandboxes.store.read(|contents| contents.user_sandboxes().count()),
        data_path_port: if port == 0 { host.config.data_path_port } else { port },
        repairs: counters.repairs,
        failures: counters.failures,
        engine: host.engine.is_served(),
        engine_troubles: messages(&host.engine.troubles()),
        names_answered,
        names_forwarded,
        blocked_by_firewall: messages(&host.kernel.obstacles.borrow()),
        lost: messages(&host.sandboxes.lost.missing.borrow()),
        shadowed: messages(&host.balancer.shadowed.borrow()),
        out_of_reach,
        last_error,
    }
}

fn messages<T: ToString>(all: &[T]) -> Vec<String> {
    all.iter().map(T::to_string).collect()
}

/// The state of encryption with each peer, with its host name.
fn tunnels(host: &WorkerContext) -> Vec<Tunnel> {
    let mut states = host.kernel.esp.status.borrow().peers.clone();
    states.extend(
        host.kernel.tunnels.status.borrow().peers.iter().map(|(node, state)| (*node, as_peer_state(*state))),
    );
    let name =
        |node: &NodeId| host.cluster.assignments.read(|assigned| Some(path_target(assigned, node)?.hostname));
    let tunnel = |(node, state)| Tunnel { hostname: name(&node).unwrap_or_default(), node, state };
    let mut tunnels: Vec<Tunnel> = states.into_iter().map(tunnel).collect();
    tunnels.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    tunnels
}

/// `info` has one list for both kinds of encryption. WireGuard has no key generations.
fn as_peer_state(state: TunnelState) -> PeerState {
    PeerState::Pending(match state {
        TunnelState::Connected => return PeerState::Verified { generation: 0, at_ms: 0 },
        TunnelState::Connecting => "connecting",
        TunnelState::Keyless => "it has no WireGuard key",
        TunnelState::Failed(PathFault::Apart) => "it is behind another NAT gateway",
        TunnelState::Failed(PathFault::Blocked) => {
            "the tunnel is up, but its daemon is away or a firewall drops the packets inside"
        }
        TunnelState::Failed(_) => "no response through the tunnel",
    })
}
