//! Follows the packets of a trace between one of this host's endpoints and another endpoint of its network. Both hosts do this, each for
//! its own endpoint.

use super::capture::{Capture, CaptureSource, CapturedPacket, places};
use super::rules::{RulePlace, RuleSearch};
use crate::context::WorkerContext;
use crate::diagnosis::misconfigurations;
use crate::files::open_sockets::OpenSockets;
use std::net::{IpAddr, SocketAddr};
use swarm_health::Misconfiguration;
use swarm_health::trace::{
    CapturePoint, Encapsulation, HostView, Listening, PacketPattern, Pair, PathProblem, listening,
};
use swarm_kernel::RouteTo;
use swarm_model::{HostPort, SandboxId, TUNNEL_DEVICE};
use swarm_netns::NetNs;
use swarm_overlay::blocking_routes::VxlanFlow;
use swarm_overlay::{OverlayNs, PortName, SandboxKind, VXLAN};

/// The two endpoints that an [`Observer`] watches, and the path between them.
#[derive(Clone)]
pub(super) struct ObservedPair {
    /// `own` is the endpoint of this host.
    pub(super) pair: Pair,
    pub(super) tunnel: Option<VxlanTunnel>,
    /// The requests come from this host's endpoint.
    pub(super) is_sender: bool,
    /// Also look for a firewall rule that drops the packets.
    pub(super) finds_rule: bool,
}

/// The VXLAN tunnel between this host and the other endpoint's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VxlanTunnel {
    pub(super) own: IpAddr,
    pub(super) other: IpAddr,
    pub(super) encapsulation: Encapsulation,
    pub(super) is_encrypted: bool,
    /// Set if the packets go through the WireGuard device.
    pub(super) wireguard_port: Option<u16>,
}

pub(super) struct Observer {
    observed: ObservedPair,
    is_ipv4: bool,
    /// The sandbox's own namespace; `None` for a virtual machine.
    netns: Option<NetNs>,
    ifname: String,
    capture: Capture,
    rules: Option<RuleSearch>,
    /// The counters of encrypted packets before the trace.
    encrypted_before: EncryptedPackets,
    /// The packets that this host had dropped for their reverse path before the trace.
    reverse_path_drops: u64,
}

/// Packets that IPsec has encrypted towards the other host, and decrypted from there.
#[derive(Debug, Clone, Copy, Default)]
struct EncryptedPackets {
    sent: u64,
    received: u64,
}

impl VxlanTunnel {
    /// `None` if the other endpoint is on this host.
    pub(super) fn between(host: &WorkerContext, pair: &Pair) -> Option<Self> {
        let own = host.kernel.facts.facts.borrow().data_path_addr;
        host.cluster.assignments.read(|assigned| {
            let network = assigned.networks.get(&pair.network)?;
            let peer = assigned.peers.get(&pair.other.node).filter(|peer| peer.node != host.config.node)?;
            let (port, vni) = (assigned.settings.data_path_port, network.vni.get());
            let encryption = assigned.settings.encryption;
            Some(Self {
                own,
                other: peer.data_path_addr,
                encapsulation: Encapsulation { ipv4: own.is_ipv4(), port, vni },
                is_encrypted: assigned.uses_esp(network),
                wireguard_port: encryption.phase.uses_tunnels().then_some(encryption.port),
            })
        })
    }

    fn flow(&self) -> VxlanFlow {
        VxlanFlow { from: self.own, to: self.other, port: self.encapsulation.port }
    }

    /// All zero if the network is not encrypted.
    fn encrypted_packets(&self) -> EncryptedPackets {
        if !self.is_encrypted {
            return EncryptedPackets::default();
        }
        let counted = swarm_kernel::encrypted_packets(self.own, self.other, self.encapsulation.port);
        let (sent, received) = counted
            .inspect_err(|error| tracing::debug!(%error, "cannot count encrypted packets"))
            .unwrap_or_default();
        EncryptedPackets { sent, received }
    }
}

