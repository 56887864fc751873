//! Networks: pools, overlaps, VNIs, removal.

use super::builders::*;
use crate::*;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

fn cidrs(network: &Network) -> Vec<String> {
    network.subnets.iter().map(|subnet| subnet.cidr.to_string()).collect()
}

fn with_subnet(text: &str, subnet: &str) -> NetworkSpec {
    NetworkSpec { ipam: vec![ipam(subnet)], ..spec(text) }
}

fn avoiding(n: u64, spec: NetworkSpec, routes: &[&str]) -> Command {
    let avoid = routes.iter().map(|route| route.parse().unwrap()).collect();
    Command::CreateNetwork(CreateNetwork { id: id(n), spec, avoid, is_ingress: false })
}

#[test]
fn subnets_and_vnis_are_allocated_in_order() {
    let mut log = Log::new();
    let one = log.network(1, spec("one"));
    let two = log.network(2, NetworkSpec { ipv6: true, ..spec("two") });
    assert_eq!(cidrs(&one), ["10.0.1.0/24"]);
    assert_eq!(one.subnets[0].gateway, ip("10.0.1.1"));
    assert_eq!(cidrs(&two), ["10.0.2.0/24", "fd12:3456:789a::/64"]);
    assert_eq!(two.subnets[1].gateway, ip("fd12:3456:789a::1"));
    // `ingress` has VNI 4096.
    assert_eq!((one.vni.get(), two.vni.get()), (4097, 4098));
    log.ask(Command::RemoveNetwork { network: id(2) });
    let three = log.network(3, NetworkSpec { ipv6: true, ..spec("three") });
    assert_eq!(
        cidrs(&three),
        ["10.0.3.0/24", "fd12:3456:789a:1::/64"],
        "a released subnet is allocated last"
    );
    assert_eq!(three.vni.get(), 4099);
}

#[test]
fn a_chosen_subnet_inside_a_pool_is_not_allocated_again() {
    let mut log = Log::new();
    log.network(1, with_subnet("mine", "10.0.1.128/25"));
    log.network(2, with_subnet("large", "10.3.0.0/16"));
    let auto = log.network(3, spec("auto"));
    assert_eq!(cidrs(&auto), ["10.0.2.0/24"]);
    for subnet in ["10.0.1.0/24", "10.0.1.192/26", "10.3.255.0/24", "10.0.2.0/24"] {
        let refusal = log.refused(network(9, with_subnet("nine", subnet)));
        assert!(matches!(refusal, Refusal::SubnetOverlap { .. }), "{refusal}");
        assert_eq!(refusal.kind(), RefusalKind::Precondition);
    }
}

#[test]
fn subnets_of_a_requested_size_fill_the_lowest_gaps() {
    let mut log = Log::new();
    log.network(1, NetworkSpec { ipv6: true, ..spec("auto") });
    let ipam = ["0.0.0.0/26", "::/126", "0.0.0.0/26", "10.0.2.64/27"].map(ipam).into();
    let sized = log.network(2, NetworkSpec { ipv6: true, ipam, ..spec("sized") });
    assert_eq!(cidrs(&sized), ["10.0.2.0/26", "fd12:3456:789a:1::/126", "10.0.2.128/26", "10.0.2.64/27"]);
    assert_eq!(sized.subnets[2].gateway, ip("10.0.2.129"));
    assert_eq!(cidrs(&log.network(3, with_subnet("large", "0.0.0.0/22"))), ["10.0.4.0/22"]);
    assert_eq!(cidrs(&log.network(4, spec("next"))), ["10.0.3.0/24"]);
    let Reply::Network(routed) = log.ask(avoiding(5, with_subnet("routed", "0.0.0.0/26"), &["10.0.0.0/15"]))
    else {
        panic!()
    };
    assert_eq!(cidrs(&routed), ["10.2.0.0/26"]);
}

#[test]
fn subnet_larger_than_the_pool_is_rejected() {
    let mut log = Log::with(settings("10.8.0.0/22", 24));
    let refusal = log.refused(network(1, with_subnet("large", "0.0.0.0/21")));
    assert!(matches!(refusal, Refusal::SubnetsExhausted { prefix: 21, .. }), "{refusal}");
}

#[test]
fn subnet_size_is_rejected_while_an_older_manager_would_reject_it() {
    let mut log = Log::new();
    log.set_level(SIZED_SUBNETS_LEVEL - 1);
    let create = network(1, with_subnet("sized", "0.0.0.0/26"));
    assert_eq!(create.level(), SIZED_SUBNETS_LEVEL);
    assert!(log.refused(create).to_string().contains("is not for hosts"));
}

