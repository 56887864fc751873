//! Finds the firewall rule that drops packets of a trace.
//!
//! A table of our own asks the kernel to report every rule that these packets pass (`meta nftrace`). The reports are
//! printed by `nft monitor trace`. Rules made by the old `iptables-legacy` are not reported.

use super::packet::{Encapsulation, Flow, PacketPattern};
use super::step::Rule;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::without_counters;

/// The table exists only while a trace looks for a rule.
const TABLE: &str = "swarmd-trace";
/// Before connection tracking and all common chains.
const PRIORITY: i32 = -350;
/// Chains at the hook `ingress` see packets before all others. Common ones have priorities around 0.
const INGRESS_PRIORITY: i32 = -500;
/// The outer UDP header, the VXLAN header and the inner Ethernet header, which come before the inner IP header.
const INNER_IP_OFFSET_BITS: u32 = 8 * (8 + 8 + 14);

/// The nft text that makes the kernel report the rules which the packets pass. `encapsulation`: given if the packets
/// are inside VXLAN packets there.
pub fn trace_rules(pattern: &PacketPattern, encapsulation: Option<&Encapsulation>) -> String {
    let rules = nftrace_rules(pattern, encapsulation);
    let chain = |name: &str| {
        format!(
            "  chain {name} {{\n    type filter hook {name} priority {PRIORITY}; policy accept;\n{rules}  }}\n"
        )
    };
    let remove_leftovers = end_trace_rules();
    format!("{remove_leftovers}table inet {TABLE} {{\n{}{}}}\n", chain("prerouting"), chain("output"))
}

/// The text that removes the table, whether or not it exists.
pub fn end_trace_rules() -> String {
    format!("table inet {TABLE} {{}}\ndelete table inet {TABLE}\n")
}

/// Like [`trace_rules`], for the chains of the families netdev and inet that see packets as soon as they arrive at an
/// interface.
pub fn ingress_rules(
    pattern: &PacketPattern,
    encapsulation: Option<&Encapsulation>,
    interface: &str,
) -> String {
    let rules = nftrace_rules(pattern, encapsulation);
    format!(
        "{}table netdev {TABLE} {{\n  chain ingress {{\n    type filter hook ingress device \"{interface}\" priority \
         {INGRESS_PRIORITY}; policy accept;\n{rules}  }}\n}}\n",
        end_ingress_rules()
    )
}

/// The text that removes the table of [`ingress_rules`], whether or not it exists.
pub fn end_ingress_rules() -> String {
    format!("table netdev {TABLE} {{}}\ndelete table netdev {TABLE}\n")
}

/// The rules of a chain that asks for the reports.
fn nftrace_rules(pattern: &PacketPattern, encapsulation: Option<&Encapsulation>) -> String {
    let all = matches(pattern, encapsulation);
    all.iter().map(|packets| format!("    {packets} meta nftrace set 1\n")).collect()
}

/// Expressions that together match the requests and the answers.
fn matches(pattern: &PacketPattern, encapsulation: Option<&Encapsulation>) -> Vec<String> {
    match encapsulation {
        Some(encapsulation) => encapsulated_matches(pattern, encapsulation),
        None => match pattern.flow {
            Flow::Echo { id, .. } if pattern.ipv4 => Vec::from([format!("icmp id {id}")]),
            Flow::Echo { id, .. } => Vec::from([format!("icmpv6 id {id}")]),
            Flow::Tcp { port } => Vec::from([format!("tcp sport {port}"), format!("tcp dport {port}")]),
            Flow::Udp { port } => Vec::from([format!("udp sport {port}"), format!("udp dport {port}")]),
        },
    }
}