impl Observer {
    /// `None` if the endpoint is not in one of this host's sandboxes.
    pub(super) async fn begin(
        host: &WorkerContext,
        observed: ObservedPair,
        pattern: PacketPattern,
    ) -> Option<Self> {
        let endpoint = &observed.pair.own;
        let sandbox = host.sandboxes.store.get(endpoint.sandbox)?;
        let link = sandbox.link(endpoint.id)?;
        let is_machine = sandbox.origin.kind() == SandboxKind::VirtualMachine;
        let netns = if is_machine { None } else { Some(host.sandboxes.live.get(sandbox.id)?.netns.clone()) };
        let port = sandbox.port_name(link);
        let mut sources = sources(host, &observed, port);
        let inner_end = if is_machine { port.to_string() } else { link.ifname.to_string() };
        sources.push(CaptureSource {
            point: CapturePoint::Port,
            netns: netns.clone(),
            interface: Some(inner_end),
            encapsulation: None,
        });
        let encrypted_before = observed.tunnel.map(|tunnel| tunnel.encrypted_packets()).unwrap_or_default();
        let capture = Capture::begin(pattern, sources).await;
        let rules = if observed.finds_rule {
            let inside = netns.as_ref().map(|netns| (netns, link.ifname.as_str()));
            Some(RuleSearch::begin(pattern, firewalls(inside, observed.tunnel)).await)
        } else {
            None
        };
        Some(Self {
            ifname: link.ifname.clone(),
            is_ipv4: pattern.ipv4,
            observed,
            netns,
            capture,
            rules,
            encrypted_before,
            reverse_path_drops: swarm_kernel::reverse_path_drops(),
        })
    }

    /// The address of this host's endpoint, in the IP version of the trace.
    pub(super) fn own_ip(&self) -> Option<IpAddr> {
        self.observed.pair.own.ips().find(|ip| ip.is_ipv4() == self.is_ipv4)
    }

    pub(super) fn sandbox(&self) -> SandboxId {
        self.observed.pair.own.sandbox
    }

    /// Packets that were encrypted towards the other host since the beginning. `None` if the network is not encrypted.
    pub(super) fn encrypted(&self) -> Option<u64> {
        let tunnel = self.observed.tunnel.filter(|tunnel| tunnel.is_encrypted)?;
        Some(tunnel.encrypted_packets().sent.saturating_sub(self.encrypted_before.sent))
    }

    /// Where the packets were seen so far, and what is wrong on this host.
    pub(super) async fn view(&mut self, host: &WorkerContext) -> HostView {
        let seen = self.capture.read();
        let mut view = places(seen);
        let is_refused = is_source_refused(seen, &self.observed);
        self.add_encrypted(&mut view);
        if is_refused {
            view.problems.insert(PathProblem::SourceRefused);
        }
        view.problems.extend(self.problems_inside().await);
        view.problems.extend(self.observed.tunnel.as_ref().and_then(problem_between));
        if !self.is_member(host) {
            view.problems.insert(PathProblem::NotMember);
        }
        if let Some(rules) = self.rules.take() {
            view.rule = rules.end().await;
            view.misconfigurations = self.misconfigurations().await;
        }
        view
    }

    /// Settings inside the sandbox and of this host that lose the packets.
    async fn misconfigurations(&self) -> Vec<Misconfiguration> {
        let mut found: Vec<Misconfiguration> = self.wrong_mac_inside().await.into_iter().collect();
        if let Some(tunnel) = self.observed.tunnel {
            let (flow, drops) = (tunnel.flow(), self.reverse_path_drops);
            let look = move || misconfigurations::on_way(&flow, drops);
            found.extend(tokio::task::spawn_blocking(look).await.unwrap_or_default());
        }
        found
    }

