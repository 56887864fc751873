//! Reduces a fix to the commands for the firewalls that its hosts have.
//!
//! The node that notices lost packets does not know the firewall at the other end, so its fix offers a command for each firewall. The
//! manager then asks the hosts. If one does not say, its part of the fix keeps all commands.

use super::SAVE_RULES;
use crate::{ClusterFinding, NodeRef};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Firewall, NodeId};

/// The active firewalls of the hosts that have said which they have.
pub type Firewalls = BTreeMap<NodeId, BTreeSet<Firewall>>;

const FIRST_LABEL: &str = "` (ufw)";
const LAST_LABEL: &str = "` (nftables)";
const NO_FIREWALL: &str =
    "no firewall is active there, so change the one in front of it, such as your provider's";

/// The hosts whose firewalls decide the fix of this finding.
pub fn hosts_to_ask(merged: &ClusterFinding) -> impl Iterator<Item = NodeId> {
    merged.nodes().filter(|_| merged.finding.fix.contains(FIRST_LABEL)).map(|node| node.id)
}

pub fn choose_commands(merged: &mut ClusterFinding, firewalls: &Firewalls) {
    let mut fix = String::new();
    let mut rest = merged.finding.fix.as_str();
    while let Some(offer) = Offer::find(rest) {
        let chosen = active_on(&offer.hosts(merged), firewalls).and_then(|active| offer.only(&active));
        fix += offer.head;
        fix += chosen.as_deref().unwrap_or(offer.commands);
        rest = offer.rest;
    }
    fix += rest;
    merged.finding.fix = fix;
}

/// `None` unless all hosts have said.
fn active_on(hosts: &[&NodeRef], firewalls: &Firewalls) -> Option<BTreeSet<Firewall>> {
    let of_each: Vec<&BTreeSet<Firewall>> =
        hosts.iter().map(|host| firewalls.get(&host.id)).collect::<Option<_>>()?;
    (!of_each.is_empty()).then(|| of_each.into_iter().flatten().copied().collect())
}

/// The commands for all firewalls, and the text around them.
struct Offer<'a> {
    head: &'a str,
    commands: &'a str,
    rest: &'a str,
}

impl<'a> Offer<'a> {
    fn find(fix: &'a str) -> Option<Self> {
        let (before_label, _) = fix.split_once(FIRST_LABEL)?;
        let (head, from_commands) = fix.split_at(before_label.rfind('`')?);
        let (_, rest) = from_commands.split_once(LAST_LABEL)?;
        let rest = rest.strip_prefix(SAVE_RULES).unwrap_or(rest);
        Some(Self { head, commands: from_commands.strip_suffix(rest)?, rest })
    }

