//! Computes the changes to the peers of the WireGuard device. A peer that stays keeps its session and the endpoint that it has roamed to.

use super::TunnelTarget;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use ipnet::IpNet;
use swarm_model::{MemberTunnel, NodeId, TunnelKey};

/// Shorter than the time for which NAT gateways remember a UDP flow.
const KEEPALIVE_S: u16 = 25;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedPeer {
    pub endpoint: Option<SocketAddr>,
    pub allowed: Vec<IpNet>,
    pub keepalive_s: u16,
    /// Milliseconds since 1970.
    pub handshake_ms: Option<u64>,
    pub received_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerChange {
    /// `None` leaves a value as it is.
    Put {
        key: TunnelKey,
        allowed: Option<IpAddr>,
        endpoint: Option<SocketAddr>,
        keepalive_s: u16,
    },
    Remove(TunnelKey),
}

/// `unreachable`: the peers whose present endpoints do not work.
pub fn peer_changes(
    target: &TunnelTarget,
    observed: &BTreeMap<TunnelKey, ObservedPeer>,
    unreachable: &BTreeSet<NodeId>,
) -> Vec<PeerChange> {
    let wanted: BTreeSet<TunnelKey> = target.peers.values().map(|peer| peer.identity.key).collect();
    let revoked = observed.keys().filter(|key| !wanted.contains(key));
    let mut changes: Vec<PeerChange> = revoked.copied().map(PeerChange::Remove).collect();
    for (node, peer) in &target.peers {
        changes.extend(change_of(target, peer, observed.get(&peer.identity.key), unreachable.contains(node)));
    }
    changes
}

fn change_of(
    target: &TunnelTarget,
    peer: &MemberTunnel,
    held: Option<&ObservedPeer>,
    is_unreachable: bool,
) -> Option<PeerChange> {
    let addr = peer.identity.addr;
    let assigned = SocketAddr::new(peer.reached_at(target.nat_gateway()), target.encryption.port);
    let keepalive_s = if target.nat_gateway().is_some() { KEEPALIVE_S } else { 0 };
    let has_addr = held.is_some_and(|held| held.allowed == [IpNet::from(addr)]);
    // At a gateway, the assigned port is only a guess.
    let trusts_learned = assigned.ip() != peer.outer_addr || (has_addr && !is_unreachable);
    let has_endpoint = held.is_some_and(|held| {
        held.endpoint == Some(assigned) || (trusts_learned && held.handshake_ms.is_some())
    });
    let is_right = has_addr && has_endpoint && held.is_some_and(|held| held.keepalive_s == keepalive_s);
    (!is_right).then_some(PeerChange::Put {
        key: peer.identity.key,
        allowed: (!has_addr).then_some(addr),
        endpoint: (!has_endpoint).then_some(assigned),
        keepalive_s,
    })
}