    /// The sandbox's neighbor entry for the other endpoint, if its MAC is wrong.
    async fn wrong_mac_inside(&self) -> Option<Misconfiguration> {
        let (ip, expected) = (self.other_ip()?, self.observed.pair.other.mac);
        let lookup = self.netns.as_ref()?.run_async(move || swarm_kernel::neighbour_mac(ip));
        let Ok(Ok(Some(entry))) = lookup.await else { return None };
        (entry.mac != expected).then(|| Misconfiguration::neighbour(ip, &self.ifname, (entry.mac, expected)))
    }

    /// Encrypted packets cannot be recognized between the hosts. The IPsec counters are used instead.
    fn add_encrypted(&self, view: &mut HostView) {
        let Some(tunnel) = self.observed.tunnel.filter(|tunnel| tunnel.is_encrypted) else { return };
        let now = tunnel.encrypted_packets();
        let (has_sent, has_received) =
            (now.sent > self.encrypted_before.sent, now.received > self.encrypted_before.received);
        let (saw_request, saw_answer) =
            if self.observed.is_sender { (has_sent, has_received) } else { (has_received, has_sent) };
        if saw_request {
            view.requests.insert(CapturePoint::Wire);
        }
        if saw_answer {
            view.answers.insert(CapturePoint::Wire);
        }
    }

    async fn problems_inside(&self) -> Vec<PathProblem> {
        let other = self.other_ip();
        let ifname = self.ifname.clone();
        let look = move || {
            let is_silent = other.is_some_and(|ip| swarm_kernel::is_silent(ip).unwrap_or_default());
            let is_down = matches!(swarm_kernel::mtu_if_up(&ifname), Ok(None));
            (is_silent, is_down)
        };
        let Some(netns) = &self.netns else { return Vec::new() };
        let Ok((is_silent, is_down)) = netns.run_async(look).await else {
            return vec![PathProblem::InterfaceDown];
        };
        let mut problems = Vec::new();
        if is_silent {
            problems.push(PathProblem::NoNeighbour);
        }
        if is_down {
            problems.push(PathProblem::InterfaceDown);
        }
        problems
    }

    /// The MTU of the endpoint's interface. `None` for a virtual machine.
    pub(super) async fn mtu(&self) -> Option<u32> {
        let ifname = self.ifname.clone();
        self.netns.as_ref()?.run_async(move || swarm_kernel::mtu_if_up(&ifname)).await.ok()?.ok()?
    }

    /// The other end's address, in the IP version of the trace.
    fn other_ip(&self) -> Option<IpAddr> {
        self.observed.pair.other.ips().find(|ip| ip.is_ipv4() == self.is_ipv4)
    }

    /// True if this host has been told of an endpoint of the other host on this network. The guard accepts the other host only then.
    fn is_member(&self, host: &WorkerContext) -> bool {
        let Some(tunnel) = self.observed.tunnel else { return true };
        host.cluster.assignments.read(|assigned| {
            let on_network =
                assigned.endpoints.values().filter(|endpoint| endpoint.network == self.observed.pair.network);
            let mut peers = on_network.filter_map(|endpoint| assigned.peers.get(&endpoint.node));
            peers.any(|peer| peer.data_path_addr == tunnel.other)
        })
    }

    /// Whether a program in this host's sandbox listens on a port. `None` if that cannot be seen.
    pub(super) async fn listening(&self, ip: IpAddr, port: HostPort) -> Option<Listening> {
        listening_in(self.netns.as_ref()?, ip, port).await
    }
}

/// Whether a program in this namespace listens on a port.
pub(super) async fn listening_in(netns: &NetNs, ip: IpAddr, port: HostPort) -> Option<Listening> {
    let read = move || {
        let OpenSockets { listeners, ipv6_only } = OpenSockets::read();
        let listeners = listeners.into_iter().filter(|socket| socket.protocol == port.protocol);
        let ipv6_only = ipv6_only.into_iter().filter(|socket| socket.protocol == port.protocol);
        (
            listeners.map(|socket| socket.address).collect::<Vec<SocketAddr>>(),
            ipv6_only.map(|socket| socket.port).collect(),
        )
    };
    let (sockets, ipv6_only) = netns.run_async(read).await.ok()?;
    Some(listening(&sockets, &ipv6_only, SocketAddr::new(ip, port.port)))
}

