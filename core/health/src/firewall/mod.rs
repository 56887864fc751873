//! Says how to let packets between nodes pass a host's firewall, whichever one it has.
//!
//! VXLAN and gossip do not authenticate their senders, so a rule names the nodes' addresses. Only the ports of HTTP routes
//! are opened to everybody.
//!
//! A fix reads `Accept TRAFFIC on HOSTS from PEERS: COMMANDS`, or `Let TRAFFIC out on HOSTS to PEERS: COMMANDS`. A manager
//! parses the part before the colon and generates the commands again. That lets it join the findings of several nodes,
//! and replace commands of older releases, which open the port to everybody.

mod choice;

use crate::commands::{
    Direction, FirewallRule, Traffic, by_family, firewalld_accept, iptables_accept, nft_accept, ufw_allow,
};
use crate::listing::name_some;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
pub use choice::{Firewalls, choose_commands, hosts_to_ask};
use core::net::IpAddr;
use ipnet::IpNet;

/// A text names at most this many nodes. Its commands have the addresses of all.
const MAX_NAMED: usize = 4;
/// The maximum number of addresses in a command. Once these are let through, the next examination names the others.
const MAX_ADDRESSES: usize = 32;

const SAVE_RULES: &str = "; save iptables and nftables rules so that they survive a reboot";
const LOOK_ELSEWHERE: &str =
    "If that does not help, the sending host or something between the hosts drops them";

/// Another node, by its name and address.
type Peer = (String, IpAddr);

/// Which packets a host has to let through. Ordered by host last, so that equal rules of several hosts can be joined.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Opening {
    direction: Direction,
    traffic: Traffic,
    /// The host whose firewall needs the rule.
    on: String,
    peer: Peer,
}

/// The fix if packets from another node do not reach this port of the host `on`. The receiver cannot tell whether they were sent at
/// all, so the fix names both ends.
pub(crate) fn accept(on: &str, traffic: Traffic, (from, addr): (&str, IpAddr)) -> String {
    fix(&[Opening { direction: Direction::In, traffic, on: on.into(), peer: (from.into(), addr) }])
}

/// The fix if the host `on` drops its own packets to another node.
pub(crate) fn let_out(on: &str, port: u16, (to, addr): (&str, IpAddr)) -> String {
    let traffic = Traffic::Udp(port);
    fix(&[Opening { direction: Direction::Out, traffic, on: on.into(), peer: (to.into(), addr) }])
}

/// The fix if packets between two hosts are lost, and neither can tell in which direction.
pub(crate) fn accept_both_ways(traffic: Traffic, first: (&str, IpAddr), second: (&str, IpAddr)) -> String {
    let accept = |(on, _): (&str, IpAddr), (from, from_addr): (&str, IpAddr)| Opening {
        direction: Direction::In,
        traffic,
        on: on.into(),
        peer: (from.into(), from_addr),
    };
    fix(&[accept(first, second), accept(second, first)])
}

/// The fix if clients cannot connect to these TCP ports. The rules have the IP versions of `addresses`.
pub(crate) fn open_to_everybody(ports: &[u16], addresses: &[IpAddr]) -> String {
    let everybody =
        IpNet::aggregate(&addresses.iter().map(|addr| IpNet::new_assert(*addr, 0).trunc()).collect());
    let open = |port: &u16| {
        format!("Open TCP {port} to clients: {}", commands(Direction::In, Traffic::Tcp(*port), &everybody))
    };
    ports.iter().map(open).collect::<Vec<_>>().join(". ")
}

/// Joins these fixes into one that lets the same packets through. `None` if one of them is not about a firewall.
pub(crate) fn join(fixes: &[&str]) -> Option<String> {
    let mut all = Vec::new();
    for text in fixes {
        all.extend(Opening::parse_all(text)?);
    }
    (!all.is_empty()).then(|| fix(&all))
}

fn fix(openings: &[Opening]) -> String {
    // First collect the packets that each host has to let through. Then group the hosts that need the same
    // rule.
    let mut peers_by_host: BTreeMap<(Direction, Traffic, &str), BTreeSet<&Peer>> = BTreeMap::new();
    for Opening { direction, traffic, on, peer } in openings {
        peers_by_host.entry((*direction, *traffic, on)).or_default().insert(peer);
    }
    let mut hosts_by_rule: BTreeMap<Rule<'_>, Vec<&str>> = BTreeMap::new();
    for ((direction, traffic, on), peers) in peers_by_host {
        hosts_by_rule.entry(Rule { direction, traffic, peers }).or_default().push(on);
    }
    let mut sentences: Vec<String> =
        hosts_by_rule.iter().take(MAX_NAMED).map(|(rule, hosts)| rule.sentence(hosts)).collect();
    if openings.iter().any(|opening| opening.direction == Direction::In) {
        sentences.push(LOOK_ELSEWHERE.into());
    }
    sentences.join(". ")
}

