//! Published ports and virtual IPs.

use super::builders::*;
use crate::*;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

const INGRESS: u64 = 999;

fn port(published: u16) -> PublishedPort {
    PublishedPort { protocol: Protocol::Tcp, published, target: 80 }
}

/// The endpoint that a worker asks for when a sandbox publishes a port.
fn publishing(n: u64, published: u16, aliases: &[&str]) -> NewEndpoint {
    NewEndpoint {
        aliases: aliases.iter().map(|alias| name(alias)).collect(),
        ports: vec![port(published)],
        ..endpoint(n, INGRESS, &format!("p{n}"))
    }
}

fn router(n: u64) -> NewEndpoint {
    NewEndpoint { is_router: true, ..endpoint(n, INGRESS, &format!("r{n}")) }
}

#[test]
fn a_published_port_belongs_to_one_service() {
    let mut log = Log::new();
    log.attach(1, publishing(1, 8080, &["web1", "web"]));
    log.attach(2, publishing(2, 8080, &["web2", "WEB"]));
    let refusal = log.refused(attach(3, vec![publishing(3, 8080, &["db"])]));
    assert_eq!(refusal.kind(), RefusalKind::AlreadyExists);
    let said = refusal.to_string();
    assert!(
        said.contains("8080/tcp") && said.contains("web1 on host h1") && said.contains("--alias"),
        "{said}"
    );
    let udp = PublishedPort { protocol: Protocol::Udp, ..port(8080) };
    log.attach(3, NewEndpoint { ports: vec![udp], ..publishing(4, 1, &["db"]) });
    log.ask(release(1, &[1]));
    log.refused(attach(3, vec![publishing(3, 8080, &["db"])]));
    log.ask(release(2, &[2]));
    log.attach(3, publishing(3, 8080, &["db"]));
}

