//! Sends and answers the probes of the tunnels. `swarm_health::tunnels` decides when, and judges them.

use crate::WorkerConfig;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_health::tunnels::{ETHERTYPE, PeerPlace, PeerProbes, Probe, ProbeRoute};
use swarm_kernel::PathSocket;
use swarm_kernel::wireguard::ProbeSender;
use swarm_model::{EncryptionPhase, GOSSIP_PORT, MacAddr, MemberTunnel, NodeId, TunnelKey, mac_for_id};
use swarm_overlay::esp::Mark;
use swarm_overlay::tunnels::{ObservedPeer, TunnelTarget};

/// After this many frames, the keeper gets its turn.
const MAX_FRAMES: usize = 1024;

pub(super) struct Prober {
    pub tunnels: PeerProbes,
    /// Has peers only while a switch compares the two routes.
    pub clear: PeerProbes,
    /// Has peers only before the traffic leaves the tunnels.
    pub gossip: PeerProbes,
    target: Arc<TunnelTarget>,
    own_mac: MacAddr,
    netns_dir: PathBuf,
    receiver: Option<PathSocket>,
    sender: ProbeSender,
}

impl Prober {
    pub fn new(config: &WorkerConfig, target: Arc<TunnelTarget>) -> Self {
        let mut prober = Self {
            tunnels: PeerProbes::default(),
            clear: PeerProbes::default(),
            gossip: PeerProbes::default(),
            target: target.clone(),
            own_mac: mac_for_id(config.node),
            netns_dir: config.netns_dir(),
            receiver: None,
            sender: ProbeSender::default(),
        };
        prober.follow(target);
        prober
    }

    pub fn follow(&mut self, target: Arc<TunnelTarget>) {
        let place = |peer: &MemberTunnel| PeerPlace::of(target.nat_gateway(), peer.identity.nat_gateway);
        let peers = target.peers.iter().map(|(node, peer)| (*node, place(peer))).collect();
        self.tunnels.follow(&peers);
        if target.encryption != self.target.encryption {
            self.clear = PeerProbes::default();
            self.gossip = PeerProbes::default();
        }
        if matches!(target.encryption.phase, EncryptionPhase::Probe | EncryptionPhase::ProbeClear) {
            self.clear.follow(&peers);
        }
        if target.encryption.phase == EncryptionPhase::ProbeClear {
            self.gossip.follow(&peers);
        }
        self.target = target;
    }

    pub fn note_device(&mut self, observed: &BTreeMap<TunnelKey, ObservedPeer>) {
        let now_ms = swarm_os::now_ms();
        for (node, peer) in &self.target.peers {
            let held = observed.get(&peer.identity.key);
            let handshake_age_ms = held.and_then(|held| Some(now_ms.saturating_sub(held.handshake_ms?)));
            self.tunnels.note_device(node, held.map_or(0, |held| held.received_bytes), handshake_age_ms);
        }
    }

    pub async fn send_due(&mut self, is_new_round: bool) {
        if self.receiver.as_ref().is_none_or(|socket| !socket.is_current()) {
            self.receiver = PathSocket::open(&self.netns_dir, ETHERTYPE).await.unwrap_or_default();
        }
        for route in ProbeRoute::ALL {
            let probes = self.probes_on(route);
            for node in if is_new_round { probes.next_round() } else { probes.take_due() } {
                self.send(node, Probe { from: self.own_mac, is_answer: false, route });
            }
        }
    }

    /// Handles the frames that arrive. It can be canceled at any time.
    pub async fn serve(&mut self) {
        for _ in 0..MAX_FRAMES {
            let Some(socket) = &mut self.receiver else { return std::future::pending().await };
            match socket.receive().await.as_deref().map(Probe::decode) {
                Ok(Some(probe)) => self.handle(probe),
                Ok(None) => {}
                Err(_) => self.receiver = None,
            }
        }
    }

    pub fn handle(&mut self, probe: Probe) {
        let sender = self.probes_on(probe.route).receive(probe.from, probe.is_answer);
        if let Some(node) = sender.filter(|_| !probe.is_answer) {
            self.send(node, Probe { from: self.own_mac, is_answer: true, ..probe });
        }
    }

    fn probes_on(&mut self, route: ProbeRoute) -> &mut PeerProbes {
        match route {
            ProbeRoute::Tunnel => &mut self.tunnels,
            ProbeRoute::Clear => &mut self.clear,
            ProbeRoute::Gossip => &mut self.gossip,
        }
    }

    fn send(&mut self, node: NodeId, probe: Probe) {
        let Some(peer) = self.target.peers.get(&node) else { return };
        let vxlan = |ip| SocketAddr::new(ip, self.target.data_path_port);
        // Like gossip, its probes leave the source address to the kernel.
        let any = IpNet::new_assert(peer.control_addr, 0).network();
        let (from, to, mark) = match probe.route {
            ProbeRoute::Tunnel => (self.target.addr, vxlan(peer.identity.addr), Mark::TUNNEL_PROBE),
            ProbeRoute::Clear => (self.target.addr, vxlan(peer.outer_addr), Mark::CLEAR_PROBE),
            ProbeRoute::Gossip => (any, SocketAddr::new(peer.control_addr, GOSSIP_PORT), Mark::CLEAR_PROBE),
        };
        if let Err(error) = self.sender.send(from, to, mark, &probe.encode(mac_for_id(node))) {
            tracing::debug!(%error, %to, "could not send a tunnel probe");
        }
    }
}
