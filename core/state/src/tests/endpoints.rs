//! Endpoints: allocated addresses, rejections, and which nodes a change concerns.

use super::builders::*;
use crate::*;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

/// One network `web` (id 1) with one subnet.
fn with_network(subnet: &str) -> Log {
    let mut log = Log::new();
    log.network(1, NetworkSpec { ipam: vec![ipam(subnet)], ..spec("web") });
    log
}

fn ips(endpoint: &Endpoint) -> Vec<String> {
    endpoint.addresses.iter().map(ToString::to_string).collect()
}

fn asking(n: u64, text: &str, address: &str) -> NewEndpoint {
    NewEndpoint { ip: Some(ip(address)), ..endpoint(n, 1, text) }
}

#[test]
fn addresses_and_their_macs_are_allocated_in_order() {
    let mut log = Log::new();
    log.network(1, NetworkSpec { ipv6: true, ..spec("web") });
    let one = log.attach(1, endpoint(1, 1, "one"));
    let two = log.attach(2, endpoint(2, 1, "two"));
    assert_eq!(ips(&one), ["10.0.1.2/24", "fd12:3456:789a::2/64"]);
    assert_eq!(ips(&two), ["10.0.1.3/24", "fd12:3456:789a::3/64"]);
    assert_eq!(one.mac.to_string(), "02:42:0a:00:01:02");
}

#[test]
fn a_resting_address_is_only_given_out_on_request() {
    let mut log = with_network("172.30.0.0/29");
    for n in 2..7 {
        log.attach(1, endpoint(n, 1, &format!("e{n}")));
    }
    let full = log.refused(attach(1, vec![endpoint(9, 1, "late")]));
    assert!(matches!(full, Refusal::AddressesExhausted { .. }), "{full}");
    let is_full = |log: &Log| log.state.network(&id(1)).is_some_and(|network| log.state.is_full(network));
    assert!(is_full(&log));

    log.ask(release(1, &[3, 4]));
    log.now_ms += 1_000;
    let resting = log.refused(attach(1, vec![endpoint(9, 1, "late")]));
    let expected = Refusal::AddressesResting { network: name("web"), resting: 2, wait_ms: REST_MS - 1_000 };
    assert_eq!(resting, expected);
    assert!(resting.to_string().contains("try again in 2000 ms"), "{resting}");
    assert!(!is_full(&log), "addresses will be free soon");

    // `run --ip X` ends, then `run --ip X` on another host.
    let moved = log.attach(2, asking(9, "moved", "172.30.0.3"));
    assert_eq!(ips(&moved), ["172.30.0.3/29"]);
    log.now_ms += REST_MS;
    assert_eq!(ips(&log.attach(1, endpoint(10, 1, "late"))), ["172.30.0.4/29"]);
}

#[test]
fn an_address_stops_resting_after_the_clock_jumped_back() {
    let mut log = with_network("172.30.0.0/30");
    log.now_ms = u64::MAX / 2;
    log.attach(1, endpoint(1, 1, "one"));
    log.ask(release(1, &[1]));
    log.now_ms = 5;
    log.refused(attach(1, vec![endpoint(2, 1, "two")]));
    log.now_ms += REST_MS;
    log.attach(1, endpoint(2, 1, "two"));
}

#[test]
fn addresses_come_from_the_first_subnet_with_free_ones() {
    let mut log = Log::new();
    let mut narrow = ipam("172.30.0.0/24");
    narrow.ip_range = Some("172.30.0.64/31".parse().unwrap());
    log.network(1, NetworkSpec { ipam: vec![narrow, ipam("172.30.1.0/24")], ..spec("web") });
    let got: Vec<_> = (0..4).map(|n| ips(&log.attach(1, endpoint(n, 1, &format!("e{n}"))))).collect();
    assert_eq!(got.concat(), ["172.30.0.64/24", "172.30.0.65/24", "172.30.1.2/24", "172.30.1.3/24"]);
    let outside_range = log.attach(1, asking(9, "e9", "172.30.0.200"));
    assert_eq!(ips(&outside_range), ["172.30.0.200/24"]);
}