/// Lets one kind of packets from or to several peers through.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rule<'a> {
    direction: Direction,
    traffic: Traffic,
    peers: BTreeSet<&'a Peer>,
}

impl Rule<'_> {
    /// Tells the operator to add this rule on `hosts`.
    fn sentence(&self, hosts: &[&str]) -> String {
        let traffic = self.traffic;
        let on = name_some(hosts.iter().copied(), MAX_NAMED);
        let names: Vec<String> = self.peers.iter().map(|peer| peer_label(peer)).collect();
        let names = name_some(names.iter().map(String::as_str), MAX_NAMED);
        let mut addresses = exact_subnets(self.peers.iter().map(|(_, addr)| *addr));
        addresses.truncate(MAX_ADDRESSES);
        let commands = commands(self.direction, traffic, &addresses);
        match self.direction {
            Direction::In => format!("Accept {traffic} on {on} from {names}: {commands}"),
            Direction::Out => format!("Let {traffic} out on {on} to {names}: {commands}"),
        }
    }
}

/// `h1 (10.0.0.1)`. A host whose name is not known has its address as its name, and the address is not repeated.
fn peer_label((name, addr): &Peer) -> String {
    if name.parse() == Ok(*addr) { name.clone() } else { format!("{name} ({addr})") }
}

fn commands(direction: Direction, traffic: Traffic, addresses: &[IpNet]) -> String {
    let ufw = ufw_allow(direction, traffic, addresses);
    let families = by_family(addresses);
    let rules = |command: fn(&FirewallRule<'_>) -> String| {
        let rules = families
            .iter()
            .map(|addresses| format!("`{}`", command(&FirewallRule { direction, traffic, addresses })));
        rules.collect::<Vec<_>>().join(" and ")
    };
    let (iptables, nft) = (rules(iptables_accept), rules(nft_accept));
    let others = format!("{iptables} (iptables), or {nft} (nftables){SAVE_RULES}");
    match direction {
        Direction::In => {
            let firewalld = firewalld_accept(traffic, addresses);
            format!("`{ufw}` (ufw), `{firewalld}` (firewalld), {others}")
        }
        // firewalld lets everything out.
        Direction::Out => format!("`{ufw}` (ufw), {others}"),
    }
}

/// The fewest subnets that have these addresses and no other ones.
fn exact_subnets(addresses: impl Iterator<Item = IpAddr>) -> Vec<IpNet> {
    IpNet::aggregate(&addresses.map(IpNet::from).collect())
}

impl Opening {
    /// Reads what a fix lets through. `None` if the fix is about something else, or abbreviates a list of hosts ("and 5 more").
    fn parse_all(fix: &str) -> Option<Vec<Self>> {
        let (prefix, direction, before_hosts, before_peers) = if fix.starts_with("Accept ") {
            ("Accept ", Direction::In, " on ", " from ")
        } else if fix.starts_with("Let ") {
            ("Let ", Direction::Out, " out on ", " to ")
        } else {
            return None;
        };
        let mut all = Vec::new();
        for sentence in fix.split(prefix).skip(1) {
            let (head, _) = sentence.split_once(": ")?;
            let (traffic, rest) = Traffic::parse(head)?;
            let (hosts, others) = rest.strip_prefix(before_hosts)?.split_once(before_peers)?;
            for host in names(hosts) {
                for other in names(others) {
                    all.push(Self { direction, traffic, on: host.into(), peer: parse_peer(other)? });
                }
            }
        }
        Some(all)
    }
}

/// The names in a list such as `h1, h2 and h3`.
fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(", ").flat_map(|part| part.split(" and "))
}

