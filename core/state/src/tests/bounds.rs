//! Each limit and its rejection. A state at its limits must be cheap to change and to copy.

use super::builders::*;
use super::std::time::Instant;
use crate::*;
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

#[test]
fn the_limit_of_endpoints_per_host_is_a_thousand() {
    let mut log = Log::new();
    log.network(1, NetworkSpec { ipam: vec![ipam("172.30.0.0/16")], ..spec("web") });
    for n in 0..MAX_ENDPOINTS_PER_HOST as u64 {
        log.ask_unchecked(None, attach(1, vec![endpoint(n, 1, &format!("e{n}"))]));
    }
    let refusal = log.refused(attach(1, vec![endpoint(5000, 1, "more")]));
    assert!(matches!(refusal, Refusal::HostFull { limit: 1000, .. }), "{refusal}");
    log.attach(2, endpoint(5000, 1, "more"));
}

#[test]
fn the_limit_of_networks_is_ten_thousand() {
    let mut log = Log::new();
    for n in 1..MAX_NETWORKS as u64 {
        log.ask_unchecked(None, network(n + 10_000, spec(&format!("n{n}"))));
    }
    assert_eq!(log.state.networks().len(), MAX_NETWORKS);
    let refusal = log.refused(network(1, spec("more")));
    assert_eq!(refusal, Refusal::Limit { what: "networks".into(), limit: MAX_NETWORKS });
    assert_eq!(refusal.kind(), RefusalKind::Exhausted);
}

#[test]
fn the_limit_of_nodes_is_ten_thousand() {
    let mut log = Log::new();
    for n in 4..MAX_NODES as u64 {
        log.ask_unchecked(None, Command::AdmitNode(admission(n, Role::Worker)));
    }
    let refusal = log.refused(Command::AdmitNode(admission(20_000, Role::Worker)));
    assert_eq!(refusal, Refusal::Limit { what: "nodes".into(), limit: MAX_NODES });
    // The record of a node that has left is replaced.
    log.ask(Command::LeaveNode { node: id(7) });
    assert!(matches!(log.ask(Command::AdmitNode(admission(20_000, Role::Worker))), Reply::Node(_)));
    assert!(log.state.node(&id(7)).is_none() && log.events.contains(&Event::NodeRemoved(id(7))));
    log.refused(Command::AdmitNode(admission(20_001, Role::Worker)));
}

#[test]
fn changes_stay_cheap_with_a_hundred_thousand_endpoints() {
    let mut log = Log::new();
    for n in 0..2 {
        let spec =
            NetworkSpec { ipam: vec![ipam(&format!("172.{}.0.0/16", 20 + n))], ..spec(&format!("n{n}")) };
        log.network(n, spec);
    }
    for n in 4..60 {
        log.ask_unchecked(None, Command::AdmitNode(admission(n, Role::Worker)));
    }
    for n in 0..MAX_ENDPOINTS as u64 {
        // Each network gets 50,000 endpoints: 1,000 on each of the nodes 4 to 53.
        let command = attach(4 + n / 2 % 50, vec![endpoint(n, n % 2, &format!("e{n}"))]);
        log.ask_unchecked(None, command);
    }
    assert_eq!(log.state.endpoints().len(), MAX_ENDPOINTS);
    let refusal = log.refused(attach(1, vec![endpoint(200_000, 0, "more")]));
    assert_eq!(refusal, Refusal::Limit { what: "endpoints".into(), limit: MAX_ENDPOINTS });

    // Many changes that concern 50 nodes each. The time limit is far above what they need and far below what a scan would take.
    let began = Instant::now();
    for n in 0..100 {
        log.ask_unchecked(None, release(4, &[n * 100]));
        assert_one_change_for(&log, 50);
        log.ask_unchecked(None, attach(4, vec![endpoint(n * 100, 0, &format!("again{n}"))]));
        assert_one_change_for(&log, 50);
    }
    assert!(began.elapsed().as_millis() < 4_000, "200 changes took {:?}", began.elapsed());
    log.state.check_invariants().unwrap();
}

fn assert_one_change_for(log: &Log, nodes: usize) {
    let AffectedNodes::Nodes(affected) = log.state.affected_nodes(&log.events) else {
        panic!("the change concerns all nodes")
    };
    assert_eq!(affected.len(), nodes);
    for node in &affected {
        assert_eq!(log.state.changes_for(node, &log.events).len(), 1);
    }
}

#[test]
fn objects_texts_and_lists_that_are_too_long_are_rejected() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    let mut large = spec("large");
    large.options = (0..200).map(|n| (format!("option-{n:04}"), "v".repeat(40))).collect();
    let aliases = (0..200).map(|n| name(&format!("alias-{n:040}"))).collect();
    let many = |count| (0..count).map(|n| endpoint(n, 1, &format!("e{n}"))).collect::<Vec<_>>();
    let mut too_long = admission(9, Role::Worker);
    too_long.hostname = "h".repeat(254);
    let mut labelled = spec("labelled");
    labelled.labels = (0..65).map(|n| (format!("k{n}"), "v".into())).collect();
    for command in [
        network(2, large),
        network(2, labelled),
        attach(1, vec![NewEndpoint { aliases, ..endpoint(1, 1, "one") }]),
        attach(1, many(MAX_ENDPOINTS_PER_COMMAND as u64 + 1)),
        release(1, &(0..=MAX_RELEASES_PER_COMMAND as u64).collect::<Vec<_>>()),
        Command::AdmitNode(too_long),
    ] {
        let refusal = log.refused(command);
        assert_eq!(refusal.kind(), RefusalKind::Invalid, "{refusal}");
    }
    log.ask(attach(1, many(MAX_ENDPOINTS_PER_COMMAND as u64)));
}

#[test]
fn the_oldest_reply_is_forgotten_at_the_limit() {
    let mut log = Log::new();
    for n in 0..=MAX_REMEMBERED as u64 {
        log.ask_unchecked(Some(id(n)), Command::NoOp);
    }
    log.state.check_invariants().unwrap();
    let reused = |now| Reply::Refused(Refusal::RequestReused { first: Verb::NoOp, now });
    assert_eq!(log.ask_as(Some(id(1)), Command::PruneNetworks), reused(Verb::PruneNetworks));
    assert_eq!(log.ask_as(Some(id(0)), Command::PruneNetworks), Reply::Pruned(Vec::new()));
}

#[test]
fn newer_and_contradictory_snapshots_are_rejected() {
    let mut log = Log::new();
    log.network(1, spec("web"));
    log.attach(1, endpoint(1, 1, "one"));
    let mut damaged = log.state.clone();
    damaged.tables.networks.remove(&id(1));
    let error = State::from_snapshot(damaged.snapshot()).unwrap_err();
    assert!(error.problems.iter().any(|problem| problem.contains("does not exist")), "{error}");

    let bytes = rmp_serde::to_vec_named(&log.state.snapshot()).unwrap();
    let at = bytes.windows(6).position(|window| window == b"format").unwrap() + 6;
    let mut newer = bytes.clone();
    newer[at] = 2;
    let error = rmp_serde::from_slice::<Snapshot>(&newer).unwrap_err();
    assert!(super::std::string::ToString::to_string(&error).contains("snapshot has format 2"), "{error}");
    rmp_serde::from_slice::<Snapshot>(&bytes).unwrap();
}