#[test]
fn a_requested_address_must_be_free_and_usable() {
    let mut log = with_network("172.30.0.0/24");
    log.attach(1, asking(1, "one", "172.30.0.9"));
    let refusal = log.refused(attach(2, vec![asking(2, "two", "172.30.0.9")]));
    assert_eq!(
        refusal.to_string(),
        "address 172.30.0.9 of network \"web\" is used by endpoint \"one\" on host \"h1\""
    );
    for reserved in ["172.30.0.0", "172.30.0.1", "172.30.0.255"] {
        let refusal = log.refused(attach(2, vec![asking(2, "two", reserved)]));
        assert_eq!(refusal, Refusal::AddressReserved { ip: ip(reserved), network: name("web") });
    }
    let refusal = log.refused(attach(2, vec![asking(2, "two", "172.31.0.1")]));
    assert_eq!(refusal.kind(), RefusalKind::Invalid);
}

#[test]
fn names_are_unique_on_a_network_and_aliases_are_shared() {
    let mut log = with_network("172.30.0.0/24");
    log.network(2, spec("other"));
    let aliased = |n, text| NewEndpoint { aliases: vec![name("db")], ..endpoint(n, 1, text) };
    log.attach(1, aliased(1, "one"));
    log.attach(2, aliased(2, "two"));
    log.attach(1, endpoint(3, 2, "one"));
    let refusal = log.refused(attach(2, vec![endpoint(4, 1, "ONE")]));
    let (name, network) = (name("ONE"), name("web"));
    assert_eq!(refusal, Refusal::EndpointNameTaken { name, network, host: "h1".into() });
}

fn alias(text: &str) -> DnsName {
    text.parse::<Alias>().unwrap().0
}

#[test]
fn an_alias_that_names_another_sandbox_is_rejected() {
    let mut log = with_network("172.30.0.0/24");
    log.network(2, spec("lab1"));
    log.attach(1, endpoint(1, 2, "s1"));
    let aliased = |n: u64, text: &str| NewEndpoint { aliases: vec![alias(text)], ..endpoint(n, 1, "thief") };
    let refusal = log.refused(attach(2, vec![aliased(2, "S1.Lab1")]));
    let taken =
        Refusal::EndpointNameTaken { name: alias("s1.lab1"), network: name("lab1"), host: "h1".into() };
    assert_eq!(refusal, taken);
    // The sandbox `s1` itself may have that alias. `s2.lab1` is allowed for any sandbox, because no endpoint is called `s2`.
    log.attach(1, NewEndpoint { sandbox: id(1), ..aliased(3, "s1.lab1") });
    log.ask(release(1, &[3]));
    log.attach(2, aliased(4, "s2.lab1"));
}

#[test]
fn reserved_names_are_rejected() {
    let mut log = with_network("172.30.0.0/24");
    let with_alias = NewEndpoint { aliases: vec![alias("web.localhost")], ..endpoint(2, 1, "web") };
    for command in [
        attach(1, vec![endpoint(1, 1, "localhost")]),
        attach(1, vec![with_alias]),
        network(3, spec("LocalHost")),
    ] {
        assert_eq!(log.refused(command).kind(), RefusalKind::Invalid);
    }
}

/// Older managers accept such names, and every manager must decide the same.
#[test]
fn below_level_7_reserved_names_are_accepted() {
    let mut creation = creation(settings("10.0.0.0/8", 24));
    if let Command::CreateCluster(create) = &mut creation {
        create.feature_level = NAMES_LEVEL - 1;
    }
    let mut log = Log { now_ms: 1_700_000_000_000, ..Log::default() };
    log.ask(creation);
    log.network(1, spec("localhost"));
    log.attach(0, endpoint(1, 1, "s1"));
    log.attach(0, NewEndpoint { aliases: vec![alias("s1.localhost")], ..endpoint(2, 1, "localhost") });
}

#[test]
fn macs_are_unique_on_a_network() {
    let mut log = with_network("172.30.0.0/24");
    let with_mac = |n, mac: &str| NewEndpoint { mac: mac.parse().ok(), ..endpoint(n, 1, &format!("e{n}")) };
    // This MAC is the one derived from 172.30.0.3, so the next endpoint does not get that address.
    log.attach(1, with_mac(1, "02:42:ac:1e:00:03"));
    assert_eq!(ips(&log.attach(1, endpoint(2, 1, "two"))), ["172.30.0.4/24"]);
    let taken = log.refused(attach(1, vec![with_mac(3, "02:42:ac:1e:00:03")]));
    assert!(matches!(taken, Refusal::MacTaken { .. }), "{taken}");
    let group = log.refused(attach(1, vec![with_mac(3, "01:00:5e:00:00:01")]));
    assert!(matches!(group, Refusal::MacUnusable(_)), "{group}");
}

