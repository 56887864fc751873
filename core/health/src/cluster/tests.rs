//! Tests the check of the cluster itself.

use super::*;
use crate::Severity;
use alloc::{format, vec};

const NOW_MS: u64 = 1_000_000_000;

fn id(number: u8) -> NodeId {
    NodeId::from_random([number; 16])
}

fn node(number: u8, state: NodeState) -> NodeFacts {
    NodeFacts {
        node: NodeRef { id: id(number), hostname: format!("h{number}") },
        state,
        since_ms: 1,
        endpoints: 2,
        is_manager: number <= 3,
        awaits_vote: false,
        may_have_backups: false,
        is_alive: false,
        has_old_certificate: false,
        trouble: String::new(),
    }
}

/// Three managers and two workers.
fn cluster() -> ClusterFacts {
    ClusterFacts {
        now_ms: NOW_MS,
        nodes: (1..=5).map(|number| node(number, NodeState::Ready)).collect(),
        managers: ManagerFacts { voters: 3, ..ManagerFacts::default() },
        root_until_ms: Some(u64::MAX),
        ..ClusterFacts::default()
    }
}

/// Checks the same facts twice, as long apart as a problem must last.
fn lasting(mut facts: ClusterFacts) -> ClusterReport {
    let mut check = ClusterCheck::default();
    check.check(&facts, &Answers::default());
    facts.now_ms += LASTS_MS;
    check.check(&facts, &Answers::default())
}

/// An examination that these nodes did not answer.
fn silent(numbers: &[u8]) -> Answers {
    Answers { silent: numbers.iter().copied().map(id).collect(), ..Answers::default() }
}

fn codes(report: &ClusterReport) -> Vec<&str> {
    report.findings.iter().map(|finding| finding.code.as_str()).collect()
}

#[test]
fn healthy_cluster_has_no_findings() {
    assert_eq!(lasting(cluster()), ClusterReport::default());
    let starting = ClusterFacts { now_ms: 1_000, nodes: vec![node(4, NodeState::Pending)], ..cluster() };
    assert_eq!(lasting(starting), ClusterReport::default());
    let left = ClusterFacts { nodes: vec![node(4, NodeState::Disconnected)], ..cluster() };
    assert_eq!(lasting(left), ClusterReport::default());
    assert_eq!(lasting(ClusterFacts::default()), ClusterReport::default());
}

#[test]
fn restart_of_a_daemon_is_not_reported() {
    let mut check = ClusterCheck::default();
    let mut at = |state, ms| {
        let mut facts = ClusterFacts { now_ms: NOW_MS + ms, ..cluster() };
        facts.nodes[3].state = state;
        check.check(&facts, &Answers::default()).findings.len()
    };
    assert_eq!([at(NodeState::Unknown, 0), at(NodeState::Unknown, LASTS_MS - 1)], [0, 0]);
    assert_eq!([at(NodeState::Ready, LASTS_MS), at(NodeState::Unknown, LASTS_MS + 1)], [0, 0]);
    assert_eq!([at(NodeState::Down, 2 * LASTS_MS + 1), at(NodeState::Ready, 2 * LASTS_MS + 2)], [1, 0]);
}

#[test]
fn dead_manager_is_one_finding_that_names_the_risk() {
    let mut facts = cluster();
    facts.nodes[2].state = NodeState::Down;
    facts.managers.away.insert(id(3));
    let report = lasting(facts.clone());
    assert_eq!((codes(&report), report.dead.len()), (vec!["node-down"], 1));
    let finding = &report.findings[0];
    assert!(
        finding.breaks.contains("2 endpoints") && finding.breaks.contains("one more manager"),
        "{finding:?}"
    );
    assert!(finding.fix.contains("node demote h3"), "{}", finding.fix);
    facts.nodes[2].state = NodeState::Ready;
    let report = lasting(facts.clone());
    assert_eq!((codes(&report), report.dead.len()), (vec!["manager-silent"], 0));
    let report = ClusterCheck::default().check(&facts, &silent(&[3]));
    assert_eq!((codes(&report), report.dead.len()), (vec!["node-down"], 1), "it has just died");
}

