//! The tables that keep containers from reaching each other over the engine's gateway bridge, past networks and policies.
//!
//! The engine isolates them only with `enable_icc=false`, its own iptables rules and `br_netfilter`. These tables need none of that.
//!
//! Not every kernel has `meta ibrname`, so a set lists the bridge's ports. A frame is dropped if either of its ports is listed, so a
//! new container cannot reach the running ones even before the set has its port. Between two new ports, the destination address
//! decides. The ports' `isolated` flag would break the hairpin connections that `br_netfilter` bridges.

use crate::GATEWAY_BRIDGE;
use crate::fnv::Fnv;
use crate::quote::quote;
use crate::rules::{Expected, RulesDigest, comment, table_removal};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;
use ipnet::IpNet;
use swarm_model::EngineGateway;

/// The name of one table of family `bridge`, and one of family `inet`.
pub const ISOLATION_TABLE: &str = "swarmd-isolation";
pub const PORT_SET: &str = "ports";
/// The engine names the ports of containers so. Any other port is an uplink that an operator has added.
pub const CONTAINER_PORT_PREFIX: &str = "veth";

/// Which bridges the rule for two new ports applies to.
#[derive(Debug, Clone, Copy)]
pub enum SubnetScope {
    /// While no daemon updates the tables, the engine may delete the bridge and give its subnet to another.
    OwnBridge,
    /// For a kernel without `meta ibrname`.
    AllBridges,
}

pub struct Isolation {
    /// Family `bridge` comes first.
    chains: [Chain; 3],
}

struct Chain {
    family: &'static str,
    name: &'static str,
    hook: &'static str,
    rules: Vec<String>,
}

impl Isolation {
    /// `None` if nft cannot express the bridge's name.
    pub fn of(gateway: &EngineGateway, scope: SubnetScope) -> Option<Self> {
        let bridge = quote(&gateway.bridge)?;
        let subnets = &gateway.subnets;
        Some(Self {
            chains: [bridged(&bridge, subnets, scope), routed(&bridge, gateway), hairpin(&bridge, subnets)],
        })
    }

    pub fn expected(&self) -> Expected {
        let rules = || self.chains.iter().flat_map(|chain| &chain.rules);
        let mut digest = Fnv::new();
        for rule in rules() {
            digest.add(rule.as_bytes());
        }
        Expected { digest: RulesDigest(digest.value()), rules: rules().count() }
    }

    /// The text that replaces both tables in one transaction.
    pub fn text(&self, ports: &BTreeSet<String>) -> String {
        let digest = self.expected().digest;
        let mut out = removal();
        // Writing to a String cannot fail.
        let _ = writeln!(out, "add table bridge {ISOLATION_TABLE}\nadd table inet {ISOLATION_TABLE}");
        let _ = writeln!(out, "add set bridge {ISOLATION_TABLE} {PORT_SET} {{ type ifname; }}");
        for port in ports.iter().filter_map(|port| quote(port)) {
            let _ = writeln!(out, "add element bridge {ISOLATION_TABLE} {PORT_SET} {{ {port} }}");
        }
        let mut numbers = 0..;
        for Chain { family, name, hook, rules } in &self.chains {
            let chain = format!("{family} {ISOLATION_TABLE} {name}");
            let _ = writeln!(out, "add chain {chain} {{ {hook}; policy accept; }}");
            for (rule, number) in rules.iter().zip(&mut numbers) {
                let _ = writeln!(out, "add rule {chain} {rule} comment \"{}\"", comment(digest, number));
            }
        }
        out
    }
}

/// The text that removes both tables, whether or not they exist.
pub fn removal() -> String {
    ["bridge", "inet"].map(|family| table_removal(family, ISOLATION_TABLE)).concat()
}

/// Runs before `br_netfilter` (priority -1), which changes the packet type.
fn bridged(bridge: &str, subnets: &[IpNet], scope: SubnetScope) -> Chain {
    let mut rules = Vec::from([
        // The frame was sent to the host, and `br_netfilter` has redirected it to the target of a published port.
        "meta pkttype host accept".into(),
        format!("iifname @{PORT_SET} oifname \"{CONTAINER_PORT_PREFIX}*\" drop"),
        format!("iifname \"{CONTAINER_PORT_PREFIX}*\" oifname @{PORT_SET} drop"),
    ]);
    let on_bridge = match scope {
        SubnetScope::OwnBridge => format!("meta ibrname {bridge} "),
        SubnetScope::AllBridges => String::new(),
    };
    let between_containers =
        format!("{on_bridge}iifname \"{CONTAINER_PORT_PREFIX}*\" oifname \"{CONTAINER_PORT_PREFIX}*\"");
    for subnet in subnets {
        rules.push(format!("{between_containers} {} daddr {subnet} drop", protocol(subnet)));
    }
    Chain { family: "bridge", name: "bridged", hook: "type filter hook forward priority -200", rules }
}

/// The host routes new connections to the bridge only for published ports.
fn routed(bridge: &str, gateway: &EngineGateway) -> Chain {
    let mut rules = Vec::from([format!("oifname != {bridge} accept"), "ct status dnat accept".into()]);
    // Without NAT, only the engine's own rules know which ports are published.
    // The bridges are listed, because `br-*` would miss those with a chosen name and match uplinks such as `br-ex`.
    let local = gateway.other_bridges.iter().map(String::as_str).chain([GATEWAY_BRIDGE]);
    let local = Vec::from_iter(local.filter_map(quote)).join(", ");
    let external = format!("iifname != {{ {bridge}, {local} }}");
    for (family, is_routed) in [("ipv4", gateway.is_ipv4_routed), ("ipv6", gateway.is_ipv6_routed)] {
        rules.extend(is_routed.then(|| format!("meta nfproto {family} {external} accept")));
    }
    rules.push("ct state { new, invalid } drop".into());
    Chain { family: "inet", name: "routed", hook: "type filter hook forward priority -10", rules }
}

/// The target of a published port cannot reply to its neighbor directly, so the connection gets the bridge's address as its source.
fn hairpin(bridge: &str, subnets: &[IpNet]) -> Chain {
    let masquerade = |subnet: &IpNet| {
        let family = protocol(subnet);
        format!("oifname {bridge} ct status dnat {family} saddr {subnet} masquerade")
    };
    let rules = subnets.iter().map(masquerade).collect();
    Chain { family: "inet", name: "hairpin", hook: "type nat hook postrouting priority 99", rules }
}

fn protocol(subnet: &IpNet) -> &'static str {
    if subnet.addr().is_ipv4() { "ip" } else { "ip6" }
}

#[cfg(test)]
#[test]
fn unlisted_ports_and_other_bridges_are_isolated() {
    let gateway = EngineGateway {
        subnets: ["172.30.0.0/24".parse().unwrap()].into(),
        is_ipv4_routed: true,
        other_bridges: ["br-1".into()].into(),
        ..EngineGateway::default()
    };
    let text = Isolation::of(&gateway, SubnetScope::OwnBridge).unwrap().text(&BTreeSet::new());
    let by_subnet =
        r#"ibrname "docker_gwbridge" iifname "veth*" oifname "veth*" ip daddr 172.30.0.0/24 drop"#;
    assert!(text.contains(by_subnet), "{text}");
    assert!(text.contains(r#"!= { "docker_gwbridge", "br-1", "swarm_gwbridge" } accept"#), "{text}");
}