#[test]
fn nodes_on_the_network_learn_of_a_renamed_endpoint() {
    let mut log = with_network("172.30.0.0/24");
    log.attach(1, endpoint(1, 1, "docker-1"));
    log.attach(2, endpoint(2, 1, "web"));
    let named = |node, text: &str| {
        let aliases = vec![name("db")];
        Command::NameEndpoint(NameEndpoint {
            node: id(node),
            endpoint: id(1),
            sandbox: id(9),
            name: name(text),
            aliases,
        })
    };
    assert!(matches!(log.refused(named(1, "WEB")), Refusal::EndpointNameTaken { .. }));
    assert_eq!(log.refused(named(2, "alpine1")), Refusal::EndpointElsewhere { endpoint: id(1) });
    let before = log.state.endpoint(&id(1)).unwrap().clone();
    let first = log.ask(named(1, "alpine1"));
    let after = log.state.endpoint(&id(1)).unwrap().clone();
    assert_eq!((after.name.as_str(), after.sandbox), ("alpine1", id(9)));
    assert_eq!((&after.addresses, after.mac), (&before.addresses, before.mac));
    assert_eq!(log.state.changes_for(&id(2), &log.events), [Change::PutEndpoint(after)]);
    log.state.check_invariants().unwrap();
    // The old name is free again. The same request once more changes nothing.
    assert_eq!(log.ask(named(1, "alpine1")), first);
    assert!(log.events.is_empty());
    log.attach(2, endpoint(3, 1, "docker-1"));
    let unknown =
        NameEndpoint { node: id(1), endpoint: id(77), sandbox: id(9), name: name("x"), aliases: vec![] };
    assert_eq!(log.refused(Command::NameEndpoint(unknown)).kind(), RefusalKind::NotFound);
}

#[test]
fn a_command_creates_all_its_endpoints_or_none() {
    let mut log = with_network("172.30.0.0/24");
    log.network(2, spec("other"));
    let both = vec![endpoint(1, 1, "one"), endpoint(2, 2, "one"), endpoint(3, 1, "two")];
    let Reply::Endpoints { endpoints, revision } = log.ask(attach(1, both.clone())) else { panic!() };
    assert_eq!(endpoints.iter().map(|e| e.id).collect::<Vec<_>>(), [id(1), id(2), id(3)]);
    assert_eq!(revision, log.state.revision());
    let more = vec![endpoint(4, 2, "new"), endpoint(5, 1, "two")];
    log.refused(attach(1, more));
    assert!(log.state.endpoint(&id(4)).is_none());
    log.refused(attach(1, vec![endpoint(6, 1, "x"), endpoint(6, 2, "x")]));
    log.refused(attach(1, vec![endpoint(6, 1, "x"), endpoint(7, 1, "x")]));
    log.refused(attach(1, vec![asking(6, "x", "172.30.0.77"), asking(7, "y", "172.30.0.77")]));
}

#[test]
fn an_existing_endpoint_is_returned_unchanged() {
    let mut log = with_network("172.30.0.0/24");
    let first = log.ask(attach(1, vec![endpoint(1, 1, "one")]));
    log.ask(Command::NoOp);
    assert_eq!(
        log.ask(attach(1, vec![endpoint(1, 1, "one")])),
        first,
        "a repeated request gets the first reply, with its revision"
    );
    assert!(log.events.is_empty());
    for other in [attach(2, vec![endpoint(1, 1, "one")]), attach(1, vec![endpoint(1, 1, "uno")])] {
        assert_eq!(log.refused(other), Refusal::EndpointIdTaken(id(1)));
    }
}

#[test]
fn release_ignores_missing_and_rejects_foreign_endpoints() {
    let mut log = with_network("172.30.0.0/24");
    log.attach(1, endpoint(1, 1, "one"));
    log.attach(2, endpoint(2, 1, "two"));
    let foreign = log.refused(release(1, &[1, 2]));
    assert_eq!(foreign, Refusal::EndpointElsewhere { endpoint: id(2) });
    let revision = log.state.revision() + 1;
    assert_eq!(log.ask(release(1, &[7, 1, 1])), Reply::Released { revision });
    assert_eq!(log.ask(release(1, &[1])), Reply::Released { revision: 0 });
}