#[test]
fn latency_beyond_the_limit_is_named_as_the_cause() {
    let apart = |ms| {
        let [from, to @ ..] = [1, 2, 3].map(|number| node(number, NodeState::Ready).node);
        let time = core::time::Duration::from_millis(ms);
        let round_trips = to.map(|to| ManagerRoundTrip { from: from.clone(), to, time }).into();
        ClusterFacts { managers: ManagerFacts { round_trips, ..cluster().managers }, ..cluster() }
    };
    assert_eq!(lasting(apart(405)), ClusterReport::default());
    let mut facts = apart(900);
    assert_eq!(codes(&lasting(facts.clone())), ["manager-latency"]);
    facts.managers.is_leaderless = true;
    for away in [vec![], vec![id(2), id(3)]] {
        facts.managers.away.extend(away);
        let report = lasting(facts.clone());
        assert_eq!(codes(&report), [QUORUM_LOST, "manager-latency"]);
        let fix = &report.findings[0].fix;
        assert!(fix.contains("h1 and h3 takes 900 ms") && !fix.contains("Start"), "{fix}");
    }
}

#[test]
fn only_managers_that_are_down_are_to_be_started() {
    let fix = |away: &[u8], alive: &[usize]| {
        let mut facts = cluster();
        facts.managers.away.extend(away.iter().copied().map(id));
        facts.nodes[2].state = NodeState::Down;
        alive.iter().for_each(|number| facts.nodes[number - 1].is_alive = true);
        lasting(facts).findings.remove(0).fix
    };
    assert!(fix(&[2, 3], &[2]).starts_with("Start h3, or"));
    assert!(fix(&[2, 3], &[2, 3]).starts_with("These hosts are up."));
    assert!(fix(&[3], &[3]).starts_with("Allow TCP port 2377 on h3"));
}

#[test]
fn both_ends_of_a_broken_path_to_the_leader_name_it() {
    let mut on_leader = cluster();
    on_leader.managers.away.insert(id(3));
    on_leader.managers.cut_off.insert(id(3));
    let mut on_h3 = cluster();
    on_h3.managers = ManagerFacts { is_leaderless: true, leader_out_of_reach: Some(id(1)), ..on_h3.managers };
    for (facts, other) in [(on_leader, 3), (on_h3, 1)] {
        let report = ClusterCheck::default().check(&facts, &silent(&[other]));
        let [finding] = &report.findings[..] else { panic!("{report:?}") };
        assert!(
            finding.fix.starts_with("Check the route") && finding.what.contains(&format!("h{other}")),
            "{finding:?}"
        );
        assert!(report.dead.is_empty());
    }
}

#[test]
fn promotion_is_reported_only_when_it_takes_long() {
    let mut check = ClusterCheck::default();
    let counts = [(true, 0), (true, PROMOTION_MS - 1), (true, PROMOTION_MS), (false, PROMOTION_MS + 1)].map(
        |(awaits, ms)| {
            let mut facts = ClusterFacts { now_ms: NOW_MS + ms, ..cluster() };
            facts.nodes[3].awaits_vote = awaits;
            check.check(&facts, &Answers::default()).findings.len()
        },
    );
    assert_eq!(counts, [0, 0, 1, 0]);
}

#[test]
fn half_done_promotion_needs_both_old_managers() {
    let mut facts = cluster();
    facts.managers.joint_voters = vec![[1, 2].map(id).into(), [1, 2, 3].map(id).into()];
    assert!(ClusterCheck::default().check(&facts, &Answers::default()).findings.is_empty());
    let report = lasting(facts.clone());
    assert_eq!(codes(&report), ["manager-change-interrupted"]);
    assert!(report.findings[0].breaks.contains("If one more manager fails"), "{report:?}");
    facts.managers.away.insert(id(2));
    assert_eq!(codes(&lasting(facts)), [QUORUM_LOST]);
}

