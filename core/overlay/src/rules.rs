//! The nftables tables of a network's segment, as text for `nft -f`: the check on each port, and on the gateway also
//! forwarding and masquerade.
//!
//! **On every bridge** a port may send only from its own MAC and addresses, and only IP, ARP and neighbor discovery.
//! Every other EtherType, VLAN tags included, is dropped. So are router advertisements and redirects, because no
//! endpoint is a router.
//!
//! **On `ingress`, and where an endpoint has a policy,** further chains filter what the bridge forwards: see [`Filter`].
//!
//! **On the gateway** sandboxes reach each other only through published ports. Everything that leaves to the external
//! network is masqueraded. For that the host tracks all its connections; its own VXLAN packets are exempted
//! (`notrack`).
//!
//! The bridge port of a sandbox with published ports is not isolated, and may get back its own frames (hairpin). The
//! reason: if bridged packets are passed to the IP firewall, as Docker configures it, then a connection from one
//! sandbox to another through the host's address is translated inside the bridge and never leaves it. So sandboxes
//! are kept apart by another rule: each may send frames to the gateway only.

pub use crate::names::{SET_V4, SET_V6};

use crate::fnv::Fnv;
use crate::names::{GATEWAY_BRIDGE, GATEWAY_PORT_PREFIX, TABLE, VXLAN};
use crate::typed_rule::{Action, Condition, Rule};
use crate::{Filter, FilterElements, PortName, Scope, ingress};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::{self, Write};
use core::net::{IpAddr, Ipv4Addr};
use ipnet::Ipv4Net;
use swarm_model::{MacAddr, mac_for_ip};

/// Written into the comment of every rule, so that a missing, changed or outdated rule is noticed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RulesDigest(pub u32);

impl fmt::Debug for RulesDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// The values that the gateway's tables are made from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GatewaySettings {
    /// The gateway bridge's address and subnet.
    pub gateway_cidr: Ipv4Net,
    /// The outer address of this host's VXLAN packets.
    pub vtep: IpAddr,
    /// The outer UDP destination port of those packets.
    pub data_path_port: u16,
}

/// How rules change an address or a port of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Translation {
    /// The rule writes into the header. Recent kernels reject that in a network namespace that a user namespace owns.
    Rewrite,
    /// Works in every namespace, and needs connection tracking.
    Nat,
}

/// The tables of one scope: the values they are made from, and their version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// Only for the gateway. `None` on other bridges, and if observed tables match none of our versions.
    pub gateway_settings: Option<GatewaySettings>,
    pub filter: Option<Filter>,
    pub digest: RulesDigest,
}

impl Rules {
    pub fn of(scope: Scope, gateway_settings: Option<GatewaySettings>) -> Self {
        Self::new(scope, gateway_settings, None)
    }

    pub fn new(scope: Scope, gateway_settings: Option<GatewaySettings>, filter: Option<Filter>) -> Self {
        // The choice of translation is left to the kernel, so one digest stands for both.
        let digest = expected_with(scope, gateway_settings, filter, Translation::Rewrite).digest;
        Self { gateway_settings, filter, digest }
    }

    /// Stands for existing tables that are not as they should be.
    pub fn wrong() -> Self {
        Self { gateway_settings: None, filter: None, digest: RulesDigest(0) }
    }
}

const SOURCE: [&str; 7] = [
    "ether type ip iifname . ether saddr . ip saddr @v4 accept",
    "ether type arp iifname . ether saddr . arp saddr ip != @v4 drop",
    "ether type arp iifname . arp saddr ether . arp saddr ip @v4 accept",
    "icmpv6 type { nd-router-advert, nd-redirect } drop",
    // The target of an advertisement (RFC 4861 §4.4), as raw bytes because older nft has no name for it.
    "icmpv6 type nd-neighbor-advert iifname . ether saddr . @th,64,128 != @v6 drop",
    "ether type ip6 iifname . ether saddr . @nh,64,128 @v6 accept",
    "drop",
];