#[test]
fn the_pool_search_skips_large_subnets_in_one_step() {
    let mut log = Log::with(settings("10.0.0.0/8", 30));
    for n in 0..200 {
        log.network(n + 1, with_subnet(&format!("n{n}"), &format!("10.{}.0.0/16", n + 1)));
    }
    // Searching each /30 between 10.1.0.0 and 10.200.255.255 would take 3 million steps.
    log.state.tables.cursors.ipv4_block = 1 << 14;
    assert_eq!(cidrs(&log.network(900, spec("auto"))), ["10.201.0.0/30"]);
}

#[test]
fn subnets_avoid_the_hosts_routes() {
    let mut log = Log::new();
    let routes = ["0.0.0.0/0", "10.0.0.0/15", "192.168.0.0/24"];
    let Reply::Network(auto) = log.ask(avoiding(1, spec("auto"), &routes)) else { panic!() };
    assert_eq!(cidrs(&auto), ["10.2.0.0/24"]);
    let refusal = log.refused(avoiding(2, with_subnet("two", "192.168.0.128/25"), &routes));
    assert!(refusal.to_string().contains("192.168.0.0/24, a route of the manager's host"), "{refusal}");
    let refusal = log.refused(avoiding(2, spec("two"), &["10.0.0.0/8"]));
    assert!(matches!(refusal, Refusal::SubnetsAllRouted { .. }), "{refusal}");
}

#[test]
fn a_subnet_is_reused_when_the_pool_is_exhausted() {
    let mut log = Log::with(settings("10.9.0.0/26", 28));
    for n in 1..4 {
        log.network(n, spec(&format!("n{n}")));
    }
    let refusal = log.refused(network(4, spec("n4")));
    assert_eq!(refusal.kind(), RefusalKind::Exhausted);
    assert!(refusal.to_string().contains("default address pools (10.9.0.0/26)"), "{refusal}");
    log.ask(Command::RemoveNetwork { network: id(2) });
    assert_eq!(cidrs(&log.network(4, spec("n4"))), ["10.9.0.32/28"]);
}

#[test]
fn gateways_and_ipam_are_used_as_requested() {
    let mut log = Log::new();
    let mut first = ipam("172.30.0.0/24");
    first.aux_addresses.insert("router".into(), ip("172.30.0.1"));
    let mut second = ipam("172.30.1.0/24");
    second.gateway = Some(ip("172.30.1.254"));
    let asked = NetworkSpec { ipam: vec![first, second], ..spec("two") };
    let made = log.network(1, asked.clone());
    assert_eq!(made.spec, asked);
    assert_eq!(made.subnets[0].gateway, ip("172.30.0.2"), "the first address is an auxiliary address");
    assert_eq!(made.subnets[1].gateway, ip("172.30.1.254"));

    let mut outside = ipam("172.30.2.0/24");
    outside.gateway = Some(ip("172.30.3.1"));
    let refusal = log.refused(network(2, NetworkSpec { ipam: vec![outside], ..spec("wrong") }));
    assert_eq!(refusal.kind(), RefusalKind::Invalid);
    let mut full = ipam("172.30.4.0/30");
    full.aux_addresses = [("a".into(), ip("172.30.4.1")), ("b".into(), ip("172.30.4.2"))].into();
    let refusal = log.refused(network(2, NetworkSpec { ipam: vec![full], ..spec("full") }));
    assert!(matches!(refusal, Refusal::NoGateway(_)), "{refusal}");
}

#[test]
fn network_names_ids_and_vnis_are_unique() {
    let mut log = Log::new();
    let vni = Vni::new(5000);
    log.network(1, NetworkSpec { vni, ..spec("Web") });
    let taken = Refusal::NetworkNameTaken { name: name("web"), id: id(1) };
    assert_eq!(log.refused(network(2, spec("web"))), taken);
    for reserved in swarm_model::HOST_NETWORKS {
        let refusal = log.refused(network(2, spec(reserved)));
        assert_eq!(refusal, Refusal::NetworkNameReserved(name(reserved)), "{refusal}");
    }
    assert_eq!(log.refused(network(1, spec("other"))), Refusal::NetworkExists(id(1)));
    let refusal = log.refused(network(2, NetworkSpec { vni, ..spec("two") }));
    assert_eq!(refusal, Refusal::VniTaken { vni: vni.unwrap(), network: "Web".into() });
    // Automatic allocation must also skip the VNI that was chosen.
    log.state.tables.cursors.vni = 5000 - Vni::FIRST_ALLOCATED;
    assert_eq!(log.network(2, spec("two")).vni.get(), 5001);
    log.state.tables.cursors.vni = Vni::MAX - Vni::FIRST_ALLOCATED;
    assert_eq!(log.network(3, spec("three")).vni.get(), Vni::MAX);
    assert_eq!(log.network(4, spec("four")).vni.get(), 4097, "VNI 4096 belongs to ingress");
}

