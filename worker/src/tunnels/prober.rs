//! Sends and answers the probes of the tunnels. `swarm_health::tunnels` decides when, and judges them.

use crate::WorkerConfig;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_health::tunnels::{ETHERTYPE, PeerProbes, Probe, ProbeRoute};
use swarm_kernel::PathSocket;
use swarm_kernel::wireguard::ProbeSender;
use swarm_model::{EncryptionPhase, MacAddr, NodeId, TunnelKey, mac_for_id};
use swarm_overlay::esp::Mark;
use swarm_overlay::tunnels::{ObservedPeer, TunnelTarget};

/// After this many frames, the keeper gets its turn.
const MAX_FRAMES: usize = 1024;

pub(super) struct Prober {
    pub tunnels: PeerProbes,
    /// Has peers only while a switch compares the two routes.
    pub clear: PeerProbes,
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
        let peers =
            target.peers.iter().map(|(node, peer)| (*node, target.is_behind_other_nat(peer))).collect();
        self.tunnels.follow(&peers);
        if target.encryption != self.target.encryption {
            self.clear = PeerProbes::default();
        }
        if matches!(target.encryption.phase, EncryptionPhase::Probe | EncryptionPhase::ProbeClear) {
            self.clear.follow(&peers);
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
        for route in [ProbeRoute::Tunnel, ProbeRoute::Clear] {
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

    fn handle(&mut self, probe: Probe) {
        let sender = self.probes_on(probe.route).receive(probe.from, probe.is_answer);
        if let Some(node) = sender.filter(|_| !probe.is_answer) {
            self.send(node, Probe { from: self.own_mac, is_answer: true, ..probe });
        }
    }

    fn probes_on(&mut self, route: ProbeRoute) -> &mut PeerProbes {
        match route {
            ProbeRoute::Tunnel => &mut self.tunnels,
            ProbeRoute::Clear => &mut self.clear,
        }
    }

    fn send(&mut self, node: NodeId, probe: Probe) {
        let Some(peer) = self.target.peers.get(&node) else { return };
        let (ip, mark) = match probe.route {
            ProbeRoute::Tunnel => (peer.identity.addr, Mark::TUNNEL_PROBE),
            ProbeRoute::Clear => (peer.outer_addr, Mark::CLEAR_PROBE),
        };
        let to = SocketAddr::new(ip, self.target.data_path_port);
        if let Err(error) = self.sender.send(self.target.addr, to, mark, &probe.encode(mac_for_id(node))) {
            tracing::debug!(%error, %to, "could not send a tunnel probe");
        }
    }
}
