//! Computes the MTU of an overlay network.
//!
//! A network has the same MTU on all its nodes: that of the node that accepts the smallest packets. Otherwise large
//! datagrams would be lost without an error. `paths` finds out what other nodes accept.

use crate::HostFacts;
use core::net::IpAddr;
use swarm_model::{LocalNetwork, Network, NetworkSpec, NodeAssignment};

const IPV4_HEADER: u32 = 20;
const IPV6_HEADER: u32 = 40;
/// Bytes that VXLAN adds over IPv4: IPv4 20 + UDP 8 + VXLAN 8 + inner Ethernet 14 (RFC 7348 §5).
pub const OVERHEAD_IPV4: u32 = 50;
/// Bytes that VXLAN adds over IPv6: IPv6 40 + UDP 8 + VXLAN 8 + inner Ethernet 14.
pub const OVERHEAD_IPV6: u32 = 70;

const MIN_MTU_IPV4: u32 = 576;
/// With a smaller MTU the kernel removes IPv6 from an interface (RFC 8200 §5).
const MIN_MTU_IPV6: u32 = 1280;
const MAX_MTU: u32 = 65_535;

/// ESP's header (SPI and sequence number, RFC 4303 §2) 8 and the initialization vector of AES-GCM (RFC 4106 §3.1) 8.
const ESP_BEFORE: u32 = 16;
/// ESP's Pad Length and Next Header fields, one byte each, at the end of the encrypted part.
const ESP_TRAILER: u32 = 2;
/// The encrypted part is a multiple of four bytes long (RFC 4303 §2.4).
const ESP_ALIGN: u32 = 4;
const ESP_ICV: u32 = 16;

/// UDP 8, header 16 and authentication tag 16.
const WIREGUARD_OVERHEAD: u32 = 40;
const WIREGUARD_BLOCK: u32 = 16;

/// The MTU of a cluster network on this host.
pub fn network_mtu(network: &Network, assigned: &NodeAssignment, facts: &HostFacts) -> u32 {
    let endpoints = assigned.endpoints.values().filter(|endpoint| endpoint.network == network.id);
    let nodes = endpoints.filter_map(|endpoint| assigned.peers.get(&endpoint.node));
    mtu_towards(nodes.map(|peer| peer.data_path_addr), network, assigned, facts)
}

/// Like [`network_mtu`], but takes the outer addresses of the other nodes on the network. All nodes come to the same
/// result.
pub(crate) fn mtu_towards(
    others: impl Iterator<Item = IpAddr>,
    network: &Network,
    assigned: &NodeAssignment,
    facts: &HostFacts,
) -> u32 {
    let smaller = &facts.smaller_mtus;
    let own = largest_vxlan_packet(assigned, facts);
    // Usually no node accepts less than this host. Then `others`, which may be long, is not read.
    let underlay = if smaller.is_empty() {
        own
    } else {
        others.filter_map(|vtep| smaller.get(&vtep)).copied().fold(own, u32::min)
    };
    let options = MtuOptions { encrypted: assigned.uses_esp(network), ..MtuOptions::of(&network.spec) };
    let tunneled_cap = options.cap.filter(|_| assigned.settings.encryption.phase.uses_tunnels());
    let underlay =
        tunneled_cap.map_or(underlay, |cap| underlay.min(tunnel_mtu_for_cap(cap, facts.data_path_addr)));
    overlay_mtu(underlay, facts.data_path_addr, options)
}

/// An operator lowers a network's MTU because a path is narrow, so encryption must not make the packets on the wire larger.
fn tunnel_mtu_for_cap(cap: u16, local: IpAddr) -> u32 {
    tunnel_mtu(u32::from(cap) + overhead(local, false), local)
}

/// The MTU of the interface through which this host's VXLAN packets leave.
pub fn largest_vxlan_packet(assigned: &NodeAssignment, facts: &HostFacts) -> u32 {
    if assigned.settings.encryption.phase.uses_tunnels() {
        tunnel_mtu(facts.underlay_mtu, facts.data_path_addr)
    } else {
        facts.underlay_mtu
    }
}

/// The MTU of the WireGuard device. It is a whole number of blocks, because a peer with a larger MTU pads its packets to those.
pub fn tunnel_mtu(underlay: u32, local: IpAddr) -> u32 {
    let room = underlay.min(MAX_MTU).saturating_sub(tunnel_overhead(local));
    (room - room % WIREGUARD_BLOCK).max(if local.is_ipv4() { MIN_MTU_IPV4 } else { MIN_MTU_IPV6 })
}

/// The bytes by which a packet grows between two hosts, without IPsec.
pub fn overhead(local: IpAddr, uses_tunnels: bool) -> u32 {
    let vxlan = if local.is_ipv4() { OVERHEAD_IPV4 } else { OVERHEAD_IPV6 };
    vxlan + if uses_tunnels { tunnel_overhead(local) } else { 0 }
}