/// The port check. Its first rule accepts frames that do not come from a sandbox's port.
fn source_rules(
    scope: Scope,
    gateway_settings: Option<GatewaySettings>,
    filter: Option<Filter>,
) -> impl Iterator<Item = String> {
    let not_from_port = match scope {
        Scope::Gateway => format!("iifname != \"{GATEWAY_PORT_PREFIX}*\" accept"),
        Scope::Overlay(_) | Scope::Macvlan => format!("iifname \"{VXLAN}\" accept"),
    };
    let towards = gateway_settings.into_iter().flat_map(towards_gateway);
    let router = (filter == Some(Filter::Ingress)).then(ingress::router_source_rule);
    core::iter::once(not_from_port).chain(towards).chain(router).chain(SOURCE.into_iter().map(String::from))
}

/// Ports of the gateway may send frames to the gateway only, even if the bridge would pass them on to other ports.
///
/// The host may send an ARP request for a sandbox from any of the host's own addresses, and the sandbox must be able
/// to answer. So ARP answers are checked by their destination MAC.
fn towards_gateway(gateway_settings: GatewaySettings) -> [String; 3] {
    let gateway = gateway_settings.gateway_cidr.addr();
    let mac = mac_for_ip(gateway.into());
    [
        format!("arp operation request arp daddr ip != {gateway} drop"),
        format!("arp operation != request ether daddr != {mac} drop"),
        format!("ether type ip ether daddr != {mac} drop"),
    ]
}

/// Drops resets that would end healthy connections. Used on output, wherever connections are translated.
///
/// Connection tracking considers a segment far outside the window invalid and does not translate it back. The segment
/// then reaches a kernel that knows no such connection and answers with a reset. Such a reset has no ACK flag,
/// because the segment that it answers has one. A reset by which a program ends its own connection does have the ACK
/// flag, so it is not dropped. Dropping the resets on output, instead of the invalid segments on input, does not
/// affect the host's own connections.
pub(crate) fn false_resets() -> Rule {
    Rule::Typed(Vec::from([Condition::ResetWithoutAck, Condition::Invalid]), Action::Drop)
}

/// The chains of the gateway's `inet` table and their hooks, in order.
const CHAINS: [(&str, &str); 6] = [
    ("forward", "type filter hook forward priority -10"),
    ("nat", "type nat hook postrouting priority 100"),
    // Before connection tracking looks up the connection (priority -200).
    ("arriving", "type filter hook prerouting priority -300"),
    ("leaving", "type filter hook output priority -300"),
    ("requests", "type filter hook input priority 0"),
    ("answers", "type filter hook output priority 0"),
];

/// Remembers at which address a sandbox has called a UDP port of its host, by the sandbox's address and both ports.
///
/// A server that listens at all addresses answers from the gateway's, because that is the route's source. Clients drop
/// such answers, so the source is rewritten to the address that was called. Redirecting the requests to the gateway
/// would work too, but then servers and firewalls would see another destination.
const CALLED: &str = "map called { type ipv4_addr . inet_service . inet_service : ipv4_addr; size 65535; flags dynamic, timeout; timeout 2m; }";

/// The keys of [`CALLED`] whose last request did not go to the gateway's address. Only [`Translation::Nat`] needs them.
const NEEDS_NAT: &str = "set needs_nat { type ipv4_addr . inet_service . inet_service; size 65535; flags dynamic, timeout; timeout 2m; }";
/// The conntrack zone of answers that get the called address by NAT. Any number works that no other program uses.
const ANSWER_ZONE: u16 = 0x7377;