/// The capture points on this host that the packets pass.
fn sources(host: &WorkerContext, observed: &ObservedPair, port: PortName) -> Vec<CaptureSource> {
    let path = host.config.netns_dir().join(OverlayNs::of(observed.pair.network).to_string());
    let Ok(netns) = NetNs::open(&path) else { return Vec::new() };
    let inside = |point, interface: String| {
        let (netns, interface) = (Some(netns.clone()), Some(interface));
        CaptureSource { point, netns, interface, encapsulation: None }
    };
    let mut sources = vec![inside(CapturePoint::Port, port.to_string())];
    if let Some(tunnel) = observed.tunnel {
        sources.push(inside(CapturePoint::Vxlan, VXLAN.into()));
        if !tunnel.is_encrypted {
            sources.push(CaptureSource {
                point: CapturePoint::Wire,
                netns: None,
                interface: None,
                encapsulation: Some(tunnel.encapsulation),
            });
        }
    }
    sources
}

/// The namespaces whose firewalls may drop the packets: the sandbox's, given with its interface, and the host's.
fn firewalls(sandbox: Option<(&NetNs, &str)>, tunnel: Option<VxlanTunnel>) -> Vec<RulePlace> {
    let inside = sandbox.map(|(netns, ifname)| RulePlace {
        netns: netns.clone(),
        is_inside: true,
        encapsulation: None,
        interface: Some(ifname.to_owned()),
    });
    // Rules cannot recognize the trace's packets once they are encrypted.
    let plain_tunnel = tunnel.filter(|tunnel| !tunnel.is_encrypted);
    let host = plain_tunnel.and_then(|tunnel| {
        let interface = swarm_kernel::interface_with(tunnel.own).ok().filter(|name| !name.is_empty());
        let interface = tunnel.wireguard_port.map(|_| TUNNEL_DEVICE.to_owned()).or(interface);
        let (netns, encapsulation) = (NetNs::current().ok()?, Some(tunnel.encapsulation));
        Some(RulePlace { netns, is_inside: false, encapsulation, interface })
    });
    inside.into_iter().chain(host).collect()
}

/// True if the sandbox sent from a MAC or an address that is not its own.
fn is_source_refused(seen: &[CapturedPacket], observed: &ObservedPair) -> bool {
    let endpoint = &observed.pair.own;
    // The sender's sandbox sends the requests, and the receiver's sends the answers.
    let is_own = |captured: &CapturedPacket| {
        if observed.is_sender { !captured.packet.is_answer } else { captured.packet.is_answer }
    };
    let mut sent = seen.iter().filter(|captured| captured.point == CapturePoint::Port && is_own(captured));
    let has_own_source = |captured: &CapturedPacket| {
        captured.source_mac.is_none_or(|mac| mac == endpoint.mac)
            && endpoint.ips().any(|ip| ip == captured.packet.from)
    };
    !sent.all(has_own_source)
}

/// Returns the problem, if any, that keeps this host from sending to the other one.
fn problem_between(tunnel: &VxlanTunnel) -> Option<PathProblem> {
    match swarm_kernel::outgoing_vxlan(&tunnel.flow()) {
        Ok(RouteTo::Leads(way)) => {
            let next_hop = way.via.unwrap_or(tunnel.other);
            swarm_kernel::is_silent(next_hop).unwrap_or_default().then_some(PathProblem::SilentNextHop)
        }
        Ok(RouteTo::Missing | RouteTo::Refuses) => Some(PathProblem::NoRoute),
        Err(error) => {
            tracing::debug!(%error, "cannot look up the route to another host");
            None
        }
    }
}
