//! Derives a host's WireGuard device, and the routes that lead VXLAN and gossip into it.
//!
//! VXLAN devices keep their source addresses, so only routes decide whether a packet is encrypted, and a switch recreates no
//! interface. The guard drops what a missing route would let out.

mod peers;
mod routing;

pub use peers::{ObservedPeer, PeerChange, peer_changes};
pub use routing::{
    BYPASS_BIT, PROBE_TABLE, RouteAction, Routing, RuleMatch, TRAFFIC_TABLE, TunnelRoute, TunnelRule,
};

use crate::HostFacts;
use crate::host_facts::can_send_to;
use crate::mtu::tunnel_mtu;
use alloc::collections::BTreeMap;
use core::net::IpAddr;
use swarm_model::{Encryption, MemberTunnel, NodeAssignment, NodeId, is_public};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TunnelTarget {
    pub encryption: Encryption,
    pub data_path_port: u16,
    /// This host's address inside the tunnels.
    pub addr: IpAddr,
    pub mtu: u32,
    /// This host's tunnel, as its peers know it.
    pub own: Option<MemberTunnel>,
    pub peers: BTreeMap<NodeId, MemberTunnel>,
    /// The addresses of the members that have no tunnel.
    pub keyless: BTreeMap<NodeId, IpAddr>,
}

impl TunnelTarget {
    /// `None` while encryption is off.
    pub fn derive(assigned: &NodeAssignment, facts: &HostFacts) -> Option<Self> {
        let encryption =
            Some(assigned.settings.encryption).filter(|encryption| encryption.phase.has_tunnels())?;
        let addr = facts.data_path_addr;
        let mut target = Self {
            encryption,
            data_path_port: assigned.settings.data_path_port,
            addr,
            mtu: tunnel_mtu(facts.underlay_mtu, addr),
            own: assigned.tunnel_of(&facts.node).copied(),
            peers: BTreeMap::new(),
            keyless: BTreeMap::new(),
        };
        let is_usable = |other: IpAddr| other != addr && can_send_to(addr, other);
        for member in assigned.members.values().filter(|member| member.node != facts.node) {
            if let Some(tunnel) = member.tunnel.as_deref().filter(|tunnel| is_usable(tunnel.identity.addr)) {
                target.peers.insert(member.node, *tunnel);
            } else if let Some(other) =
                member.path_target.as_ref().filter(|other| is_usable(other.data_path_addr))
            {
                target.keyless.insert(member.node, other.data_path_addr);
            }
        }
        Some(target)
    }

    pub fn nat_gateway(&self) -> Option<IpAddr> {
        self.own?.identity.nat_gateway
    }

    /// The source address of this host's WireGuard packets, as the peer sees it.
    pub fn addr_seen_by(&self, peer: &MemberTunnel) -> IpAddr {
        self.own.map_or(self.addr, |own| own.reached_at(peer.identity.nat_gateway))
    }

    /// A session can pass a proxy or gateway that the data path does not. So a node that is known to be reached directly stays so, and a
    /// public gateway does not count while all nodes use private addresses.
    pub fn may_be_behind_nat(&self, seen_at: IpAddr) -> bool {
        let is_known_direct =
            self.own.is_some_and(|own| own.identity.addr == self.addr && own.identity.nat_gateway.is_none());
        let mut others =
            self.peers.values().map(|peer| peer.outer_addr).chain(self.keyless.values().copied());
        let is_on_data_path = !is_public(seen_at) || others.any(is_public);
        !is_known_direct
            && is_on_data_path
            && !is_public(self.addr)
            && seen_at != self.addr
            && !seen_at.is_loopback()
    }
}

/// The source addresses that a member's VXLAN packets can have during a switch.
pub(crate) fn source_addresses(
    assigned: &NodeAssignment,
    node: &NodeId,
) -> impl Iterator<Item = IpAddr> + use<> {
    let tunnel = assigned.tunnel_of(node);
    let outer =
        tunnel.filter(|_| !assigned.settings.encryption.phase.is_on()).map(|tunnel| tunnel.outer_addr);
    tunnel.map(|tunnel| tunnel.identity.addr).into_iter().chain(outer)
}
