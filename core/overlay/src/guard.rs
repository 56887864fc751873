//! The guard: the nftables table in the host's namespace that decides which VXLAN packets may leave and come in.
//!
//! No VXLAN device goes up before the guard covers its network, and the guard covers a network until its device is
//! gone. There is one table for all networks, loaded together with the first network or the gateway. It protects plain
//! networks too:
//! - Only VXLAN devices may send to the data-path port. The receiving kernel takes every datagram on that port with a
//!   known VNI as a frame of the network, and does not check what has sent it. So without this rule any program here
//!   could send frames into a network. The same holds for packets that got this host's address by translation on their
//!   way out.
//! - A network accepts packets only from the addresses of its own members.
//!
//! On encrypted networks the guard also marks packets for IPsec, and drops those that would leave or have arrived
//! without it. While the cluster's encryption is on, it drops the packets of all networks outside the WireGuard device instead.
//!
//! The rules are the same for all networks. The networks and their members are elements of sets, because the kernel
//! changes elements much faster than rules.
//!
//! Incoming packets are checked on input, after fragments are reassembled, because a first fragment may end before
//! the VNI.

use crate::fnv::Fnv;
use crate::rules::{Expected, RulesDigest, comment, table_removal};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::{self, Write};
use core::net::{IpAddr, Ipv4Addr};
use swarm_model::{EncryptionPhase, GOSSIP_PORT, TUNNEL_DEVICE, Vni};

/// The guard has a table of its own, because the tables of a network's segment are created and deleted with its
/// bridge.
pub const GUARD_TABLE: &str = "swarmd-wire";

/// IP protocol number.
const ESP: u8 = 50;

/// Matches every packet that has a link-layer header: no frame has the destination 00:00:00:00:00:00.
const FRAMED: &str = "@ll,0,48 != 0";

/// Matches the VNI in a VXLAN packet.
const VNI: &str = "@th,96,24";

/// No user has this ID, so `meta skuid != NO_USER` matches the packets of every program's socket.
const NO_USER: u32 = u32::MAX;

/// The values that the table is made from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guard {
    /// This host's outer address.
    pub vtep: IpAddr,
    /// The data-path port.
    pub port: u16,
    pub phase: EncryptionPhase,
    pub elements: BTreeSet<GuardElement>,
}

/// An element of one of the guard's sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GuardElement {
    /// An unencrypted network that exists on this host.
    Plain(Vni),
    Encrypted(Vni),
    /// The outer address of another node on a network.
    Member(Vni, IpAddr),
}

/// The set of a [`GuardElement`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuardSet {
    Plain,
    Encrypted,
    Members,
}

/// The chains and their hooks, in order.
const CHAINS: [(&str, &str); 6] = [
    ("own", "type filter hook output priority -160"),
    // Changing the mark makes the kernel look up the route again, and with it the IPsec policy.
    ("marking", "type route hook output priority -150"),
    // An encrypted packet passes here twice: before IPsec, and then as ESP.
    ("leaving", "type filter hook postrouting priority -150"),
    // After source translation (priority 100).
    ("translated", "type filter hook postrouting priority 150"),
    ("arriving", "type filter hook input priority -150"),
    // After reassembly (-400), and before the translation of published ports (-100).
    ("decrypted", "type filter hook prerouting priority -150"),
];

impl GuardSet {
    pub const ALL: [Self; 3] = [Self::Plain, Self::Encrypted, Self::Members];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Encrypted => "encrypted",
            Self::Members => "members",
        }
    }
}

impl GuardElement {
    pub fn vni(self) -> Vni {
        match self {
            Self::Plain(vni) | Self::Encrypted(vni) | Self::Member(vni, _) => vni,
        }
    }

    pub fn set(self) -> GuardSet {
        match self {
            Self::Plain(_) => GuardSet::Plain,
            Self::Encrypted(_) => GuardSet::Encrypted,
            Self::Member(..) => GuardSet::Members,
        }
    }
}

/// In the syntax of `nft`.
impl fmt::Display for GuardElement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(vni) | Self::Encrypted(vni) => write!(f, "{vni}"),
            Self::Member(vni, address) => write!(f, "{vni} . {address}"),
        }
    }
}

impl Guard {
    /// Stands for an existing table that is not as it should be.
    pub fn wrong() -> Self {
        Self {
            vtep: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            port: 0,
            phase: EncryptionPhase::Off,
            elements: BTreeSet::new(),
        }
    }

    pub fn covers(&self, vni: Vni) -> bool {
        [GuardElement::Plain(vni), GuardElement::Encrypted(vni)]
            .iter()
            .any(|element| self.elements.contains(element))
    }

    /// This guard without the given VNIs, which belong to other VXLAN devices of the host.
    pub fn without(&self, foreign: &BTreeSet<Vni>) -> Self {
        let kept = self.elements.iter().filter(|element| !foreign.contains(&element.vni()));
        Self { elements: kept.copied().collect(), ..*self }
    }