/// `h1 (10.0.0.1)`, or only an address.
fn parse_peer(text: &str) -> Option<Peer> {
    match text.split_once(" (") {
        Some((name, addr)) => Some((name.into(), addr.strip_suffix(')')?.parse().ok()?)),
        None => Some((text.into(), text.parse().ok()?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VXLAN: Traffic = Traffic::Udp(4789);

    fn host(number: u8) -> (String, IpAddr) {
        (format!("h{number}"), IpAddr::from([10, 0, 0, number]))
    }

    fn accept_from(on: &str, number: u8) -> String {
        let (name, addr) = host(number);
        accept(on, VXLAN, (&name, addr))
    }

    #[test]
    fn fix_opens_the_port_to_the_named_node_only() {
        let fix = accept_from("h2", 1);
        assert!(fix.starts_with("Accept UDP 4789 on h2 from h1 (10.0.0.1): `ufw prepend"), "{fix}");
        let commands: Vec<&str> = fix.split('`').skip(1).step_by(2).collect();
        assert_eq!(commands.len(), 4, "{fix}");
        assert!(commands.iter().all(|command| command.contains("10.0.0.1")), "{fix}");
        assert!(fix.ends_with("the sending host or something between the hosts drops them"), "{fix}");
        let unnamed = accept("h2", Traffic::Tcp(2377), ("10.0.0.1", IpAddr::from([10, 0, 0, 1])));
        assert!(unnamed.starts_with("Accept TCP 2377 on h2 from 10.0.0.1: "), "{unnamed}");
    }

    #[test]
    fn fixes_for_several_nodes_become_one() {
        let joined = join(&[&accept_from("h9", 1), &accept_from("h9", 2), &accept_from("h9", 1)]).unwrap();
        assert!(
            joined.starts_with("Accept UDP 4789 on h9 from h1 (10.0.0.1) and h2 (10.0.0.2): "),
            "{joined}"
        );
        assert!(joined.contains("ip saddr { 10.0.0.1, 10.0.0.2 } udp dport 4789 accept"), "{joined}");
        let joined = join(&[&accept_from("h8", 1), &accept_from("h9", 1)]).unwrap();
        assert!(joined.starts_with("Accept UDP 4789 on h8 and h9 from h1 (10.0.0.1): "), "{joined}");
        // The fix for both directions between two nodes can be joined with further ones.
        let both = join(&[&accept_from("h1", 9), &accept_from("h9", 1)]).unwrap();
        let joined = join(&[&both, &accept_from("h9", 2)]).unwrap();
        assert!(joined.contains("on h1 from h9 (10.0.0.9): "), "{joined}");
        assert!(joined.contains("on h9 from h1 (10.0.0.1) and h2 (10.0.0.2): "), "{joined}");
        assert_eq!(join(&["Start the host."]), None);
    }

    #[test]
    fn harmful_fix_of_an_older_release_is_rewritten() {
        let old = "Accept UDP 4789 on h2 from h1 (10.0.0.1): `firewall-cmd --add-port=4789/udp`, `ufw allow 4789/udp`, or in \
                   nftables `udp dport 4789 accept`. If that does not help, the sending host or something between the hosts drops them";
        assert_eq!(join(&[old]), Some(accept_from("h2", 1)));
        let old = "Let UDP 4789 out on h2 to 10.0.0.3: `ufw allow out 4789/udp`";
        assert_eq!(join(&[old]), Some(let_out("h2", 4789, ("10.0.0.3", IpAddr::from([10, 0, 0, 3])))));
    }

    #[test]
    fn command_for_many_nodes_is_short_and_has_no_other_address() {
        let fixes: Vec<String> = (1..=100).map(|number| accept_from("h200", number)).collect();
        let joined = join(&fixes.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
        assert!(
            joined.contains("h2 (10.0.0.2), h3 (10.0.0.3) and 96 more") || joined.contains("and 96 more"),
            "{joined}"
        );
        assert!(joined.len() < 1_600, "{joined}");
        let addresses = || (1..=100).map(|number| host(number).1);
        let subnets = exact_subnets(addresses());
        let held: usize = subnets.iter().map(|subnet| 1 << (32 - subnet.prefix_len())).sum();
        assert_eq!(held, 100);
        assert!(addresses().all(|address| subnets.iter().any(|subnet| subnet.contains(&address))));
    }

    #[test]
    fn both_hosts_have_to_accept_esp() {
        let fix = accept_both_ways(Traffic::Esp, ("h1", host(1).1), ("h2", host(2).1));
        assert!(
            fix.contains("on h1 from h2 (10.0.0.2)") && fix.contains("on h2 from h1 (10.0.0.1)"),
            "{fix}"
        );
        assert_eq!(join(&[&fix]), Some(fix.clone()));
    }
}
