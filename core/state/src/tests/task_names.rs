//! The names of a task's container, and the virtual IP on `ingress`.

use super::builders::*;
use super::services::*;
use crate::*;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::*;

/// Task 1 has an endpoint on the network 10, and one on `ingress`.
fn published(level: u32) -> Log {
    let mut log = Log::with_engines();
    log.set_level(level);
    log.ask(service(1, StoredSpec { ports: vec![on_every_node(Some(8080))], ..service_spec("web", &[10]) }));
    assert_eq!(log.place(1, 1, (1, 1)), []);
    log
}

/// Reports the container's names for one of the task's endpoints, and returns its aliases.
fn name_container(log: &mut Log, number: usize, short_id: &str, others: &[&str]) -> Vec<String> {
    let endpoint = log.state.task(&task_id(1)).unwrap().endpoints[number];
    let before = log.state.endpoint(&endpoint).unwrap().clone();
    let aliases = others.iter().map(|text| text.parse::<Alias>().unwrap().0).collect();
    let named = NameEndpoint { node: id(1), endpoint, sandbox: id(77), name: name(short_id), aliases };
    assert!(matches!(log.ask(Command::NameEndpoint(named)), Reply::Endpoints { .. }));
    let after = log.state.endpoint(&endpoint).unwrap();
    assert_eq!(*after, Endpoint { aliases: after.aliases.clone(), ..before });
    after.aliases.iter().map(ToString::to_string).collect()
}

#[test]
fn names_of_a_restarted_container_replace_those_of_the_last() {
    let mut log = published(DISCOVERY_LEVEL);
    let first = name_container(&mut log, 0, "0123456789ab", &["web", "app-1.example.org"]);
    assert_eq!(first, ["web", "tasks.web", "0123456789ab", "app-1.example.org"]);
    let second = name_container(&mut log, 0, "ba9876543210", &["app-1.example.org"]);
    assert_eq!(second, ["web", "tasks.web", "ba9876543210", "app-1.example.org"]);
    assert_eq!(name_container(&mut log, 1, "ba9876543210", &[]), ["web", "tasks.web"], "on ingress");
}

#[test]
fn published_service_has_a_virtual_ip_on_ingress() {
    let log = published(DISCOVERY_LEVEL);
    let ingress = log.state.ingress().unwrap();
    let address = log.state.virtual_address(&ingress.id, &name("web")).unwrap();
    assert_eq!(address.trunc(), ingress.subnets[0].cidr);
}

#[test]
fn older_level_has_neither_container_names_nor_a_virtual_ip_on_ingress() {
    let mut log = published(DISCOVERY_LEVEL - 1);
    assert_eq!(name_container(&mut log, 0, "0123456789ab", &["app-1"]), ["web", "tasks.web"]);
    assert_eq!(log.state.virtual_address(&log.state.ingress().unwrap().id, &name("web")), None);
}
