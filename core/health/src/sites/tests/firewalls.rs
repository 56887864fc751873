//! Closed ports of routes, as a manager, the edge nodes and the user's computer find them.

use super::*;
use SiteState::{Degraded, Down, Up};

const V4: &str = "192.0.2.1";
const V6: &str = "2001:db8::1";
const OTHER: &str = "203.0.113.1";
const BOTH: &[u16] = &[80, 443];

#[test]
fn closed_port_on_all_nodes_is_one_finding_with_commands() {
    let mut facts = site(CertificateFacts::None);
    facts.edges.iter_mut().for_each(|edge| edge.closed_ports = vec![443]);
    let findings = facts.findings(&[]);
    assert_eq!((findings.len(), findings[0].also.len()), (1, 1));
    assert!(findings[0].finding.fix.contains("allow proto tcp from 0.0.0.0/0 to any port 443"));
}

#[test]
fn closed_port_is_only_a_risk_while_all_names_work() {
    let mut facts = with_name_faults(site(CertificateFacts::None), &[]);
    facts.edges[1].closed_ports = vec![443];
    assert_eq!(state_of(&facts), SiteState::Degraded, "the names were checked at port 80");
    facts.edges[1].closed_ports = vec![80, 443];
    assert_eq!(state_of(&facts), SiteState::Up);
    assert_eq!(facts.clone().findings(&[])[0].finding.severity, Severity::Risk);
    let facts = with_name_faults(facts, &["10.0.0.2:80 does not respond"]);
    assert_eq!(state_of(&facts), SiteState::Degraded);
    assert_eq!(facts.findings(&[])[0].finding.severity, Severity::Broken);
}

fn entrance(addr: &str, blocked_ports: &[u16]) -> Entrance {
    Entrance { addr: addr.parse().unwrap(), blocked_ports: blocked_ports.iter().copied().collect() }
}

/// The manager is on the only edge node, so its own connections pass.
fn single_server(entrances: &[Entrance], addresses: &[&str], name_faults: &[&str]) -> SiteFacts {
    let mut facts = with_name_faults(site(CertificateFacts::None), name_faults);
    facts.edges.truncate(1);
    facts.edges[0].entrances = entrances.into();
    facts.hosts.get_mut(&host()).unwrap().addresses =
        addresses.iter().map(|addr| addr.parse().unwrap()).collect();
    facts
}

/// `v4` and `v6` are the blocked ports of each entrance.
fn check(case: &str, [v4, v6]: [&[u16]; 2], addresses: &[&str], faults: &[&str], state: SiteState) {
    let facts = single_server(&[entrance(V4, v4), entrance(V6, v6)], addresses, faults);
    let expected: &[&str] = if state == Up { &[] } else { &["route-port-closed"] };
    assert_eq!(state_of(&facts), state, "{case}");
    assert_eq!(codes(&facts), expected, "{case}");
    let warns = first(&facts).warnings.iter().any(|warning| warning.contains("firewall blocks TCP 443"));
    assert_eq!(warns, state == Down, "{case}");
}

#[test]
fn own_firewall_counts_where_the_visitors_arrive() {
    check("open", [&[], &[]], &[V4, V6], &[], Up);
    check("ufw enable", [BOTH, BOTH], &[V4], &[], Down);
    check("HTTPS only", [&[443], &[443]], &[V4], &[], Down);
    check("HTTP only", [&[80], &[80]], &[V4], &[], Degraded);
    check("one IP version", [&[], BOTH], &[V4, V6], &[], Degraded);
    check("an unused IP version", [&[], BOTH], &[V4], &[], Up);
    check("a CDN or VPN", [BOTH, BOTH], &[OTHER], &[], Up);
    check("a name in /etc/hosts", [BOTH, BOTH], &["127.0.1.1"], &[], Down);
    check("NAT", [BOTH, BOTH], &[OTHER], &["no response"], Down);
    check("NAT, HTTPS only", [&[443], &[443]], &[OTHER], &[], Degraded);
    check("NAT, an unused IP version", [&[], &[443]], &[OTHER], &[], Up);
}