#[test]
fn reserved_ports_and_ports_outside_ingress_are_refused() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    for (new, said) in [
        (publishing(1, 7946, &["a"]), "gossip"),
        (publishing(1, 2377, &["a"]), "managers"),
        (NewEndpoint { ports: vec![port(80), port(80)], ..publishing(1, 1, &["a"]) }, "twice"),
        (NewEndpoint { ports: vec![port(80)], ..endpoint(1, 1, "a") }, r#"not on "web""#),
        (NewEndpoint { is_router: true, ..endpoint(1, 1, "a") }, r#"not on "web""#),
        (endpoint(1, INGRESS, "a"), "not manually attachable"),
    ] {
        let refusal = log.refused(attach(1, vec![new])).to_string();
        assert!(refusal.contains(said), "{refusal}");
    }
}

#[test]
fn a_drained_node_gets_no_new_endpoint_except_a_router() {
    let mut log = Log::new();
    log.attach(1, publishing(1, 8080, &["web"]));
    let update = NodeUpdate { availability: Some(Availability::Drain), ..NodeUpdate::default() };
    log.ask(Command::UpdateNode(UpdateNode { node: id(1), update, if_revision: None }));
    let changes = log.state.changes_for(&id(2), &log.events);
    let is_told =
        |change: &Change| matches!(change, Change::PutPeer(peer) if peer.node == id(1) && peer.is_drained);
    assert!(changes.iter().any(is_told), "{changes:?}");
    log.refused(attach(1, vec![publishing(2, 8081, &["db"])]));
    log.attach(1, router(3));
}

#[test]
fn every_node_learns_of_published_ports() {
    let mut log = Log::new();
    log.attach(1, publishing(1, 8080, &["web"]));
    assert_eq!(log.state.affected_nodes(&log.events), AffectedNodes::All);
    assert_eq!(log.state.assigned(&id(3)).endpoints.len(), 1);
}

#[test]
fn a_full_ingress_is_rejected_with_advice() {
    let mut log = Log::with(settings("10.0.0.0/30", 30));
    log.attach(1, router(1));
    let refusal = log.refused(attach(2, vec![router(2)]));
    assert_eq!(refusal.kind(), RefusalKind::Exhausted);
    assert!(refusal.to_string().contains("--default-addr-pool"), "{refusal}");
}

#[test]
fn published_ports_and_virtual_ips_need_their_level() {
    let mut balanced = spec("web");
    balanced.set_option("vip", "").unwrap();
    for command in [attach(1, vec![publishing(1, 80, &[])]), attach(1, vec![router(1)]), network(1, balanced)]
    {
        assert_eq!(command.level(), FIRST_RELEASED_LEVEL, "{command:?}");
    }
    assert_eq!(attach(1, vec![endpoint(1, 1, "a")]).level(), LOWEST_LEVEL);
}

/// A network with virtual IPs.
fn balanced(subnet: &str) -> Log {
    let mut log = Log::new();
    let mut spec = NetworkSpec { ipam: vec![ipam(subnet)], ..spec("web") };
    spec.set_option("vip", "").unwrap();
    log.network(1, spec);
    log
}

fn aliased(n: u64, aliases: &[&str]) -> NewEndpoint {
    let aliases = aliases.iter().map(|alias| name(alias)).collect();
    NewEndpoint { aliases, ..endpoint(n, 1, &format!("e{n}")) }
}

fn virtuals(endpoint: &Arc<Endpoint>) -> Vec<alloc::string::String> {
    endpoint.virtuals.iter().map(|one| format!("{} {}", one.alias, one.ip)).collect()
}

#[test]
fn alias_has_one_virtual_ip_on_its_network() {
    let mut log = balanced("172.30.0.0/29");
    let one = log.attach(1, aliased(1, &["db", "DB", "all"]));
    assert_eq!(virtuals(&one), ["db 172.30.0.3", "all 172.30.0.4"]);
    let two = log.attach(2, aliased(2, &["db"]));
    assert_eq!(
        (virtuals(&two), two.ipv4()),
        (vec!["db 172.30.0.3".to_string()], Some([172, 30, 0, 5].into()))
    );
    log.ask(release(1, &[1]));
    let asking = |text: &str| NewEndpoint { ip: Some(ip(text)), ..endpoint(9, 1, "x") };
    let refusal = log.refused(attach(1, vec![asking("172.30.0.3")]));
    assert!(matches!(refusal, Refusal::AddressTaken { .. }), "{refusal}");
    log.ask(release(2, &[2]));
    log.attach(1, asking("172.30.0.3"));
    log.now_ms += 2 * REST_MS;
    let again = log.attach(2, aliased(3, &["db"]));
    assert_ne!(virtuals(&again), ["db 172.30.0.3"], "somebody else has asked for it");
}

/// Programs look a name up once and keep its address.
#[test]
fn alias_keeps_its_address_without_endpoints() {
    let mut log = balanced("172.30.0.0/28");
    let first = log.attach(1, aliased(1, &["db"]));
    log.attach(1, aliased(2, &["other"]));
    log.ask(release(1, &[1]));
    // Nobody else gets the address while others are free, however much time passes.
    for n in 0..40 {
        log.now_ms += 10 * REST_MS;
        let new = log.attach(2, endpoint(100 + n, 1, &format!("p{n}")));
        assert_ne!(new.ipv4(), Some(first.virtuals[0].ip));
        log.ask(release(2, &[100 + n]));
    }
    let restored = State::from_snapshot(log.state.snapshot()).unwrap();
    assert!(restored == log.state);
    assert_eq!(log.attach(3, aliased(3, &["DB"])).virtuals[0].ip, first.virtuals[0].ip);
}

#[test]
fn address_unused_for_longest_is_taken_back_when_none_is_free() {
    // Six addresses, one of them for the gateway.
    let mut log = balanced("172.30.0.0/29");
    let mut addresses = Vec::new();
    for (n, alias) in [(1, "old"), (2, "new")] {
        addresses.push(log.attach(1, aliased(n, &[alias])).virtuals[0].ip);
        log.ask(release(1, &[n]));
        log.now_ms += 2 * REST_MS;
    }
    (1..=3).for_each(|n| drop(log.attach(1, endpoint(10 + n, 1, &format!("e{n}")))));
    assert_eq!(log.attach(1, endpoint(20, 1, "x")).ipv4(), Some(addresses[0]));
    // An endpoint does not take the address that its own alias has kept.
    log.refused(attach(1, vec![aliased(21, &["new"])]));
    log.ask(release(1, &[20]));
    log.now_ms += 2 * REST_MS;
    assert_eq!(log.attach(1, aliased(21, &["new"])).virtuals[0].ip, addresses[1]);
}

#[test]
fn address_that_an_alias_has_just_lost_rests() {
    let mut log = balanced("172.30.0.0/29");
    log.attach(1, aliased(1, &["db"]));
    (1..=3).for_each(|n| drop(log.attach(1, endpoint(10 + n, 1, &format!("p{n}")))));
    log.ask(release(1, &[1]));
    let refusal = log.refused(attach(1, vec![endpoint(20, 1, "x")]));
    assert!(matches!(refusal, Refusal::AddressesResting { resting: 2, .. }), "{refusal:?}");
    log.now_ms += 2 * REST_MS;
    log.attach(1, endpoint(20, 1, "x"));
    log.attach(1, endpoint(21, 1, "y"));
}

/// After a manager's disk was restored from a snapshot, the endpoints that run on the nodes are created again. Clients still use the
/// virtual IPs that these had.
#[test]
fn alias_gets_the_address_that_it_had_if_that_is_free() {
    let mut log = balanced("172.30.0.0/28");
    let had =
        |alias: &str, ip: &str| Vec::from([VirtualAddress { alias: name(alias), ip: ip.parse().unwrap() }]);
    let first = log.attach(1, NewEndpoint { virtuals: had("db", "172.30.0.9"), ..aliased(1, &["db"]) });
    assert_eq!(virtuals(&first), ["db 172.30.0.9"]);
    let own = first.ipv4().unwrap().to_string();
    for taken in ["172.30.0.9", own.as_str(), "172.30.0.1", "10.0.0.9"] {
        let next = log.attach(2, NewEndpoint { virtuals: had("web", taken), ..aliased(2, &["web"]) });
        assert_ne!(virtuals(&next), [format!("web {taken}")]);
        log.ask(release(2, &[2]));
    }
}

/// Older managers release the address, and every manager must come to the same state.
#[test]
fn alias_keeps_no_address_below_its_level() {
    let mut log = Log { now_ms: 1_700_000_000_000, ..Log::default() };
    let mut creation = creation(settings("10.0.0.0/8", 24));
    if let Command::CreateCluster(create) = &mut creation {
        create.feature_level = READINESS_LEVEL - 1;
    }
    log.ask(creation);
    let mut spec = spec("web");
    spec.set_option("vip", "").unwrap();
    log.network(1, spec);
    let first = log.attach(0, aliased(1, &["db"])).virtuals[0].ip;
    log.ask(release(0, &[1]));
    assert_ne!(log.attach(0, aliased(2, &["db"])).virtuals[0].ip, first);
}

#[test]
fn endpoints_of_one_command_share_virtual_ips() {
    let mut log = balanced("172.30.0.0/28");
    let Reply::Endpoints { endpoints, .. } =
        log.ask(attach(1, vec![aliased(1, &["db"]), aliased(2, &["db"])]))
    else {
        panic!("the endpoints were refused")
    };
    assert_eq!(endpoints[0].virtuals, endpoints[1].virtuals);
    assert_eq!(endpoints[1].ipv4(), Some([172, 30, 0, 4].into()));
}

#[test]
fn renaming_an_endpoint_changes_its_virtual_ips() {
    let mut log = balanced("172.30.0.0/28");
    let other = log.attach(2, aliased(2, &["db"]));
    log.attach(1, aliased(1, &["old"]));
    let old = log.state.endpoint(&id(1)).unwrap().virtuals[0].ip;
    let named = |aliases: &[&str]| {
        let aliases = aliases.iter().map(|alias| name(alias)).collect();
        let (node, endpoint, sandbox) = (id(1), id(1), id(9));
        Command::NameEndpoint(NameEndpoint { node, endpoint, sandbox, name: name("web"), aliases })
    };
    log.ask(named(&["db", "new"]));
    let held = log.state.endpoint(&id(1)).unwrap().virtuals.clone();
    assert_eq!(
        (held.len(), &held[0]),
        (2, &other.virtuals[0]),
        "endpoints with the same alias share its virtual address"
    );
    let asking = |n: u64, ip: core::net::Ipv4Addr| NewEndpoint {
        ip: Some(ip.into()),
        ..endpoint(n, 1, &format!("x{n}"))
    };
    log.attach(1, asking(8, old));
    log.refused(attach(1, vec![asking(9, held[1].ip)]));
    log.ask(named(&[]));
    log.attach(1, asking(9, held[1].ip));
    log.refused(attach(1, vec![asking(10, held[0].ip)]));
}

/// Every node has a router on `ingress`. Thousands of them need more than one subnet.
#[test]
fn a_full_ingress_gets_another_subnet() {
    let mut log = Log::with(settings("10.0.0.0/16", 29));
    let first = log.state.network(&id(INGRESS)).unwrap().subnets.clone();
    (1..=5).for_each(|n| drop(log.attach(1, publishing(n, 8080, &["web"]))));
    assert_eq!(log.state.network(&id(INGRESS)).unwrap().subnets, first);
    log.events.clear();
    log.attach(1, publishing(6, 8080, &["web"]));
    let now = log.state.network(&id(INGRESS)).unwrap().clone();
    assert_eq!((now.subnets.len(), now.subnets.first()), (2, first.first()));
    assert!(now.subnets[1].cidr.contains(&log.state.endpoint(&id(6)).unwrap().addresses[0].addr()));
    assert_eq!(log.state.affected_nodes(&log.events), AffectedNodes::All);
    assert!(log.state.changes_for(&id(3), &log.events).contains(&Change::PutNetwork(now)));
    // A rejection for another reason does not add a subnet.
    (7..=10).for_each(|n| drop(log.attach(1, publishing(n, 8080, &["web"]))));
    log.refused(attach(1, vec![publishing(12, 8080, &["web"]), publishing(13, 8080, &["other"])]));
    assert_eq!(log.state.network(&id(INGRESS)).unwrap().subnets.len(), 2);
}

/// Older managers would reject the endpoint, and every manager must come to the same state.
#[test]
fn ingress_does_not_grow_below_the_first_released_level() {
    let mut creation = creation(settings("10.0.0.0/16", 29));
    if let Command::CreateCluster(create) = &mut creation {
        create.feature_level = FIRST_RELEASED_LEVEL - 1;
    }
    let mut log = Log { now_ms: 1_700_000_000_000, ..Log::default() };
    log.ask(creation);
    (1..=5).for_each(|n| drop(log.attach(0, publishing(n, 8080, &["web"]))));
    log.refused(attach(0, vec![publishing(6, 8080, &["web"])]));
}
