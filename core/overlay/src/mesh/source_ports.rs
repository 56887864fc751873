//! The table that chooses the source ports of packets that sandboxes send to the external network.
//!
//! Masquerading keeps a packet's source port if no other flow to the same peer has it. That is a problem
//! with programs that send from the port they listen on, as WireGuard and peer-to-peer networks do. Suppose a
//! sandbox has sent from port P to such a peer, and the peer then sends to port P of the host. Connection
//! tracking treats that packet as a reply and gives it to this sandbox, although it was meant for the program
//! that listens on P, or for the sandbox that publishes P.
//!
//! So packets from a port that is in use on the host leave from another one. Datagrams also avoid all ports
//! on which programs usually listen, because a program may begin to listen at any time.

use super::service::{Hop, Mesh};
use super::{SOURCE_PORTS_TABLE, Table};
use crate::GATEWAY_BRIDGE;
use crate::table::{Hook, Stage};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::SocketAddrV4;
use core::ops::RangeInclusive;
use ipnet::Ipv4Net;
use swarm_model::{HostPort, Protocol};

/// Runs before the rule that masquerades all other packets (priority 100).
const LEAVING: Hook = Hook::nat(Stage::Postrouting, 99);

/// Ports that only root can use. Some servers, such as those of NFS, accept no others.
const PRIVILEGED: RangeInclusive<u16> = 1..=1023;
const REGISTERED: RangeInclusive<u16> = 1024..=32_767;
/// The kernel gives these ports to programs that ask for no particular port. They also serve as replacements
/// for other source ports.
const TEMPORARY: RangeInclusive<u16> = 32_768..=u16::MAX;
/// The ports that replace privileged ones. The range leaves out the ports of well-known services.
const PRIVILEGED_FREE: RangeInclusive<u16> = 600..=1023;

impl Mesh {
    /// Returns `None` if no sandbox can send to the external network.
    ///
    /// `listening`: the ports on which programs of the host listen.
    pub fn source_ports_table(&self, listening: &BTreeSet<HostPort>) -> Option<Table> {
        if !self.has_way_out {
            return None;
        }
        let subnet = self.gateway_cidr?.trunc();
        let all_used = self.used_ports(listening);
        let mut rules = Vec::new();
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let used: BTreeSet<u16> =
                all_used.iter().filter(|port| port.protocol == protocol).map(|port| port.port).collect();
            let used_in = |ports: RangeInclusive<u16>| used.range(ports).map(ToString::to_string);
            let registered = match protocol {
                Protocol::Tcp => used_in(REGISTERED).collect(),
                Protocol::Udp => Vec::from([format!("{}-{}", REGISTERED.start(), REGISTERED.end())]),
            };
            let unprivileged: Vec<String> = registered.into_iter().chain(used_in(TEMPORARY)).collect();
            let exempt_sockets = self.sockets_keeping_their_port(protocol);
            if !exempt_sockets.is_empty() {
                rules.push(format!("ip saddr . {protocol} sport {{ {} }} return", exempt_sockets.join(", ")));
            }
            // A privileged port is replaced by a privileged one, any other by a temporary one.
            let privileged: Vec<String> = used_in(PRIVILEGED).collect();
            rules.extend(masquerade_rule(subnet, protocol, &privileged, widest_gap(&used, PRIVILEGED_FREE)));
            rules.extend(masquerade_rule(subnet, protocol, &unprivileged, widest_gap(&used, TEMPORARY)));
        }
        Some(Table::new(SOURCE_PORTS_TABLE).hooked("leaving", LEAVING, rules))
    }

    /// The published ports, and those on which programs of the host listen.
    pub fn used_ports(&self, listening: &BTreeSet<HostPort>) -> BTreeSet<HostPort> {
        self.services.keys().chain(listening).copied().collect()
    }

    /// The sockets of this host's sandboxes whose port is published under the same number. Their packets keep their
    /// source port, so that the peer sees the published port.
    fn sockets_keeping_their_port(&self, protocol: Protocol) -> Vec<String> {
        let of_protocol = self.services.iter().filter(|(port, _)| port.protocol == protocol);
        let targets = of_protocol.flat_map(|(port, service)| {
            let local = service.ingress.iter().filter_map(|(_, hop)| match hop {
                Hop::Local(to) => Some(*to),
                Hop::Ingress(_) => None,
            });
            let all = service.host.iter().map(|target| target.to).chain(local);
            all.filter(|to| to.port() == port.port)
        });
        let unique: BTreeSet<SocketAddrV4> = targets.collect();
        unique.into_iter().map(|to| format!("{} . {}", to.ip(), to.port())).collect()
    }
}

/// The rule that gives packets from the `replaced` ports one of the `free` ports. `None` if either is empty.
fn masquerade_rule(
    subnet: Ipv4Net,
    protocol: Protocol,
    replaced: &[String],
    free: Option<RangeInclusive<u16>>,
) -> Option<String> {
    if replaced.is_empty() {
        return None;
    }
    let (first, last) = free?.into_inner();
    let replaced = replaced.join(", ");
    Some(format!(
        "ip saddr {subnet} oifname != \"{GATEWAY_BRIDGE}\" {protocol} sport {{ {replaced} }} masquerade to :{first}-{last}"
    ))
}

/// The longest subrange of `within` without any of these ports.
fn widest_gap(used: &BTreeSet<u16>, within: RangeInclusive<u16>) -> Option<RangeInclusive<u16>> {
    let end = *within.end();
    // The first port of the next gap; `None` after port 65535.
    let mut next_free = Some(*within.start());
    let mut gaps = Vec::new();
    for port in used.range(within) {
        if let (Some(first), Some(last)) = (next_free, port.checked_sub(1)) {
            gaps.push(first..=last);
        }
        next_free = port.checked_add(1);
    }
    if let Some(first) = next_free {
        gaps.push(first..=end);
    }
    gaps.into_iter().filter(|gap| !gap.is_empty()).max_by_key(ExactSizeIterator::len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn widest_gap_has_only_free_ports(used: BTreeSet<u16>, ends: (u16, u16)) {
            let within = ends.0.min(ends.1)..=ends.0.max(ends.1);
            let is_free = |port: &u16| !used.contains(port);
            let free = within.clone().filter(is_free).count();
            let gap = widest_gap(&used, within.clone());
            prop_assert_eq!(gap.is_some(), free > 0);
            if let Some(gap) = gap {
                prop_assert!(gap.clone().all(|port| is_free(&port) && within.contains(&port)));
                prop_assert!(gap.len() * (used.len() + 1) >= free);
            }
        }
    }
}
