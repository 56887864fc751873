//! Networks that are removed while their tasks are still stopping.

use super::builders::*;
use super::services::*;
use crate::*;
use alloc::vec;
use swarm_model::*;

fn remove_network() -> Command {
    Command::RemoveNetwork { network: id(10) }
}

/// The only service on network 10 has been removed, and its task on `h2` still runs.
fn stopping() -> Log {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    log.place(1, 1, (1, 2));
    log.report(2, 1, TaskState::Running);
    assert!(matches!(log.refused(remove_network()), Refusal::NetworkOfService { .. }));
    log.ask(Command::RemoveService { service: id(1) });
    log
}

fn closing() -> Log {
    let mut log = stopping();
    assert_eq!(log.ask(remove_network()), Reply::Removed { network: id(10), name: name("shop_net") });
    assert_eq!(log.events, [Event::NetworkClosingChanged(id(10))]);
    log
}

#[test]
fn closing_network_is_hidden_and_gone_after_its_last_task() {
    let mut log = closing();
    log.state = State::from_snapshot(log.state.snapshot()).unwrap();
    assert!(log.state.open_networks().all(|network| network.predefined));
    assert!(log.state.resolve_network("shop_net", Purpose::Show).is_err());
    assert!(log.state.assigned(&id(2)).networks.contains_key(&id(10)), "the task keeps its connections");
    for command in [service(2, service_spec("db", &[10])), attach(1, vec![endpoint(5, 10, "guest")])] {
        assert!(matches!(log.refused(command), Refusal::NetworkNotFound(_)));
    }
    log.report(2, 1, TaskState::Shutdown);
    assert_eq!(log.state.network(&id(10)), None);
}

#[test]
fn closing_network_is_gone_when_the_node_of_its_last_task_is_down() {
    let mut log = closing();
    log.ask(Command::SetNodeStatus {
        node: id(2),
        state: NodeState::Down,
        message: "".into(),
        session: None,
    });
    assert_eq!(log.state.network(&id(10)), None);
}

#[test]
fn same_network_is_reopened_and_another_one_has_to_wait() {
    let mut log = closing();
    let Network { spec: same, subnets, .. } = log.state.network(&id(10)).unwrap().clone();
    let same_subnet = IpamConfig { subnet: Some(subnets[0].cidr), ..IpamConfig::default() };
    for other in [
        NetworkSpec { internal: true, ..same.clone() },
        NetworkSpec { ipam: vec![same_subnet], ..spec("other") },
    ] {
        assert_eq!(log.refused(network(11, other)), Refusal::NetworkClosing(name("shop_net")));
    }
    assert_eq!(log.network(11, same).id, id(10));
    assert_eq!(log.events, [Event::NetworkClosingChanged(id(10))]);
    log.report(2, 1, TaskState::Shutdown);
    assert!(log.state.open_network(&id(10)).is_some());
}

#[test]
fn removal_is_rejected_with_another_endpoint_or_below_the_level() {
    let mut older = stopping();
    older.set_level(CLOSING_NETWORKS_LEVEL - 1);
    assert!(matches!(older.refused(remove_network()), Refusal::NetworkInUse { .. }));

    let mut log = Log::with_engines();
    log.network(11, NetworkSpec { attachable: true, ..spec("shared") });
    log.ask(service(1, service_spec("web", &[11])));
    log.place(1, 1, (1, 2));
    log.attach(1, endpoint(5, 11, "guest"));
    log.ask(Command::RemoveService { service: id(1) });
    assert!(matches!(log.refused(Command::RemoveNetwork { network: id(11) }), Refusal::NetworkInUse { .. }));
}