    /// The rules with their chains, in the order of [`CHAINS`].
    fn rules(&self) -> Vec<(&'static str, String)> {
        let (port, vtep) = (self.port, self.vtep);
        let family = if vtep.is_ipv4() { "ip" } else { "ip6" };
        let on_encrypted = format!("udp dport {port} {VNI} @{}", GuardSet::Encrypted.name());
        let has_encrypted =
            !self.phase.is_on() && self.elements.iter().any(|element| element.set() == GuardSet::Encrypted);
        let unless_tunneled = |side| {
            if self.phase.has_tunnels() { format!(" {side} != \"{TUNNEL_DEVICE}\"") } else { String::new() }
        };
        let esp_out = on_encrypted.clone() + &unless_tunneled("oifname");
        let esp_in = on_encrypted.clone() + &unless_tunneled("iifname");
        let mut rules = if self.phase.has_tunnels() { self.tunnel_rules(family) } else { Vec::new() };
        let mut put = |chain, rule: String| rules.push((chain, rule));
        // The next two rules let only VXLAN devices send to the port:
        // - Packets of our devices have no socket in this network namespace, so the second rule does not drop them.
        // - Packets of other devices keep the socket of the program that sent the frame (Linux 4.19). But they also
        //   keep the frame's link-layer header, so the first rule accepts them.
        // - A program's own datagram has a socket and no link-layer header yet, so the second rule drops it.
        // Testing the VNI instead would not work: if a datagram is segmented later (UDP_SEGMENT), only its first VNI
        // is visible here.
        put("own", format!("udp dport {port} {FRAMED} accept"));
        put("own", format!("udp dport {port} meta skuid != {NO_USER} drop"));
        // Every packet of the host passes these chains, so they exist only if they are needed.
        if has_encrypted {
            put("marking", format!("{esp_out} meta mark set {:#x}", Mark::DATA.0));
            put("leaving", format!("{esp_out} rt ipsec missing drop"));
            // ESP packets are excepted: they keep the mark, but IPsec is not applied to them again.
            let probe = format!("meta l4proto != {ESP} meta mark {:#x}", Mark::PROBE.0);
            put("leaving", format!("{probe} rt ipsec missing drop"));
        }
        // Drops a packet from elsewhere, such as a container, that got this host's address by source translation.
        // Other nodes would accept it as one from this node.
        put("translated", format!("udp dport {port} {family} saddr {vtep} ct status snat drop"));
        if has_encrypted {
            put("arriving", format!("{esp_in} meta secpath missing drop"));
        }
        let members = GuardSet::Members.name();
        put("arriving", format!("udp dport {port} {VNI} . {family} saddr @{members} accept"));
        put("arriving", format!("udp dport {port} {VNI} @{} drop", GuardSet::Plain.name()));
        put("arriving", format!("{on_encrypted} drop"));
        rules.sort_by_key(|(chain, _)| CHAINS.iter().position(|(name, _)| name == chain));
        rules
    }

    /// These come first in their chains.
    fn tunnel_rules(&self, family: &str) -> Vec<(&'static str, String)> {
        let Self { port, vtep, .. } = self;
        let mut rules = Vec::new();
        for mark in [Mark::TUNNEL_PROBE, Mark::CLEAR_PROBE] {
            rules.push(("own", format!("udp dport {port} meta mark {:#x} accept", mark.0)));
        }
        // An ICMP error would quote a decrypted packet, and leave outside the tunnel.
        let (icmp, quoted_udp_port) = if vtep.is_ipv4() {
            ("icmp", "@th,136,8 17 @th,240,16")
        } else {
            ("icmpv6", "@th,112,8 17 @th,400,16")
        };
        for kind in ["destination-unreachable", "time-exceeded"] {
            rules.push(("own", format!("{icmp} type {kind} {quoted_udp_port} {port} drop")));
        }
        if vtep.is_ipv6() {
            // The quoted packet of a failed reassembly has a fragment header.
            rules.push(("own", format!("icmpv6 type time-exceeded @th,112,8 44 @th,464,16 {port} drop")));
        }
        if self.phase.is_on() {
            for set in [GuardSet::Plain, GuardSet::Encrypted].map(GuardSet::name) {
                rules.push((
                    "leaving",
                    format!("udp dport {port} oifname != \"{TUNNEL_DEVICE}\" {VNI} @{set} drop"),
                ));
                rules.push((
                    "arriving",
                    format!("udp dport {port} iifname != \"{TUNNEL_DEVICE}\" {VNI} @{set} drop"),
                ));
            }
        }
        // The tunnel bypasses the provider's firewall, so it must lead to nothing else on this host or behind it.
        let decrypted = [
            format!("iifname != \"{TUNNEL_DEVICE}\" accept"),
            format!("{family} daddr != {vtep} drop"),
            format!("udp dport {port} accept"),
            format!("udp dport {GOSSIP_PORT} accept"),
            format!("tcp dport {GOSSIP_PORT} accept"),
            format!("tcp sport {GOSSIP_PORT} tcp flags & (syn | ack) != syn accept"),
            "drop".into(),
        ];
        rules.extend(decrypted.map(|rule| ("decrypted", rule)));
        rules
    }

