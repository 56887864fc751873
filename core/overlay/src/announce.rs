//! Tells the sandboxes on a network when an address has a new MAC.
//!
//! A kernel remembers a neighbor's MAC for up to 48 s, and frames to an old MAC are lost. Usually there is nothing
//! to announce, because MACs are derived from addresses. The next endpoint with the same address has the same MAC,
//! and an endpoint that moves to another host keeps its MAC. The MAC differs if a user has requested one (`--mac`),
//! and for the IPv6 addresses of endpoints that also have an IPv4 address. In these cases each host tells its own
//! sandboxes, by gratuitous ARP or by an unsolicited neighbor advertisement.

use crate::virtual_machine::checksum;
use crate::{PortName, Segment};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use swarm_model::{MacAddr, mac_for_ip};

/// The maximum number of announcements at a time, because each frame goes to every sandbox on the bridge. If more
/// addresses change, sandboxes discover the rest themselves.
const MAX_ANNOUNCEMENTS: usize = 512;

/// Returns the addresses whose MAC may differ from what sandboxes here remember, with their new MACs. `neighbours`:
/// the changed addresses of endpoints on other hosts.
pub(crate) fn announcements(
    have: &Segment,
    want: &Segment,
    changed_ports: &BTreeSet<&PortName>,
    neighbours: &BTreeSet<IpAddr>,
) -> Vec<(IpAddr, MacAddr)> {
    // First the addresses that ports had, then those that they get.
    let mut changed: BTreeSet<IpAddr> = changed_addresses(changed_ports, have, want).collect();
    changed.extend(changed_addresses(changed_ports, want, have));
    changed.extend(neighbours);
    if changed.is_empty() {
        return Vec::new();
    }
    let (macs_before, macs_after) = (port_macs(have, changed_ports), port_macs(want, changed_ports));
    // Before or after the change, an address may have no endpoint. Then the MAC derived from the address is assumed:
    // an earlier endpoint probably had that MAC, or the next one will probably get it.
    let before = |ip: IpAddr| {
        macs_before.get(&ip).or_else(|| have.neighbours.get(&ip)).copied().unwrap_or(mac_for_ip(ip))
    };
    let after = |ip: IpAddr| {
        macs_after.get(&ip).or_else(|| want.neighbours.get(&ip)).copied().unwrap_or(mac_for_ip(ip))
    };
    // A wrong neighbor entry may be removed for an address that an unchanged local port has. The MAC of that address
    // stays the same, so it is not announced.
    let is_on_unchanged_port = |ip: &IpAddr| {
        !macs_after.contains_key(ip) && want.ports.values().any(|port| port.allowed.contains(ip))
    };
    let with_new_mac =
        changed.iter().copied().filter(|ip| before(*ip) != after(*ip) && !is_on_unchanged_port(ip));
    with_new_mac.take(MAX_ANNOUNCEMENTS).map(|ip| (ip, after(ip))).collect()
}

/// The addresses of the ports in `segment` that `other` lacks, or has with another MAC or other addresses.
fn changed_addresses<'s>(
    changed_ports: &'s BTreeSet<&'s PortName>,
    segment: &'s Segment,
    other: &'s Segment,
) -> impl Iterator<Item = IpAddr> + 's {
    let ports = changed_ports.iter().filter_map(move |name| {
        let port = segment.ports.get(name)?;
        let is_same = other.ports.get(name).is_some_and(|counterpart| {
            counterpart.link.mac == port.link.mac && counterpart.allowed == port.allowed
        });
        (!is_same).then_some(port)
    });
    // A link-local address is made from the MAC, so its MAC never changes.
    let is_link_local = |ip: &IpAddr| matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local());
    ports.flat_map(|port| port.allowed.iter().copied()).filter(move |ip| !is_link_local(ip))
}

/// The MAC of each address of these ports.
fn port_macs(segment: &Segment, ports: &BTreeSet<&PortName>) -> BTreeMap<IpAddr, MacAddr> {
    let allowed = ports.iter().flat_map(|name| segment.allowed_of(name));
    allowed.map(|element| (element.ip, element.mac)).collect()
}

/// The Ethernet frame that announces the MAC of an address to all on the link.
pub fn frame(ip: IpAddr, mac: MacAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => gratuitous_arp(ip, mac),
        IpAddr::V6(ip) => unsolicited_advertisement(ip, mac),
    }
}

/// An ARP request for one's own address (RFC 5227 §3).
fn gratuitous_arp(ip: Ipv4Addr, mac: MacAddr) -> Vec<u8> {
    const ETHERNET_AND_IPV4_REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
    const BROADCAST: [u8; 6] = [0xff; 6];
    const ETHERTYPE_ARP: [u8; 2] = [8, 6];
    const UNKNOWN_MAC: [u8; 6] = [0; 6];
    let ip = ip.octets();
    [&BROADCAST[..], &mac.0, &ETHERTYPE_ARP, &ETHERNET_AND_IPV4_REQUEST, &mac.0, &ip, &UNKNOWN_MAC, &ip]
        .concat()
}

/// A neighbor advertisement (RFC 4861 §4.4) with the flag to override existing entries.
fn unsolicited_advertisement(ip: Ipv6Addr, mac: MacAddr) -> Vec<u8> {
    const ICMPV6: u8 = 58;
    const LENGTH: u8 = 32;
    let all_nodes = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).octets();
    let ip = ip.octets();
    let advertisement = |sum: [u8; 2]| {
        // Type and code; then the flags, the target, and its link-layer address as an option.
        [&[136u8, 0][..], &sum, &[0x20, 0, 0, 0], &ip, &[2, 1], &mac.0].concat()
    };
    // The checksum covers a pseudo-header (RFC 8200 §8.1) and the message with a checksum of 0.
    let checksummed =
        [&ip[..], &all_nodes, &[0, 0, 0, LENGTH, 0, 0, 0, ICMPV6], &advertisement([0; 2])].concat();
    // IPv6, with the hop limit 255 that neighbor discovery requires.
    let header = [0x60, 0, 0, 0, 0, LENGTH, ICMPV6, 255];
    // To the multicast MAC of all nodes, with the EtherType of IPv6.
    let ethernet = [&[0x33, 0x33, 0, 0, 0, 1][..], &mac.0, &[0x86, 0xdd]].concat();
    [&ethernet[..], &header, &ip, &all_nodes, &advertisement(checksum(&checksummed).to_be_bytes())].concat()
}
