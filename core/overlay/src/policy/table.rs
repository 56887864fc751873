//! The nftables rules that enforce policies on the receiver's host.
//!
//! They are in the network's namespace, where a container cannot change them. A caller is identified by its MAC, which the port check of
//! its own host guarantees, and which is the same for IPv4 and IPv6. On a network with a policy, the MAC is derived from the endpoint's
//! ID, so a reused address has no permissions.
//!
//! The rules do not use connection tracking, which many kernels lack on bridges. A TCP connection
//! needs its SYN, so all other segments pass. For UDP, a set remembers where each protected endpoint has sent datagrams to.

use crate::names::{SET_V4, SET_V6};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

pub const SET_PROTECTED: &str = "protected";
pub const SET_ENFORCED: &str = "enforced";
pub const MAP_CALLERS: &str = "callers";
pub const MAP_CALLER_PORTS: &str = "caller_ports";
/// Has a counter for each port and [`RuleId`](super::RuleId).
pub const SET_COUNTS: &str = "counts";
/// Has a counter for each port, caller's MAC, protocol and destination port that no rule allows.
pub const SET_DENIED: &str = "denied";
/// How long an element stays in [`SET_DENIED`] after its last packet.
pub const DENIED_SECONDS: u64 = 3_600;

pub(crate) const SETS: [(&str, &str); 4] = [
    (SET_PROTECTED, "ifname"),
    (SET_ENFORCED, "ifname"),
    (MAP_CALLERS, "ifname . ether_addr : mark"),
    (MAP_CALLER_PORTS, "ifname . ether_addr . inet_proto . inet_service : mark"),
];

/// The sets that packets fill.
pub(crate) fn dynamic_sets() -> String {
    let sets = [
        ("udp_flows", "ifname . inet_service . ether_addr . inet_service", 131_072, 120),
        // The timeout removes the counters of ports that no longer exist.
        (SET_COUNTS, "ifname . mark", 16_384, 7 * 24 * 3_600),
        (SET_DENIED, "ifname . ether_addr . inet_proto . inet_service", 4_096, DENIED_SECONDS),
    ];
    let declare = |(name, key, size, seconds): (&str, &str, u32, u64)| {
        format!("  set {name} {{ type {key}; size {size}; flags dynamic, timeout; timeout {seconds}s; }}\n")
    };
    sets.map(declare).concat()
}

pub(crate) fn chains() -> Vec<(&'static str, Vec<String>)> {
    const ERRORS: &str = "destination-unreachable, time-exceeded, parameter-problem";
    let incoming = Vec::from([
        format!("meta l4proto udp iifname @{SET_PROTECTED} jump sent_udp"),
        format!("oifname != @{SET_PROTECTED} accept"),
        "tcp flags & (syn | ack) != syn accept".into(),
        "ether type arp accept".into(),
        // Only the first fragment has a port, and the others are useless without it.
        "ip frag-off & 0x1fff != 0 accept".into(),
        "ether type ip6 frag frag-off != 0 accept".into(),
        "meta l4proto udp oifname . th dport . ether saddr . th sport @udp_flows accept".into(),
        format!("icmp type {{ echo-reply, {ERRORS} }} accept"),
        format!(
            "icmpv6 type {{ echo-reply, {ERRORS}, packet-too-big, nd-neighbor-solicit, nd-neighbor-advert }} accept"
        ),
        // The bridge floods frames for a port that it has forgotten. They must not be counted here.
        format!(
            "ether type ip meta pkttype != {{ broadcast, multicast }} oifname . ether daddr . ip daddr != @{SET_V4} drop"
        ),
        format!(
            "ether type ip6 meta pkttype != multicast oifname . ether daddr . @nh,192,128 != @{SET_V6} drop"
        ),
        format!(
            "meta mark set oifname . ether saddr . meta l4proto . th dport map @{MAP_CALLER_PORTS} goto allowed"
        ),
        format!("meta mark set oifname . ether saddr map @{MAP_CALLERS} goto allowed"),
        // Every port gets broadcasts and multicasts, so they say nothing about who calls this one.
        "meta pkttype != { broadcast, multicast } jump count_denied".into(),
        format!("oifname @{SET_ENFORCED} drop"),
    ]);
    // A busy server would fill the set with its responses, so flows to allowed callers are left out. A rule cannot test a map for a key
    // on older kernels, but it ends if the key is missing.
    let sent_udp = Vec::from([
        format!("meta mark set iifname . ether daddr map @{MAP_CALLERS} meta mark set 0 return"),
        format!(
            "meta mark set iifname . ether daddr . meta l4proto . th sport map @{MAP_CALLER_PORTS} meta mark set 0 return"
        ),
        // Otherwise a caller that audit mode lets pass would be counted only once, and would still pass when the policy is enforced.
        format!(
            "iifname != @{SET_ENFORCED} iifname . ether daddr . meta l4proto . th sport @{SET_DENIED} return"
        ),
        "update @udp_flows { iifname . th sport . ether daddr . th dport }".into(),
    ]);
    // A rule also ends if its set is full, so no rule both counts and decides.
    let count = format!("update @{SET_COUNTS} {{ oifname . meta mark counter }}");
    let count_denied = Vec::from([
        format!("meta mark set 0 {count}"),
        format!(
            "meta l4proto {{ tcp, udp }} update @{SET_DENIED} {{ oifname . ether saddr . meta l4proto . th dport counter }}"
        ),
    ]);
    Vec::from([
        ("incoming", incoming),
        ("sent_udp", sent_udp),
        ("allowed", Vec::from([count, "meta mark set 0 accept".into()])),
        ("count_denied", count_denied),
    ])
}
