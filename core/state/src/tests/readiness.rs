//! Which endpoints should get new connections.

use super::builders::*;
use crate::*;
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::*;

fn set(node: u64, endpoints: &[(u64, Readiness)]) -> Command {
    let endpoints = endpoints.iter().map(|(n, readiness)| (id(*n), *readiness)).collect();
    Command::SetReadiness(SetReadiness { node: id(node), endpoints, ipv6_disabled: vec![] })
}

#[test]
fn readiness_reaches_every_node_on_the_network() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    log.attach(1, endpoint(1, 1, "a"));
    log.attach(2, endpoint(2, 1, "b"));
    log.ask(set(1, &[(1, Readiness::Starting)]));
    let affected = AffectedNodes::Nodes([id(1), id(2)].into());
    assert_eq!(log.state.affected_nodes(&log.events), affected);
    let changes = log.state.changes_for(&id(2), &log.events);
    let [Change::PutEndpoint(changed)] = changes.as_slice() else { panic!("{changes:?}") };
    assert_eq!((changed.id, changed.readiness), (id(1), Readiness::Starting));
    assert_eq!(log.state.changes_for(&id(3), &log.events), vec![]);
    log.ask(set(1, &[(1, Readiness::Starting)]));
    assert_eq!(log.events, vec![], "nothing has changed");
}

#[test]
fn a_node_sets_the_readiness_of_its_own_endpoints_only() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    log.attach(1, endpoint(1, 1, "a"));
    log.attach(2, endpoint(2, 1, "b"));
    let all = [1, 2, 77].map(|n| (n, Readiness::Unhealthy));
    assert_eq!(log.ask(set(1, &all)), Reply::Done, "one was released meanwhile");
    let readiness = |n: u64| log.state.endpoint(&id(n)).unwrap().readiness;
    assert_eq!((readiness(1), readiness(2)), (Readiness::Unhealthy, Readiness::Ready));
    let many = vec![(1, Readiness::Ready); MAX_READINESS_PER_COMMAND + 1];
    log.refused(set(1, &many));
}

#[test]
fn readiness_needs_its_level() {
    let not_ready = NewEndpoint { readiness: Readiness::Starting, ..endpoint(1, 1, "a") };
    for command in [set(1, &[]), attach(1, Vec::from([not_ready.clone()]))] {
        assert_eq!(command.level(), READINESS_LEVEL, "{command:?}");
    }
    let mut log = Log::new();
    log.network(1, spec("web"));
    assert_eq!(log.attach(1, not_ready).readiness, Readiness::Starting);
}

#[test]
fn disabled_ipv6_of_own_endpoint_reaches_other_nodes() {
    let report = |is_disabled: bool| {
        let ipv6_disabled = vec![(id(1), is_disabled), (id(2), is_disabled), (id(77), is_disabled)];
        Command::SetReadiness(SetReadiness { node: id(1), endpoints: vec![], ipv6_disabled })
    };
    assert_eq!(report(true).level(), IPV6_DISABLED_LEVEL);
    let mut log = Log::new();
    log.network(1, spec("web"));
    log.attach(1, endpoint(1, 1, "a"));
    log.attach(2, endpoint(2, 1, "b"));
    for is_disabled in [true, false] {
        log.ask(report(is_disabled));
        let changes = log.state.changes_for(&id(2), &log.events);
        let [Change::PutEndpoint(changed)] = changes.as_slice() else { panic!("{changes:?}") };
        assert_eq!((changed.id, changed.is_ipv6_disabled), (id(1), is_disabled));
        log.ask(report(is_disabled));
        assert_eq!(log.events, vec![], "nothing has changed");
    }
}