/// `@th,OFFSET,LENGTH` counts in bits from the beginning of the outer UDP header.
fn encapsulated_matches(pattern: &PacketPattern, encapsulation: &Encapsulation) -> Vec<String> {
    // Bit offsets of 16-bit fields in the inner ICMP, TCP or UDP header.
    const ECHO_ID: u32 = 32;
    const SOURCE_PORT: u32 = 0;
    const DESTINATION_PORT: u32 = 16;

    let ip_header_bytes = if pattern.ipv4 { 20 } else { 40 };
    let inner = INNER_IP_OFFSET_BITS + 8 * ip_header_bytes;
    // `@th,96,24` is the VNI.
    let field = |bits: u32, value: u16| {
        format!(
            "udp dport {} @th,96,24 {} @th,{},16 {value}",
            encapsulation.port,
            encapsulation.vni,
            inner + bits
        )
    };
    match pattern.flow {
        Flow::Echo { id, .. } => Vec::from([field(ECHO_ID, id)]),
        Flow::Tcp { port } | Flow::Udp { port } => {
            Vec::from([field(SOURCE_PORT, port), field(DESTINATION_PORT, port)])
        }
    }
}

/// The rule, or the chain's policy, that dropped a packet, from the output of `nft monitor trace`.
pub fn dropping_rule(reports: &str) -> Option<Rule> {
    reports.lines().find_map(|line| {
        // A line reads: trace id ID FAMILY TABLE CHAIN KIND REST
        let mut words = line.strip_prefix("trace id ")?.split(' ').skip(1);
        let (family, table, chain, kind) = (words.next()?, words.next()?, words.next()?, words.next()?);
        let rest = words.collect::<Vec<_>>().join(" ");
        let text = match kind {
            "rule" => without_counters(rest.strip_suffix("(verdict drop)")?),
            "policy" if rest.trim() == "drop" => String::new(),
            _ => return None,
        };
        Some(Rule { table: format!("{family} {table}"), chain: chain.to_string(), text, is_inside: false })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_match_the_packets_in_both_directions() {
        let pattern = |flow| PacketPattern { ipv4: true, from: None, to: None, flow };
        let text = trace_rules(&pattern(Flow::Tcp { port: 40_000 }), None);
        assert!(
            text.contains("tcp sport 40000 meta nftrace set 1") && text.contains("tcp dport 40000"),
            "{text}"
        );
        let encapsulation = Encapsulation { ipv4: true, port: 4789, vni: 4097 };
        let text = trace_rules(&pattern(Flow::Echo { id: 7, nonce: 1 }), Some(&encapsulation));
        // The identifier is at byte 54 from the outer UDP header on: UDP 8, VXLAN 8, Ethernet 14, IP 20, ICMP 4.
        assert!(text.contains("udp dport 4789 @th,96,24 4097 @th,432,16 7 meta nftrace set 1"), "{text}");
    }

    #[test]
    fn packets_are_followed_from_their_arrival_at_the_interface() {
        let pattern = PacketPattern { ipv4: true, from: None, to: None, flow: Flow::Udp { port: 40_000 } };
        let text = ingress_rules(&pattern, None, "eth0.5");
        assert!(text.contains("type filter hook ingress device \"eth0.5\" priority -500;"), "{text}");
        assert!(text.contains("udp dport 40000 meta nftrace set 1"), "{text}");
        let rule =
            dropping_rule("trace id 1 netdev own early rule udp dport 4789 drop (verdict drop)").unwrap();
        assert_eq!(rule.accept("udp dport 4789"), "nft insert rule netdev own early udp dport 4789 accept");
    }

    #[test]
    fn dropping_rule_is_read_from_the_reports() {
        let reports = "\
trace id 4379d857 inet swarmd-trace output rule icmp id 7 meta nftrace set 1 (verdict continue)
trace id 4379d857 inet swarmd-trace output policy accept 
trace id ab1dc8b1 inet t i packet: iif \"lo\" ip saddr 127.0.0.1 ip daddr 127.0.0.1
trace id ab1dc8b1 inet t i rule icmp type echo-request counter packets 0 bytes 0 drop (verdict drop)\n";
        let rule = dropping_rule(reports).unwrap();
        assert_eq!((rule.table.as_str(), rule.chain.as_str()), ("inet t", "i"));
        assert_eq!(rule.text, "icmp type echo-request drop");
        let policy = dropping_rule("trace id 1 ip filter INPUT policy drop \n").unwrap();
        assert_eq!((policy.table.as_str(), policy.text.as_str()), ("ip filter", ""));
        assert_eq!(dropping_rule("trace id 1 ip filter INPUT policy accept\ntrace id"), None);
    }
}