#[test]
fn node_that_gossips_without_a_session_is_not_dead() {
    let mut facts = cluster();
    (facts.nodes[4].state, facts.nodes[4].is_alive) = (NodeState::Unknown, true);
    let report = lasting(facts);
    assert_eq!((codes(&report), report.dead.len()), (vec!["no-session"], 0));
    assert!(report.findings[0].fix.contains("2377"), "{:?}", report.findings);
}

#[test]
fn lost_quorum_is_one_finding_that_names_the_missing_managers() {
    let mut facts = cluster();
    facts.managers.away.extend([id(2), id(3)]);
    // Without a quorum the records do not change, so they say nothing about this worker.
    facts.nodes[4].state = NodeState::Unknown;
    assert_eq!(ClusterCheck::default().check(&facts, &Answers::default()), ClusterReport::default());
    let report = lasting(facts);
    assert_eq!((codes(&report), report.dead.len()), (vec!["quorum-lost"], 2));
    assert!(
        report.findings[0].what.ends_with("no response from 2 of 3 (h2 and h3)."),
        "{:?}",
        report.findings
    );
}

#[test]
fn quorum_lost_by_full_disks_is_named() {
    let mut facts = cluster();
    facts.managers.full.extend([id(1), id(3)]);
    let report = lasting(facts);
    assert!(report.findings[0].what.ends_with("the disk is full on h1 and h3."), "{:?}", report.findings);
}

#[test]
fn healthy_leader_with_full_followers_has_not_lost_the_quorum() {
    let mut facts = cluster();
    facts.managers.full.extend([id(1), id(3)]);
    for (leader, code) in [(2, "quorum-disks-full"), (1, "quorum-lost")] {
        facts.managers.leader = Some(id(leader));
        assert_eq!(codes(&lasting(facts.clone())), [code]);
    }
}

#[test]
fn manager_that_stores_nothing_is_named_with_the_risk() {
    let mut facts = cluster();
    facts.managers.hanging.insert(id(2));
    let report = lasting(facts.clone());
    assert_eq!((codes(&report), report.dead.len()), (vec!["manager-disk-hangs"], 0));
    assert!(report.findings[0].breaks.contains("one more manager"), "{:?}", report.findings);
    facts.managers.hanging.clear();
    facts.managers.outdated.insert(id(2));
    assert_eq!(codes(&lasting(facts.clone())), ["manager-outdated"]);
    facts.managers.hanging.insert(id(3));
    let report = lasting(facts);
    assert_eq!(codes(&report), ["quorum-lost"]);
    let what = &report.findings[0].what;
    assert!(what.contains("the disk is not responding on h3, and h2 cannot vote"), "{what}");
}

#[test]
fn silent_node_need_not_be_missing_for_long() {
    let report = ClusterCheck::default().check(&cluster(), &silent(&[5]));
    assert_eq!((codes(&report), report.findings[0].since_ms), (vec!["node-down"], NOW_MS));
}

#[test]
fn finding_keeps_its_first_time() {
    let (mut check, mut facts) = (ClusterCheck::default(), cluster());
    facts.full_networks.push(("web".into(), "10.0.1.0/29".into()));
    let first = check.check(&facts, &Answers::default());
    facts.now_ms += 60_000;
    assert_eq!(check.check(&facts, &Answers::default()), first);
}

#[test]
fn slow_rotation_names_running_nodes_with_old_certificates() {
    let mut facts =
        ClusterFacts { rotation_since_ms: Some(NOW_MS - ROTATION_MS), root_until_ms: Some(0), ..cluster() };
    facts.nodes[3].has_old_certificate = true;
    facts.nodes[4].has_old_certificate = true;
    facts.nodes[4].state = NodeState::Down;
    let report = lasting(facts.clone());
    assert_eq!(codes(&report), ["node-down", "root-rotation"]);
    assert!(
        report.findings[0].breaks.contains("root CA") && report.findings[1].what.ends_with("waiting for h4.")
    );
    facts.rotation_since_ms = Some(NOW_MS - 60_000);
    assert_eq!(codes(&lasting(facts)), ["node-down"]);
}