/// Each rule with its chain, in the order of [`CHAINS`].
fn gateway_rules(gateway_settings: GatewaySettings, translation: Translation) -> Vec<(&'static str, String)> {
    let GatewaySettings { gateway_cidr, vtep, data_path_port: port } = gateway_settings;
    let (subnet, bridge) = (gateway_cidr.trunc(), GATEWAY_BRIDGE);
    let family = if vtep.is_ipv4() { "ip" } else { "ip6" };
    let mut rules = Vec::from([
        // Published ports. Only this host's own rules redirect a connection.
        ("forward", format!("oifname \"{bridge}\" ct status dnat accept")),
        ("forward", format!("iifname \"{bridge}\" oifname \"{bridge}\" drop")),
        ("forward", format!("iifname \"{bridge}\" ip saddr != {subnet} drop")),
        // An invalid packet is not masqueraded. It would leave with the sandbox's own address, which nobody outside
        // can answer.
        ("forward", format!("iifname \"{bridge}\" ct state invalid drop")),
        ("forward", format!("iifname \"{bridge}\" accept")),
        // All other connections from outside into a sandbox are refused.
        ("forward", format!("oifname \"{bridge}\" ct state != {{ established, related }} drop")),
        ("nat", format!("ip saddr {subnet} oifname != \"{bridge}\" masquerade")),
        // Only this host's own packets. VXLAN packets that a sandbox itself sends to the external network are masqueraded.
        ("arriving", format!("udp dport {port} {family} daddr {vtep} notrack")),
        ("leaving", format!("udp dport {port} {family} saddr {vtep} notrack")),
        ("answers", false_resets().to_string()),
    ]);
    rules.extend(called_address_rules(gateway_cidr.addr(), translation));
    rules.sort_by_key(|(chain, _)| CHAINS.iter().position(|(name, _)| name == chain));
    rules
}

/// The rules that make UDP answers come from the address that the sandbox has called: see [`CALLED`].
fn called_address_rules(gateway: Ipv4Addr, translation: Translation) -> Vec<(&'static str, String)> {
    const REQUEST_KEY: &str = "ip saddr . udp sport . udp dport";
    const ANSWER_KEY: &str = "ip daddr . udp dport . udp sport";
    let from_sandbox = format!("iifname \"{GATEWAY_BRIDGE}\"");
    let remember = format!(
        "{from_sandbox} ip daddr != {gateway} meta l4proto udp ct direction original \
         update @called {{ {REQUEST_KEY} : ip daddr }}"
    );
    let from_gateway = format!("ip saddr {gateway} meta l4proto udp");
    match translation {
        Translation::Rewrite => Vec::from([
            ("requests", remember),
            // `ct state new` selects answers from the wrong address, because they belong to no tracked connection. If the
            // sandbox has called the gateway's address, the answer is tracked and stays as it is.
            ("answers", format!("{from_gateway} ct state new ip saddr set {ANSWER_KEY} map @called")),
        ]),
        // In the request's zone, the translated answer would collide with the request's entry, and NAT would change its port.
        Translation::Nat => Vec::from([
            ("requests", format!("{remember} update @needs_nat {{ {REQUEST_KEY} }}")),
            (
                "requests",
                format!(
                    "{from_sandbox} ip daddr {gateway} meta l4proto udp delete @needs_nat {{ {REQUEST_KEY} }}"
                ),
            ),
            ("leaving", format!("{from_gateway} {ANSWER_KEY} @needs_nat ct zone set {ANSWER_ZONE}")),
            ("nat", format!("{from_gateway} ct zone {ANSWER_ZONE} snat ip to {ANSWER_KEY} map @called")),
        ]),
    }
}

/// The digest and the number of rules that intact tables show in the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expected {
    pub digest: RulesDigest,
    pub rules: usize,
}

/// The tables are intact if they match the result for either [`Translation`].
pub fn expected(
    scope: Scope,
    gateway_settings: Option<GatewaySettings>,
    filter: Option<Filter>,
) -> [Expected; 2] {
    [Translation::Rewrite, Translation::Nat]
        .map(|translation| expected_with(scope, gateway_settings, filter, translation))
}

fn expected_with(
    scope: Scope,
    gateway_settings: Option<GatewaySettings>,
    filter: Option<Filter>,
    translation: Translation,
) -> Expected {
    let mut rules: Vec<String> = source_rules(scope, gateway_settings, filter).collect();
    rules.extend(filter.into_iter().flat_map(Filter::chains).flat_map(|(_, rules)| rules));
    if let Some(gateway_settings) = gateway_settings {
        rules.extend(gateway_rules(gateway_settings, translation).into_iter().map(|(_, rule)| rule));
    }
    let mut digest = Fnv::new();
    for rule in &rules {
        digest.add(rule.as_bytes());
    }
    Expected { digest: RulesDigest(digest.value()), rules: rules.len() }
}

/// The comment of rule `number`, counted from 0 over the whole text.
pub fn comment(digest: RulesDigest, number: usize) -> String {
    format!("swarmd {digest:?} {number}")
}