fn tunnel_overhead(local: IpAddr) -> u32 {
    WIREGUARD_OVERHEAD + if local.is_ipv4() { IPV4_HEADER } else { IPV6_HEADER }
}

/// The MTU of an overlay whose packets leave from the address `local`, on a path that carries `underlay` bytes. The
/// result is never less than the inner IP version needs. On a narrower path the outer packet is fragmented.
pub fn overlay_mtu(underlay: u32, local: IpAddr, options: MtuOptions) -> u32 {
    let min_mtu = if options.ipv6 { MIN_MTU_IPV6 } else { MIN_MTU_IPV4 };
    let largest = largest_inner_packet(underlay, local, options.encrypted);
    largest.min(options.cap.map_or(MAX_MTU, u32::from)).clamp(min_mtu, MAX_MTU)
}

/// The options of a network that its MTU depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MtuOptions {
    pub cap: Option<u16>,
    pub ipv6: bool,
    pub encrypted: bool,
}

impl MtuOptions {
    pub fn of(spec: &NetworkSpec) -> Self {
        Self { cap: spec.mtu, ipv6: spec.ipv6, encrypted: spec.encrypted }
    }
}

/// The largest inner packet whose outer packet needs no fragments.
fn largest_inner_packet(underlay: u32, local: IpAddr, encrypted: bool) -> u32 {
    let (overhead, ip_header) =
        if local.is_ipv4() { (OVERHEAD_IPV4, IPV4_HEADER) } else { (OVERHEAD_IPV6, IPV6_HEADER) };
    if !encrypted {
        return underlay.saturating_sub(overhead);
    }
    // In transport mode, ESP follows the outer IP header and encrypts all the rest.
    let room = underlay.saturating_sub(ip_header + ESP_BEFORE + ESP_ICV);
    // Besides the inner packet, the encrypted part holds the trailer and the UDP, VXLAN and Ethernet headers.
    (room - room % ESP_ALIGN).saturating_sub(ESP_TRAILER + overhead - ip_header)
}

/// The MTU of one of the host's own networks. 0 means the MTU of the parent interface. Frames on a bridge stay on the
/// host, so any MTU works; the default is that of the host's uplink.
pub fn local_mtu(network: &LocalNetwork, facts: &HostFacts) -> u32 {
    let min_mtu = if network.spec.ipv6 { MIN_MTU_IPV6 } else { MIN_MTU_IPV4 };
    match (network.spec.mtu, &network.parent) {
        (Some(mtu), _) => mtu.into(),
        (None, Some(_)) => 0,
        (None, None) => facts.outside_mtu.clamp(min_mtu, MAX_MTU),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mtu_follows_the_underlay() {
        let (v4, v6) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1]));
        let overlay_mtu = |underlay, local, cap, ipv6| {
            overlay_mtu(underlay, local, MtuOptions { cap, ipv6, encrypted: false })
        };
        for (underlay, expected) in [(1280, 1230), (1450, 1400), (1500, 1450), (9000, 8950)] {
            assert_eq!(overlay_mtu(underlay, v4, None, false), expected);
        }
        assert_eq!(overlay_mtu(1500, v6, None, false), 1430);
        assert_eq!(overlay_mtu(1500, v4, Some(1300), false), 1300);
        assert_eq!(overlay_mtu(1500, v4, Some(9000), false), 1450, "the option cannot exceed the path");
        assert_eq!(overlay_mtu(1280, v4, None, true), 1280, "IPv6 needs 1280");
        assert_eq!(overlay_mtu(65_536, v4, None, false), 65_486);
    }

    #[test]
    fn padded_tunnel_packet_fits_the_underlay() {
        for (local, overhead, usual) in [("192.0.2.1", 60, 1440), ("fd00::1", 80, 1408)] {
            let local = local.parse().unwrap();
            assert_eq!(tunnel_mtu(1500, local), usual);
            assert!(
                (1360..9100)
                    .all(|underlay| tunnel_mtu(underlay, local).next_multiple_of(16) + overhead <= underlay)
            );
        }
    }

    /// Counts each byte by hand: the largest inner packet fits, and one byte more does not.
    #[test]
    fn esp_overhead_is_subtracted() {
        let outer = |inner: u32, ip: u32| {
            let clear = 8 + 8 + 14 + inner + 2;
            ip + 8 + 8 + clear.next_multiple_of(4) + 16
        };
        for (local, ip) in
            [(IpAddr::from([192, 0, 2, 1]), 20), (IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1]), 40)]
        {
            for underlay in 700..9100 {
                let inner = largest_inner_packet(underlay, local, true);
                assert!(
                    outer(inner, ip) <= underlay && outer(inner + 1, ip) > underlay,
                    "{underlay}: {inner}"
                );
            }
        }
        let mtu = |underlay| {
            overlay_mtu(
                underlay,
                IpAddr::from([192, 0, 2, 1]),
                MtuOptions { cap: None, ipv6: false, encrypted: true },
            )
        };
        assert_eq!([1280, 1450, 1500, 9000].map(mtu), [1196, 1364, 1416, 8916]);
    }
}
