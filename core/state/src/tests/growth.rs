//! Networks that get further subnets.

use super::builders::*;
use super::services::service_spec;
use crate::*;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

/// `ingress` has 10.0.0.0/29. Network 1 has 10.0.0.8/29, and endpoints at all five addresses.
fn with_full_network(spec: NetworkSpec) -> Log {
    let mut log = Log::with(settings("10.0.0.0/16", 29));
    log.network(1, spec);
    (1..=5).for_each(|n| drop(log.attach(1, endpoint(n, 1, &format!("e{n}")))));
    log
}

fn subnets(log: &Log) -> Vec<String> {
    log.state.network(&id(1)).unwrap().subnets.iter().map(|subnet| subnet.cidr.to_string()).collect()
}

fn has_room_for_task(log: &Log) -> bool {
    let spec = service_spec("web", &[1]);
    log.state.has_addresses(&spec, spec.networks[0].network, 1)
}

fn add(subnet: &str) -> Command {
    Command::AddSubnet(AddSubnet { network: id(1), subnet: subnet.parse().unwrap(), avoid: Vec::new() })
}

#[test]
fn network_from_the_pools_grows_around_the_routes_of_the_manager() {
    let mut log = with_full_network(spec("web"));
    let other = NetworkSpec { ipam: vec![ipam("10.9.0.0/24")], ..spec("other") };
    let avoid = vec!["10.0.0.16/28".parse().unwrap()];
    log.ask(Command::CreateNetwork(CreateNetwork { id: id(2), spec: other, avoid, is_ingress: false }));
    assert!(has_room_for_task(&log));
    log.attach(1, endpoint(6, 1, "e6"));
    assert_eq!(subnets(&log), ["10.0.0.8/29", "10.0.0.32/29"]);
}

#[test]
fn network_grows_for_the_virtual_ip_of_a_new_alias() {
    let mut with_virtual_ips = spec("web");
    with_virtual_ips.set_option("vip", "").unwrap();
    let mut log = with_full_network(with_virtual_ips);
    let (name, aliases) = (name("e5"), vec![name("db")]);
    log.ask(Command::NameEndpoint(NameEndpoint {
        node: id(1),
        endpoint: id(5),
        sandbox: id(5),
        name,
        aliases,
    }));
    assert_eq!(log.state.endpoint(&id(5)).unwrap().virtuals.len(), 1);
    assert_eq!(subnets(&log).len(), 2);
}

#[test]
fn network_does_not_grow_while_an_older_node_takes_tasks() {
    let mut log = with_full_network(spec("web"));
    log.ask(Command::RegisterNode(RegisterNode { features: GROWTH_LEVEL - 1, ..register_node(2, 7) }));
    assert!(has_room_for_task(&log));
    log.ask(super::services::engine(2, 7));
    assert!(!has_room_for_task(&log));
}

#[test]
fn network_does_not_grow_below_the_growth_level() {
    let mut log = with_full_network(spec("web"));
    log.set_level(GROWTH_LEVEL - 1);
    assert!(!has_room_for_task(&log));
    log.refused(attach(1, vec![endpoint(6, 1, "e6")]));
}

#[test]
fn network_with_a_chosen_subnet_grows_only_on_request() {
    let mut log = with_full_network(NetworkSpec { ipam: vec![ipam("10.0.0.8/29")], ..spec("web") });
    assert!(!has_room_for_task(&log));
    log.refused(attach(1, vec![endpoint(6, 1, "e6")]));
    assert!(matches!(log.refused(add("10.0.0.0/28")), Refusal::SubnetOverlap { .. }));
    for subnet in ["172.20.0.0/24", "172.20.0.0/24", "0.0.0.0/28"] {
        log.ask(add(subnet));
    }
    assert_eq!(subnets(&log), ["10.0.0.8/29", "172.20.0.0/24", "10.0.0.16/28"]);
    assert_eq!(log.attach(1, endpoint(6, 1, "e6")).addresses, ["172.20.0.2/24".parse().unwrap()]);
    let usage = log.state.network_usage(log.state.network(&id(1)).unwrap());
    assert_eq!((usage.used, usage.capacity), (6, 5 + 253 + 13));
}