/// The text that creates the tables, together with `allowed`. It fails if the tables exist. To replace them, load it in one
/// transaction with [`removal`], so that no frame slips through between the old check and the new one, and no frame of an
/// allowed port is lost.
pub fn creation(
    scope: Scope,
    Rules { gateway_settings, filter, .. }: Rules,
    allowed: &[Allowed],
    admitted: &FilterElements,
    translation: Translation,
) -> String {
    let digest = expected_with(scope, gateway_settings, filter, translation).digest;
    let mut out = String::new();
    // Rules are numbered in the order of these calls, which must be the order in the text.
    let mut number = 0;
    let mut commented_line = |rule: String| {
        let line = format!("    {rule} comment \"{}\"\n", comment(digest, number));
        number += 1;
        line
    };
    let source: String = source_rules(scope, gateway_settings, filter).map(&mut commented_line).collect();
    let sets = filter.map(|filter| filter.declarations(admitted)).unwrap_or_default();
    // Writing to a String cannot fail.
    let _ = write!(
        out,
        "create table bridge {TABLE}\ntable bridge {TABLE} {{\n{sets}  set {SET_V4} {{\n    \
         type ifname . ether_addr . ipv4_addr\n{}  }}\n  \
         set {SET_V6} {{\n    typeof iifname . ether saddr . @nh,64,128\n{}  }}\n  chain source {{\n    \
         type filter hook prerouting priority -300; policy accept;\n{source}  }}\n",
        elements(allowed, IpAddr::is_ipv4),
        elements(allowed, IpAddr::is_ipv6),
    );
    for (index, (name, rules)) in filter.into_iter().flat_map(Filter::chains).enumerate() {
        let hook = if index == 0 { "    type filter hook forward priority 0; policy accept;\n" } else { "" };
        let rules: String = rules.into_iter().map(&mut commented_line).collect();
        let _ = write!(out, "  chain {name} {{\n{hook}{rules}  }}\n");
    }
    out.push_str("}\n");
    if let Some(gateway_settings) = gateway_settings {
        let rules = gateway_rules(gateway_settings, translation).into_iter();
        let rules: Vec<_> = rules.map(|(chain, rule)| (chain, commented_line(rule))).collect();
        let _ = writeln!(out, "create table inet {TABLE}\ntable inet {TABLE} {{\n  {CALLED}");
        if translation == Translation::Nat {
            let _ = writeln!(out, "  {NEEDS_NAT}");
        }
        for (chain, hook) in CHAINS {
            let _ = writeln!(out, "  chain {chain} {{\n    {hook}; policy accept;");
            for (_, line) in rules.iter().filter(|(rule_chain, _)| *rule_chain == chain) {
                out.push_str(line);
            }
            out.push_str("  }\n");
        }
        out.push_str("}\n");
    }
    out
}

/// The text that removes our tables, whether or not they exist.
pub fn removal(scope: Scope) -> String {
    let families: &[&str] = match scope {
        Scope::Gateway => &["bridge", "inet"],
        Scope::Overlay(_) => &["bridge"],
        Scope::Macvlan => &[],
    };
    families.iter().map(|family| table_removal(family, TABLE)).collect()
}

/// The text that removes a table, whether or not it exists: `nft` cannot delete a missing table, so it is created first.
pub fn table_removal(family: &str, table: &str) -> String {
    format!("table {family} {table} {{}}\ndelete table {family} {table}\n")
}

fn elements(allowed: &[Allowed], family: fn(&IpAddr) -> bool) -> String {
    let element = |a: &Allowed| match a.ip {
        IpAddr::V4(ip) => format!("\"{}\" . {} . {ip}", a.port, a.mac),
        IpAddr::V6(ip) => format!("\"{}\" . {} . {:#034x}", a.port, a.mac, ip.to_bits()),
    };
    let list: alloc::vec::Vec<String> = allowed.iter().filter(|a| family(&a.ip)).map(element).collect();
    if list.is_empty() { String::new() } else { format!("    elements = {{ {} }}\n", list.join(", ")) }
}

/// One element of the port check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Allowed {
    pub port: PortName,
    pub mac: MacAddr,
    pub ip: IpAddr,
}