#[test]
fn a_network_in_use_is_not_removed() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    for n in 0..12 {
        log.attach(1 + n % 2, endpoint(n, 1, &format!("e{n:02}")));
    }
    let refusal = log.refused(Command::RemoveNetwork { network: id(1) });
    let text = refusal.to_string();
    assert!(text.contains("endpoint e00 on host h1, endpoint e01 on host h2,"), "{text}");
    assert!(text.contains("endpoint e09 on host h2 and 2 more"), "{text}");
    for node in [1, 2] {
        log.ask(release(node, &(0..12).filter(|n| 1 + n % 2 == node).collect::<Vec<_>>()));
    }
    let removed = Reply::Removed { network: id(1), name: name("web") };
    assert_eq!(log.ask(Command::RemoveNetwork { network: id(1) }), removed);
    let refusal = log.refused(Command::RemoveNetwork { network: id(1) });
    assert_eq!(refusal.kind(), RefusalKind::NotFound);
}

#[test]
fn only_unused_networks_are_pruned_and_never_the_predefined_one() {
    let mut log = Log::new();
    log.network(1, spec("used"));
    log.network(2, spec("b"));
    log.network(3, spec("a"));
    log.attach(1, endpoint(1, 1, "e"));
    assert_eq!(log.ask(Command::PruneNetworks), Reply::Pruned(vec![name("a"), name("b")]));
    assert_eq!(log.state.networks().len(), 2);
}

#[test]
fn a_local_driver_is_rejected_for_a_cluster_network() {
    let mut log = Log::new();
    let refusal = log.refused(network(1, NetworkSpec { driver: Driver::Macvlan, ..spec("mv") }));
    assert_eq!(refusal, Refusal::DriverNotOfCluster(Driver::Macvlan));
}

#[test]
fn attachable_macvlan_network_gets_no_subnets_and_is_not_pruned() {
    let mut log = Log::new();
    let lan = NetworkSpec { driver: Driver::Macvlan, config_from: Some("config".into()), ..spec("lan") };
    assert_eq!(network(1, lan.clone()).level(), swarm_model::MACVLAN_LEVEL);
    let second = NetworkSpec { name: name("lan2"), ..lan.clone() };
    let lan = log.network(1, lan);
    assert!(log.refused(network(2, second)).to_string().contains("\"lan\" already uses"));
    assert!(lan.subnets.is_empty() && !log.state.can_grow(&lan));
    let add = crate::AddSubnet { network: lan.id, subnet: "10.9.0.0/24".parse().unwrap(), avoid: Vec::new() };
    assert!(log.refused(Command::AddSubnet(add)).to_string().contains("config-only network"));
    assert_eq!(log.ask(Command::PruneNetworks), crate::Reply::Pruned(Vec::new()), "containers may use it");
}

#[test]
fn networks_are_found_by_id_name_and_unique_prefix() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    log.network(2, spec("0000000000000000000000001"));
    let find =
        |reference: &str| log.state.resolve_network(reference, Purpose::Show).map(|network| network.id);
    assert_eq!(find("0000000000000000000000001"), Ok(id(1)), "a full id is preferred to a name");
    assert_eq!(find("WEB"), Ok(id(1)));
    assert_eq!(find("0000000000000000000000999"), Ok(id(999)));
    assert!(matches!(find("000"), Err(Refusal::Ambiguous { matches: 3, .. })));
    assert_eq!(find("we"), Err(Refusal::NetworkNotFound("we".into())));
    let change = |reference: &str| log.state.resolve_network(reference, Purpose::Change);
    assert_eq!(change("web").map(|network| network.id), Ok(id(1)));
    assert_eq!(change("0").unwrap_err().kind(), RefusalKind::Invalid, "a few letters change nothing");
}