#[test]
fn expiring_root_ca_and_full_network_are_reported() {
    let mut facts = ClusterFacts {
        root_until_ms: Some(NOW_MS + ROOT_EXPIRY_WARNING_MS - 1),
        full_networks: vec![("web".into(), "10.0.1.0/29".into())],
        ..cluster()
    };
    facts.nodes[0].trouble = "its certificate cannot be renewed".into();
    facts.nodes.push(NodeFacts { since_ms: NOW_MS - PENDING_MS, ..node(6, NodeState::Pending) });
    assert_eq!(codes(&lasting(facts)), ["node-pending", "certificate", "root-ca-expires", "network-full"]);
}

#[test]
fn dead_manager_is_listed_until_the_lost_quorum_is() {
    let (mut check, mut facts) = (ClusterCheck::default(), cluster());
    facts.nodes[2].state = NodeState::Down;
    facts.managers.away.insert(id(3));
    check.check(&facts, &Answers::default());
    facts.now_ms += LASTS_MS;
    assert_eq!(codes(&check.check(&facts, &Answers::default())), ["node-down"]);
    facts.managers.away.insert(id(1));
    let report = check.check(&facts, &Answers::default());
    assert_eq!((codes(&report), report.dead.len()), (vec!["node-down"], 1), "h1 may be restarting");
    let report = check.clone().check(&facts, &silent(&[1]));
    assert_eq!((codes(&report), report.dead.len()), (vec!["quorum-lost"], 2), "h1 was asked");
    facts.now_ms += LASTS_MS;
    assert_eq!(codes(&check.check(&facts, &Answers::default())), ["quorum-lost"]);
}

#[test]
fn node_that_answers_is_not_called_dead() {
    let (mut check, mut facts) = (ClusterCheck::default(), cluster());
    facts.nodes[4].state = NodeState::Down;
    check.check(&facts, &Answers::default());
    facts.now_ms += LASTS_MS;
    assert_eq!(codes(&check.clone().check(&facts, &Answers::default())), ["node-down"]);
    let back = Answers { answered: [id(5)].into(), ..Answers::default() };
    assert_eq!(check.check(&facts, &back), ClusterReport::default());
}

#[test]
fn managers_without_a_leader_are_a_finding_although_all_answer() {
    let (mut check, mut facts) = (ClusterCheck::default(), cluster());
    facts.managers.is_leaderless = true;
    assert_eq!(
        check.check(&facts, &Answers::default()),
        ClusterReport::default(),
        "an election may be running"
    );
    let asked = Answers { answered: [id(1), id(2), id(3)].into(), ..Answers::default() };
    assert_eq!(check.clone().check(&facts, &asked), ClusterReport::default(), "still");
    facts.now_ms += LASTS_MS;
    assert_eq!(codes(&check.check(&facts, &Answers::default())), ["quorum-lost"]);
}

#[test]
fn nodes_with_one_name_are_named_by_their_ids() {
    let mut facts = cluster();
    (facts.nodes[2].state, facts.nodes[4].state) = (NodeState::Down, NodeState::Down);
    for number in [2, 3, 5] {
        facts.nodes[number - 1].node.hostname = "pi".into();
    }
    let records = facts.nodes.iter().map(|node| {
        let NodeRef { id, hostname } = &node.node;
        (hostname.as_str(), *id, node.state == NodeState::Ready)
    });
    facts.shared_names = SharedName::find(records);
    let report = lasting(facts.clone());
    assert_eq!(codes(&report), ["node-down", "node-down"], "one of the three is running");
    let fixes: Vec<&str> = report.findings.iter().map(|finding| finding.fix.as_str()).collect();
    assert!(
        fixes[0].contains(&format!("swarmctl node demote {0} && sleep 5 && swarmctl node rm {0}`", id(3))),
        "{fixes:?}"
    );
    assert!(fixes[1].ends_with(&format!("`swarmctl node rm {}`", id(5))), "{fixes:?}");
    facts.shared_names[0].running.push(id(1));
    let report = lasting(facts);
    let shared = report.findings.iter().find(|finding| finding.code == "duplicate-hostname").unwrap();
    assert!(shared.what.contains(id(1).as_str()) && shared.what.contains(id(2).as_str()), "{shared:?}");
}