    /// The hosts that need the rule. Without a complete list in the head, these are all hosts of the finding.
    fn hosts<'f>(&self, merged: &'f ClusterFinding) -> Vec<&'f NodeRef> {
        let after_on = self.head.rsplit_once(" on ").map_or("", |(_, after)| after);
        let words = after_on.split([' ', ',', ':']);
        let named: Vec<&str> = words.take_while(|word| !["from", "to"].contains(word)).collect();
        let is_complete = !after_on.is_empty() && !named.contains(&"more");
        merged.nodes().filter(|node| !is_complete || named.contains(&node.hostname.as_str())).collect()
    }

    /// `None` if the offer has no command for any of these firewalls.
    fn only(&self, active: &BTreeSet<Firewall>) -> Option<String> {
        if active.is_empty() {
            return Some(NO_FIREWALL.into());
        }
        let mut chosen = Vec::new();
        let mut rest = self.commands;
        for firewall in Firewall::ALL {
            let label = format!("` ({})", firewall.name());
            let Some((before, after)) = rest.split_once(&label) else { continue };
            if active.contains(&firewall) {
                chosen.push(format!("{}{label}", before.trim_start_matches(|c| c != '`')));
            }
            rest = after;
        }
        let is_volatile = active.contains(&Firewall::Iptables) || active.contains(&Firewall::Nftables);
        let reminder = if is_volatile { "; save the rule so that it survives a reboot" } else { "" };
        (!chosen.is_empty()).then(|| chosen.join(", and ") + reminder)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{LOOK_ELSEWHERE, accept, accept_both_ways, join, let_out, open_to_everybody};
    use super::*;
    use crate::commands::Traffic;
    use crate::{Finding, Severity};
    use Firewall::{Firewalld, Iptables, Nftables, Ufw};
    use core::net::IpAddr;

    const VXLAN: Traffic = Traffic::Udp(4789);

    fn node(number: u8) -> NodeRef {
        NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") }
    }

    fn addr(number: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, number])
    }

    /// The fix of a finding about h1 and h2.
    fn chosen(fix: &str, known: &[(u8, &[Firewall])]) -> String {
        let finding =
            Finding { other: Some(node(2)), fix: fix.into(), ..Finding::on(&node(1), "c", Severity::Broken) };
        let mut merged = ClusterFinding::from(finding);
        let entry =
            |(number, active): &(u8, &[Firewall])| (node(*number).id, active.iter().copied().collect());
        choose_commands(&mut merged, &known.iter().map(entry).collect());
        merged.finding.fix
    }

    #[test]
    fn fix_has_only_the_command_for_the_firewall_of_the_receiver() {
        let fix = accept("h2", VXLAN, ("h1", addr(1)));
        let head = "Accept UDP 4789 on h2 from h1 (10.0.0.1)";
        assert_eq!(
            chosen(&fix, &[(1, &[Nftables]), (2, &[Ufw])]),
            format!(
                "{head}: `ufw prepend allow proto udp from 10.0.0.1 to any port 4789` (ufw). {LOOK_ELSEWHERE}"
            )
        );
        assert_eq!(chosen(&fix, &[(2, &[])]), format!("{head}: {NO_FIREWALL}. {LOOK_ELSEWHERE}"));
        assert_eq!(chosen(&fix, &[(1, &[Ufw])]), fix, "h2 has not said");
    }

    #[test]
    fn each_host_gets_its_own_commands() {
        let fix = accept_both_ways(VXLAN, ("h1", addr(1)), ("h2", addr(2)));
        let fix = chosen(&fix, &[(1, &[Iptables]), (2, &[Firewalld])]);
        assert!(
            fix.contains("on h1 from h2 (10.0.0.2): `iptables ") && fix.contains("(iptables); save the rule"),
            "{fix}"
        );
        assert!(
            fix.contains("on h2 from h1 (10.0.0.1): `for o in") && fix.matches('`').count() == 4,
            "{fix}"
        );
    }

    #[test]
    fn ports_of_routes_open_in_the_firewalls_of_all_hosts() {
        let fix = chosen(&open_to_everybody(&[80, 443], &[addr(1)]), &[(1, &[Ufw]), (2, &[Nftables])]);
        let labels = ["(ufw), and `nft", "(nftables)", "(iptables)", "(firewalld)"];
        assert_eq!(labels.map(|label| fix.matches(label).count()), [2, 2, 0, 0], "{fix}");
    }

    #[test]
    fn long_list_of_senders_does_not_matter() {
        let fixes: Vec<String> =
            (3..20).map(|from| accept("h2", VXLAN, (&node(from).hostname, addr(from)))).collect();
        let fix = join(&fixes.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
        assert_eq!(chosen(&fix, &[(2, &[Ufw])]).matches('`').count(), 2);
    }

    #[test]
    fn fix_stays_if_it_has_no_command_for_the_firewall() {
        let outgoing = let_out("h1", 4789, ("h2", addr(2)));
        for fix in [outgoing.as_str(), "Start swarmd on h1: `systemctl start swarmd`"] {
            assert_eq!(chosen(fix, &[(1, &[Firewalld])]), fix);
        }
    }
}