    /// The digest and number of rules that an intact table shows in the kernel.
    pub fn expected(&self) -> Expected {
        let rules = self.rules();
        let mut digest = Fnv::new();
        rules.iter().for_each(|(chain, rule)| {
            digest.add(chain.as_bytes());
            digest.add(rule.as_bytes());
        });
        Expected { digest: RulesDigest(digest.value()), rules: rules.len() }
    }

    /// The text that creates the table, and fails if there is one.
    pub fn creation(&self) -> String {
        let digest = self.expected().digest;
        let rules = self.rules();
        let mut out = format!("create table inet {GUARD_TABLE}\ntable inet {GUARD_TABLE} {{\n");
        GuardSet::ALL.into_iter().for_each(|set| self.write_set(set, &mut out));
        for (chain, hook) in CHAINS {
            if !rules.iter().any(|(rule_chain, _)| *rule_chain == chain) {
                continue;
            }
            // Writing to a String cannot fail.
            let _ = writeln!(out, "  chain {chain} {{\n    {hook}; policy accept;");
            for (number, (rule_chain, rule)) in rules.iter().enumerate() {
                if *rule_chain == chain {
                    let _ = writeln!(out, "    {rule} comment \"{}\"", comment(digest, number));
                }
            }
            out.push_str("  }\n");
        }
        out.push_str("}\n");
        out
    }

    fn write_set(&self, set: GuardSet, out: &mut String) {
        let key = match set {
            GuardSet::Plain | GuardSet::Encrypted => VNI.to_string(),
            GuardSet::Members if self.vtep.is_ipv4() => format!("{VNI} . ip saddr"),
            GuardSet::Members => format!("{VNI} . ip6 saddr"),
        };
        let elements = self.elements.iter().filter(|element| element.set() == set).map(ToString::to_string);
        let elements = elements.collect::<Vec<_>>().join(", ");
        // Writing to a String cannot fail.
        let _ = writeln!(out, "  set {} {{\n    typeof {key}", set.name());
        if !elements.is_empty() {
            let _ = writeln!(out, "    elements = {{ {elements} }}");
        }
        out.push_str("  }\n");
    }

    /// The text that removes the table, whether or not it exists.
    pub fn removal() -> String {
        table_removal("inet", GUARD_TABLE)
    }
}

/// Our packet marks. A packet with one of the first two leaves through the IPsec policy for its mark, or not at all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(pub u32);

impl Mark {
    /// VXLAN packets of encrypted networks.
    pub const DATA: Self = Self(0x5e00_0001);
    /// Probes of IPsec.
    pub const PROBE: Self = Self(0x5e00_0002);
    /// Probes that go through the WireGuard device in every phase.
    pub const TUNNEL_PROBE: Self = Self(0x5e00_0003);
    /// Probes that bypass it.
    pub const CLEAR_PROBE: Self = Self(0x5f00_0003);
}

#[cfg(test)]
mod tests {
    use super::*;
    use GuardElement::{Encrypted, Member, Plain};

    fn vni(number: u32) -> Vni {
        Vni::new(number).unwrap()
    }

    fn guard(elements: &[GuardElement]) -> Guard {
        Guard {
            vtep: IpAddr::from([10, 0, 0, 1]),
            port: 4789,
            phase: EncryptionPhase::Off,
            elements: elements.iter().copied().collect(),
        }
    }

    #[test]
    fn more_networks_and_members_need_no_other_rules() {
        let member = Member(vni(4096), IpAddr::from([10, 0, 0, 2]));
        let (none, one) = (guard(&[]), guard(&[Plain(vni(4096)), member]));
        assert_eq!(none.expected(), one.expected());
        assert!(["ipsec", "secpath", "marking"].iter().all(|part| !one.creation().contains(part)));
        assert!(one.creation().contains("elements = { 4096 . 10.0.0.2 }"), "{}", one.creation());
        let encrypted = guard(&[Encrypted(vni(4097))]);
        assert_ne!(encrypted.expected().digest, one.expected().digest);
        assert_eq!(encrypted.creation().matches("comment").count(), encrypted.expected().rules);
    }

    #[test]
    fn vni_of_another_device_is_not_guarded() {
        let member = |number| Member(vni(number), IpAddr::from([10, 0, 0, 2]));
        let all =
            guard(&[Plain(vni(4096)), Encrypted(vni(4097)), Plain(vni(4098)), member(4096), member(4098)]);
        let foreign = [4096, 4097].map(vni).into();
        assert_eq!(all.without(&foreign), guard(&[Plain(vni(4098)), member(4098)]));
        assert!(all.covers(vni(4097)) && !all.without(&foreign).covers(vni(4097)));
        assert_eq!(all.without(&BTreeSet::new()), all);
    }
}