#[test]
fn service_that_does_not_run_is_worse_than_one_with_missing_tasks() {
    let service = |running, trouble| ServiceFacts { name: "web".into(), wanted: 3, running, trouble };
    let fails = ServiceTrouble::Fails {
        host: "h2".into(),
        failures: 4,
        failure: Some(swarm_model::FailureReason::ExitCode),
        why: "non-zero exit (3): no license".into(),
        has_earlier_version: true,
    };
    let services = vec![
        service(0, ServiceTrouble::NodeUnavailable("no suitable node (h1 is drained)".into())),
        service(2, fails),
    ];
    let report = lasting(ClusterFacts { services, ..cluster() });
    assert_eq!(codes(&report), ["service-unplaced", "service-fails"]);
    let [unplaced, failing] = report.findings.as_slice() else { panic!("{report:?}") };
    assert_eq!((unplaced.severity, failing.severity), (Severity::Broken, Severity::Risk));
    assert_eq!(
        failing.what,
        "A task of service \"web\" has failed 4 times on h2: non-zero exit (3): no license."
    );
    assert_eq!(failing.breaks, "The service is running only 2 of 3 tasks.");
    assert!(failing.fix.ends_with("`swarmctl service rollback web`"), "{}", failing.fix);
}

#[test]
fn failed_hook_breaks_only_a_service_without_running_tasks() {
    for (running, severity) in [(0, Severity::Broken), (1, Severity::Risk)] {
        let trouble =
            ServiceTrouble::HookFailed { error: "exit code 3".into(), has_earlier_version: running > 0 };
        let found = unhealthy_service(&ServiceFacts { name: "web".into(), wanted: 1, running, trouble });
        assert_eq!((found.code.as_str(), found.severity), ("service-hook-failed", severity));
        assert_eq!(found.fix.contains("service rollback"), running > 0);
    }
}

#[test]
fn fix_fits_the_cause() {
    let fix =
        |trouble| unhealthy_service(&ServiceFacts { name: "web".into(), wanted: 1, running: 0, trouble }).fix;
    let never_started = fix(ServiceTrouble::Fails {
        host: "h1".into(),
        failures: 1,
        failure: Some(swarm_model::FailureReason::StartError),
        why: "".into(),
        has_earlier_version: false,
    });
    assert!(!never_started.contains("service logs"), "{never_started}");
    let full = fix(ServiceTrouble::NodesFull("no suitable node".into()));
    assert!(full.contains("reservations") && !full.contains("drained"), "{full}");
}

#[test]
fn failure_without_a_message_has_no_dangling_colon() {
    let trouble = ServiceTrouble::Fails {
        host: "h1".into(),
        failures: 3,
        failure: None,
        why: "".into(),
        has_earlier_version: false,
    };
    let found = unhealthy_service(&ServiceFacts { name: "web".into(), wanted: 1, running: 1, trouble });
    assert_eq!(found.what, "A task of service \"web\" has failed 3 times on h1.");
    assert_eq!(found.breaks, "None yet. All tasks of the service are running.");
}

#[test]
fn paused_scheduling_is_a_finding_without_a_missing_task() {
    assert_eq!(
        codes(&lasting(ClusterFacts { is_scheduling_paused: true, ..cluster() })),
        ["scheduling-paused"]
    );
}

#[test]
fn host_that_reboots_is_not_to_be_removed_until_it_is_overdue() {
    let lost = node(4, NodeState::Down);
    let fix = |announced_ms| {
        let reboots = vec![(lost.node.clone(), announced_ms)];
        lasting(ClusterFacts { nodes: vec![lost.clone()], reboots, ..cluster() }).findings.remove(0).fix
    };
    assert!(fix(NOW_MS).starts_with("Wait until h4 has booted"));
    assert!(fix(NOW_MS - crate::reboot::MAX_REBOOT_MS).contains("node rm"));
}
