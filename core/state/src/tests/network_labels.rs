//! The labels that endpoints get from their services.

use super::builders::*;
use super::services::{change, on_every_node, service, service_spec, task_id};
use crate::*;
use alloc::string::ToString;
use alloc::vec;
use swarm_model::*;

fn spec_with(label: &str, value: &str) -> StoredSpec {
    let labels = Labels::from([(label.to_string(), value.to_string())]).into();
    StoredSpec { labels, ports: vec![on_every_node(Some(8080))], ..service_spec("db", &[10]) }
}

/// Task 1 of service 1 is on node 1.
fn with_task() -> Log {
    let mut log = Log::with_engines();
    log.ask(service(1, spec_with("team", "a")));
    assert_eq!(log.place(1, 1, (1, 1)), []);
    log
}

fn any_endpoint(log: &Log, condition: impl Fn(&Endpoint) -> bool) -> bool {
    log.state.task(&task_id(1)).unwrap().endpoints.iter().any(|id| condition(log.state.endpoint(id).unwrap()))
}

#[test]
fn new_policy_covers_running_tasks_and_gives_later_endpoints_unique_macs() {
    let mut log = with_task();
    log.ask(change(1, spec_with(ALLOW_FROM_LABEL, "web")));
    assert!(any_endpoint(&log, |endpoint| endpoint.policy().is_some_and(|policy| policy.list() == "web")));
    assert_eq!(log.place(2, 1, (2, 2)), []);
    let later = log.state.protected_endpoints().find(|endpoint| endpoint.node == id(2)).unwrap().clone();
    assert_eq!(later.mac, mac_for_id(later.id));
    let from_node = LabelEndpoint { node: id(2), endpoint: later.id, labels: NetworkLabels::default() };
    log.refused(Command::LabelEndpoint(from_node.into()));
    log.ask(change(1, spec_with("team", "a")));
    assert_eq!(log.state.protected_endpoints().count(), 0);
}

#[test]
fn client_address_is_kept_only_once_the_node_is_upgraded() {
    let mut log = with_task();
    log.ask(Command::RegisterNode(RegisterNode { features: POLICY_LEVEL - 1, ..register_node(1, 7) }));
    log.ask(change(1, spec_with(KEEP_CLIENT_IP_LABEL, "true")));
    assert!(!any_endpoint(&log, Endpoint::keeps_client_ip));
    log.ask(Command::RegisterNode(register_node(1, 8)));
    assert!(any_endpoint(&log, Endpoint::keeps_client_ip));
}