#[test]
fn closed_networks_and_paused_nodes_reject_endpoints() {
    let mut log = Log::new();
    log.network(1, NetworkSpec { attachable: false, ..spec("closed") });
    let refusal = log.refused(attach(1, vec![endpoint(1, 1, "one")]));
    assert_eq!(refusal.kind(), RefusalKind::Denied);
    assert!(refusal.to_string().contains("not manually attachable"), "{refusal}");
    log.refused(attach(1, vec![endpoint(1, 999, "one")]));
    log.network(2, spec("open"));
    for (n, availability) in [(11, Availability::Pause), (12, Availability::Drain)] {
        let admit = AdmitNode { availability, ..admission(n, Role::Worker) };
        log.ask(Command::AdmitNode(admit));
        let refusal = log.refused(attach(n, vec![endpoint(1, 2, "one")]));
        assert_eq!(refusal, Refusal::NodeUnavailable { host: format!("h{n}"), availability });
    }
    let nobody = log.refused(attach(77, vec![endpoint(1, 2, "one")]));
    assert_eq!(nobody.kind(), RefusalKind::NotFound);
}

#[test]
fn paused_nodes_take_back_containers_that_they_had() {
    let mut log = with_network("172.30.0.0/24");
    for (n, availability) in [(11, Availability::Pause), (12, Availability::Drain)] {
        log.ask(Command::AdmitNode(AdmitNode { availability, ..admission(n, Role::Worker) }));
        let started_again = NewEndpoint { existed: true, ..endpoint(n, 1, &format!("e{n}")) };
        log.attach(n, started_again.clone());
        let refusal = log.refused(attach(n, vec![endpoint(20 + n, 1, "new")]));
        assert_eq!(refusal, Refusal::NodeUnavailable { host: format!("h{n}"), availability });
        log.ask(Command::LeaveNode { node: id(n) });
        assert_eq!(log.refused(attach(n, vec![started_again])), Refusal::NodeLeft(id(n)));
    }
}

#[test]
fn containers_that_start_again_need_their_level() {
    let new = endpoint(1, 1, "one");
    assert_eq!(attach(1, vec![new.clone()]).level(), LOWEST_LEVEL);
    assert_eq!(attach(1, vec![NewEndpoint { existed: true, ..new }]).level(), RESTARTS_LEVEL);
}

#[test]
fn a_new_endpoint_changes_only_assignments_on_its_network() {
    let mut log = with_network("172.30.0.0/24");
    log.attach(1, endpoint(1, 1, "one"));
    log.attach(2, endpoint(2, 1, "two"));
    let third = log.attach(2, endpoint(3, 1, "three"));
    assert_eq!(log.state.affected_nodes(&log.events), AffectedNodes::Nodes([id(1), id(2)].into()));
    for node in [1, 2] {
        let changes = log.state.changes_for(&id(node), &log.events);
        assert_eq!(changes, vec![Change::PutEndpoint(Endpoint::clone(&third))]);
    }
    assert_eq!(log.state.changes_for(&id(3), &log.events), vec![]);
    log.ask(release(2, &[2, 3]));
    assert_eq!(
        log.state.changes_for(&id(2), &log.events),
        vec![Change::DropNetwork(id(1)), Change::DropPeer(id(1)), Change::DropPeer(id(2)),]
    );
    assert_eq!(
        log.state.changes_for(&id(1), &log.events),
        vec![Change::DropPeer(id(2)), Change::DropEndpoint(id(2)), Change::DropEndpoint(id(3)),]
    );
}

#[test]
fn every_node_is_assigned_the_predefined_networks() {
    let log = Log::new();
    let assigned = log.state.assigned(&id(3));
    assert_eq!(assigned.networks.keys().collect::<Vec<_>>(), [&id(999)]);
    assert!(assigned.endpoints.is_empty() && assigned.peers.is_empty());
}

#[test]
fn an_address_of_each_family_can_be_chosen() {
    let mut log = Log::new();
    log.network(
        1,
        NetworkSpec { ipv6: true, ipam: vec![ipam("10.5.0.0/24"), ipam("fd05::/64")], ..spec("six") },
    );
    let both = |n| NewEndpoint {
        ip: Some(ip("10.5.0.9")),
        second_ip: Some(ip("fd05::9")),
        ..endpoint(n, 1, &format!("e{n}"))
    };
    assert_eq!(attach(1, vec![both(1)]).level(), FIRST_RELEASED_LEVEL);
    log.attach(1, both(1));
    assert_eq!(ips(log.state.endpoint(&id(1)).unwrap()), ["10.5.0.9/24", "fd05::9/64"]);
    log.attach(1, both(1));
    log.refused(attach(1, vec![NewEndpoint { ip: None, ..both(2) }]));
}
