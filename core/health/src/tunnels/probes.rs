//! Decides when to probe each peer, and what its silence means.
//!
//! Probes are answered by the peer's daemon, and WireGuard's keepalives by its kernel. So a peer whose daemon is away counts as
//! unreachable only if the device receives nothing from it either. Time is counted in rounds, so that a stall of this host blames no peer.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{MacAddr, NodeId, PathFault, mac_for_id};

pub const ROUND_MS: u64 = 500;
/// The rounds between two probes of a working tunnel.
const IDLE_ROUNDS: u64 = 10;
/// With many peers, that interval grows, so that a round has about this many probes.
const PROBES_PER_ROUND: u64 = 10;
/// Longer than the five seconds after which WireGuard repeats a handshake.
const FAULT_ROUNDS: u64 = 14;
/// An examination waits this long for a tunnel that has worked.
const EXAMINATION_ROUNDS: u64 = 3;
/// Longer than the ten seconds after which WireGuard responds to a packet with a keepalive.
const SILENCE_ROUNDS: u64 = 26;
/// After this long, a silent peer is probed as seldom as a working one. It sends a probe itself when it returns.
const RETRY_ROUNDS: u64 = 120;
/// WireGuard rejects a session after this time.
const SESSION_MS: u64 = 180_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelState {
    Connecting,
    Connected,
    /// The peer has reported no key.
    Keyless,
    Failed(PathFault),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PeerPlace {
    #[default]
    Reachable,
    /// Only the peer can open the tunnel. If this host has rebooted, the peer needs some time to notice that.
    BehindNat,
    /// This host is behind another NAT gateway.
    Apart,
}

impl PeerPlace {
    pub fn of(own_gateway: Option<IpAddr>, peer_gateway: Option<IpAddr>) -> Self {
        match (own_gateway, peer_gateway) {
            (None, Some(_)) => Self::BehindNat,
            (Some(own), Some(other)) if own != other => Self::Apart,
            _ => Self::Reachable,
        }
    }
}

/// The probes of all peers on one route.
#[derive(Debug, Default)]
pub struct PeerProbes {
    round: u64,
    examined_at: Option<u64>,
    peers: BTreeMap<NodeId, Peer>,
    by_mac: BTreeMap<MacAddr, NodeId>,
}

/// All times are rounds.
#[derive(Debug, Default)]
struct Peer {
    place: PeerPlace,
    has_answered: bool,
    due_at: u64,
    /// The first probe that has no answer.
    waiting_since: Option<u64>,
    /// The peer's own last probe.
    heard_at: Option<u64>,
    has_session: bool,
    received_bytes: u64,
    received_at: u64,
}

impl PeerProbes {
    pub fn follow(&mut self, peers: &BTreeMap<NodeId, PeerPlace>) {
        self.peers.retain(|node, _| peers.contains_key(node));
        for (node, place) in peers {
            self.peers.entry(*node).or_default().place = *place;
        }
        self.by_mac = peers.keys().map(|node| (mac_for_id(*node), *node)).collect();
    }

    /// Returns the peers to probe.
    pub fn next_round(&mut self) -> Vec<NodeId> {
        self.round += 1;
        self.take_due()
    }

    /// Between two rounds, these are the new peers and those of an examination.
    pub fn take_due(&mut self) -> Vec<NodeId> {
        let idle = self.idle_rounds();
        let mut due = Vec::new();
        for (node, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.due_at <= self.round) {
            let waited = self.round - *peer.waiting_since.get_or_insert(self.round);
            peer.due_at = self.round + if waited < RETRY_ROUNDS { 1 } else { idle };
            due.push(*node);
        }
        due
    }

    fn idle_rounds(&self) -> u64 {
        IDLE_ROUNDS.max(self.peers.len() as u64 / PROBES_PER_ROUND)
    }

    /// Returns the sender, if it is a peer.
    pub fn receive(&mut self, from: MacAddr, is_answer: bool) -> Option<NodeId> {
        let idle = self.idle_rounds();
        let node = *self.by_mac.get(&from)?;
        let peer = self.peers.get_mut(&node)?;
        if is_answer {
            peer.has_answered = true;
            peer.waiting_since = None;
            peer.due_at = self.round + idle;
            return Some(node);
        }
        // The peer's daemon is back, and has had no chance to answer.
        if peer.waited(self.round) > 0 && !peer.is_heard(self.round, idle) {
            peer.waiting_since = Some(self.round);
            peer.due_at = self.round;
        }
        peer.heard_at = Some(self.round);
        Some(node)
    }

    /// Records what the WireGuard device knows about a peer.
    pub fn note_device(&mut self, node: &NodeId, received_bytes: u64, handshake_age_ms: Option<u64>) {
        let Some(peer) = self.peers.get_mut(node) else { return };
        peer.has_session = handshake_age_ms.is_some_and(|age| age < SESSION_MS);
        if core::mem::replace(&mut peer.received_bytes, received_bytes) < received_bytes {
            peer.received_at = self.round;
        }
    }

    /// Makes all peers due, and judges them sooner.
    pub fn examine(&mut self) {
        self.examined_at = Some(self.round);
        self.peers.values_mut().for_each(|peer| peer.due_at = 0);
    }

    pub fn is_examining(&self) -> bool {
        self.examined_at.is_some_and(|at| self.round - at < EXAMINATION_ROUNDS)
            && self.peers.values().any(|peer| peer.waiting_since.is_some() || peer.due_at == 0)
    }

    /// True if a peer has lately stopped answering, so that the device's counters matter.
    pub fn has_doubts(&self) -> bool {
        self.peers.values().any(|peer| (1..RETRY_ROUNDS).contains(&peer.waited(self.round)))
    }

    pub fn states(&self) -> BTreeMap<NodeId, TunnelState> {
        self.peers.iter().map(|(node, peer)| (*node, self.state_of(peer))).collect()
    }

    fn state_of(&self, peer: &Peer) -> TunnelState {
        let is_examined = peer.has_answered && self.examined_at >= peer.waiting_since;
        if peer.waited(self.round) < if is_examined { EXAMINATION_ROUNDS } else { FAULT_ROUNDS } {
            return if peer.has_answered { TunnelState::Connected } else { TunnelState::Connecting };
        }
        // The first reading after the probe still counts earlier packets.
        let has_received = peer.waiting_since.is_some_and(|since| peer.received_at > since + 1);
        TunnelState::Failed(if peer.is_heard(self.round, self.idle_rounds()) {
            PathFault::Unanswered
        } else if has_received && !peer.is_silent(self.round) {
            PathFault::Blocked
        } else if peer.place == PeerPlace::Apart {
            PathFault::Apart
        } else {
            PathFault::Lost
        })
    }

    /// The peers whose containers cannot be reached.
    pub fn unreachable(&self) -> BTreeSet<NodeId> {
        self.peers.iter().filter(|(_, peer)| self.is_unreachable(peer)).map(|(node, _)| *node).collect()
    }

    fn is_unreachable(&self, peer: &Peer) -> bool {
        if peer.waited(self.round) < FAULT_ROUNDS {
            return peer.place != PeerPlace::Reachable && !peer.has_answered && !peer.has_session;
        }
        peer.is_heard(self.round, self.idle_rounds()) || peer.is_silent(self.round)
    }
}

impl Peer {
    fn waited(&self, round: u64) -> u64 {
        self.waiting_since.map_or(0, |since| round - since)
    }

    /// True if its probes keep arriving while it gives no answer.
    fn is_heard(&self, round: u64, idle: u64) -> bool {
        self.heard_at >= self.waiting_since && self.heard_at.is_some_and(|at| round - at <= idle + 2)
    }

    fn is_silent(&self, round: u64) -> bool {
        // With fewer probes and readings, the keepalives are further apart.
        let limit = SILENCE_ROUNDS + if self.waited(round) < RETRY_ROUNDS { 0 } else { 2 * IDLE_ROUNDS };
        !self.has_session || self.waited(round).min(round - self.received_at) >= limit
    }
}