#[test]
fn closed_firewall_has_a_headline_and_a_fix_for_both_ip_versions() {
    let addresses = ["192.0.2.1", "2001:db8::1"];
    let facts = single_server(&addresses.map(|addr| entrance(addr, &[80, 443])), &addresses, &[]);
    let finding = with_headlines(&facts.clone().findings(&[]), &facts.site_health()).remove(0).finding;
    let what = "are down. The firewall of edge node h1 blocks connections to TCP 80 and 443.";
    assert!(finding.what.ends_with(what), "{finding:?}");
    for part in ["0.0.0.0/0", "::/0", "198.51.100.192/26 and 2001:db8:5a::/122"] {
        assert!(finding.fix.contains(part), "{finding:?}");
    }
}

#[test]
fn names_are_checked_once_when_a_node_begins_to_block_a_port() {
    let mut checks = NameChecks::default();
    for (blocked_ports, due) in [(&[][..], 1), (&[], 0), (&[80], 1), (&[80], 0)] {
        let mut facts = single_server(&[entrance("10.0.0.1", blocked_ports)], &[], &[]);
        assert_eq!(checks.due(&facts).len(), due, "{blocked_ports:?}");
        checks
            .update([(host(), NameCheck { at_ms: facts.now_ms, ..NameCheck::default() })].into(), &mut facts);
    }
}

#[test]
fn untried_firewall_of_a_public_site_is_named_as_unchecked() {
    assert_eq!(single_server(&[], &[V4], &[]).unchecked_parts(), ["the firewall of h1"]);
    assert_eq!(single_server(&[], &["127.0.1.1"], &[]).unchecked_parts(), ["the firewall of h1"]);
    assert!(single_server(&[], &["10.0.0.1"], &[]).unchecked_parts().is_empty());
    assert!(single_server(&[entrance(V4, &[])], &[V4], &[]).unchecked_parts().is_empty());
}

fn outside_addresses(facts: &SiteFacts) -> Vec<String> {
    facts.outside_check().into_iter().flat_map(|check| check.addresses.into_keys()).collect()
}

#[test]
fn outside_check_has_the_public_addresses_that_visitors_need() {
    let open = |addresses| single_server(&[entrance(V4, &[])], addresses, &[]);
    let mut facts = open(&[V4, OTHER, V6]);
    assert_eq!(outside_addresses(&facts), ["192.0.2.1:443", "203.0.113.1:443"]);
    facts.settings.https_port = 8443;
    assert_eq!(outside_addresses(&facts), ["192.0.2.1:8443"], "the other one may be a load balancer");
    assert_eq!(outside_addresses(&open(&[V6])), ["[2001:db8::1]:443"]);
    assert_eq!(outside_addresses(&open(&["127.0.1.1"])), [format!("{}:443", host())]);
    assert!(open(&["10.0.0.1", "100.64.0.1"]).outside_check().is_none());
}

#[test]
fn outside_check_is_left_out_if_the_cluster_knows_a_cause() {
    let mut held = single_server(&[], &[V4], &[]);
    held.edges[0].report = EdgeReport::CannotServe("the port is held".into());
    let own_firewall = single_server(&[entrance(V4, BOTH)], &[V4], &[]);
    let wrong_name = single_server(&[], &[OTHER], &["no response"]);
    for facts in [held, own_firewall, wrong_name] {
        assert!(facts.outside_check().is_none(), "{facts:?}");
    }
}

#[test]
fn only_a_private_network_has_a_neighbor() {
    let neighbors =
        ["10.1.2.3/24", "10.1.2.3/31", "192.0.2.1/24"].map(|addr| neighbor(addr.parse().unwrap()));
    assert_eq!(neighbors, [Some([10, 1, 2, 0].into()), None, None]);
}
