//! Updates that succeed, that fail, and that are replaced before they are complete.

use super::*;

/// A cluster whose service 1 runs four stable tasks of the template `1`, and has these rules for updates.
fn running(rules: UpdateRules) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.create(1, StoredSpec { update: rules, ..replicated(4) });
    cluster.settle();
    assert!(cluster.service(1).is_good);
    cluster
}

fn rules(order: UpdateOrder, on_failure: FailureAction) -> UpdateRules {
    UpdateRules { order, on_failure, ..UpdateRules::default() }
}

impl Cluster {
    pub(super) fn set_template(&mut self, template: &str) {
        self.update(1, |spec| spec.template = template.into());
    }

    pub(super) fn ids(&self) -> Vec<TaskId> {
        self.live(1).into_iter().map(|task| task.id).collect()
    }

    /// How many live tasks have each template.
    pub(super) fn templates(&self) -> BTreeMap<String, usize> {
        let mut templates = BTreeMap::new();
        for task in self.live(1) {
            let service = self.service(1);
            *templates.entry(service.spec_of(task.version).unwrap().template.to_string()).or_default() += 1;
        }
        templates
    }

    pub(super) fn phase(&self) -> Option<UpdatePhase> {
        self.service(1).update.map(|update| update.phase)
    }

    pub(super) fn message(&self) -> String {
        self.service(1).update.unwrap().message
    }
}

#[test]
fn an_update_replaces_as_many_tasks_at_a_time_as_it_may() {
    let cases =
        [(UpdateOrder::StopFirst, 1, 3), (UpdateOrder::StopFirst, 2, 2), (UpdateOrder::StartFirst, 1, 4)];
    let histories = [ClusterSettings::DEFAULT_TASK_HISTORY, 0];
    for ((order, parallelism, least), history) in
        cases.into_iter().flat_map(|case| histories.map(|history| (case, history)))
    {
        let mut cluster = Cluster::new();
        cluster.set_task_history(history);
        cluster.create(
            1,
            StoredSpec {
                update: UpdateRules { parallelism, order, ..UpdateRules::default() },
                ..replicated(4)
            },
        );
        cluster.settle();
        cluster.update(1, |spec| spec.template = "2".into());
        let mut fewest = 4;
        while cluster.advance() {
            let runs = |task: &&Task| task.is_live() && task.status.state == TaskState::Running;
            fewest = fewest.min(cluster.state.tasks_of(&id(1)).filter(runs).count());
        }
        assert_eq!(fewest, least, "{order} {parallelism} {history}");
        let version = cluster.service(1).version;
        assert!(cluster.live(1).iter().all(|task| task.version == version));
    }
}

#[test]
fn the_next_task_waits_until_the_last_one_is_good() {
    let started = |delay_ms| {
        let mut cluster = running(UpdateRules { delay_ms, ..UpdateRules::default() });
        cluster.set_template("2");
        cluster.settle();
        let mut times: Vec<u64> = cluster.live(1).iter().map(|task| task.status.since_ms).collect();
        times.sort_unstable();
        assert_eq!(cluster.phase(), Some(UpdatePhase::Completed));
        times.iter().zip(&times[1..]).map(|(one, next)| (next - one) / 1_000).collect::<Vec<_>>()
    };
    assert_eq!(started(0), [5, 5, 5], "the monitor time");
    assert_eq!(started(20_000), [20, 20, 20]);
}

#[test]
fn an_updated_service_is_as_evenly_spread_as_before() {
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        let mut cluster = running(rules(order, FailureAction::Pause));
        cluster.set_template("2");
        cluster.settle();
        let nodes: alloc::collections::BTreeSet<NodeId> =
            cluster.live(1).iter().map(|task| task.node).collect();
        assert_eq!(nodes.len(), 4, "{order}");
    }
}

#[test]
fn a_broken_update_leaves_the_stable_tasks_alone() {
    use {FailureAction::*, UpdateOrder::*};
    for (order, action, phase, left) in [
        (StopFirst, Pause, UpdatePhase::Paused, 3),
        (StartFirst, Pause, UpdatePhase::Paused, 4),
        (StopFirst, Rollback, UpdatePhase::RolledBack, 3),
        (StartFirst, Rollback, UpdatePhase::RolledBack, 4),
    ] {
        let mut cluster = running(rules(order, action));
        let before = cluster.ids();
        cluster.broken = "2";
        cluster.set_template("2");
        cluster.settle();
        let same = cluster.ids().iter().filter(|id| before.contains(id)).count();
        assert_eq!((cluster.phase(), same), (Some(phase), left), "{order} {action}");
        let reason = "task: non-zero exit (3); its output: no licence";
        if action == Pause {
            assert!(cluster.message().contains(reason), "{}", cluster.message());
        } else {
            assert_eq!(cluster.templates(), BTreeMap::from([("1".into(), 4)]));
        }
    }
}

#[test]
fn new_task_that_fails_during_the_rollout_fails_it_even_after_monitor() {
    for after_ms in [4_000, 6_000] {
        let mut cluster = running(UpdateRules::default());
        let before = cluster.ids();
        cluster.set_template("2");
        let new = loop {
            cluster.advance();
            let new = cluster.live(1).into_iter().find(|task| !before.contains(&task.id));
            if let Some(task) = new.filter(|task| task.status.state == TaskState::Running) {
                break task;
            }
        };
        cluster.now_ms = new.status.since_ms + after_ms;
        cluster.fail(new.id);
        cluster.settle();
        assert_eq!(cluster.phase(), Some(UpdatePhase::Paused), "{after_ms}");
    }
}

#[test]
fn a_rollback_finds_the_last_stable_version() {
    let mut cluster = running(rules(UpdateOrder::StartFirst, FailureAction::Pause));
    let before = cluster.ids();
    for bad in ["2", "3"] {
        cluster.broken = bad;
        cluster.set_template(bad);
        cluster.settle();
        assert_eq!(cluster.phase(), Some(UpdatePhase::Paused));
    }
    cluster.change(1, ServiceChange::Back);
    cluster.settle();
    assert_eq!((cluster.ids(), cluster.phase()), (before, Some(UpdatePhase::RolledBack)));
}

#[test]
fn a_second_update_ends_the_first_one() {
    let mut cluster = running(UpdateRules::default());
    cluster.set_template("2");
    while cluster.templates().get("2") != Some(&2) {
        cluster.advance();
    }
    cluster.set_template("3");
    cluster.settle();
    assert_eq!(cluster.templates(), BTreeMap::from([("3".into(), 4)]));
}

#[test]
fn the_spec_from_before_the_update_brings_the_same_tasks_back() {
    let mut cluster = running(rules(UpdateOrder::StartFirst, FailureAction::Pause));
    let before = cluster.ids();
    cluster.set_template("2");
    cluster.lead();
    cluster.set_template("1");
    cluster.settle();
    assert_eq!(cluster.ids(), before);
    cluster.set_template("1");
    assert!(!cluster.lead(), "sending the same again changes nothing");
}

#[test]
fn failures_that_the_service_accepts_do_not_stop_the_update() {
    let accepting = |accepted_failures, on_failure| {
        let mut cluster =
            running(UpdateRules { accepted_failures, on_failure, parallelism: 2, ..UpdateRules::default() });
        cluster.broken = "2";
        cluster.set_template("2");
        cluster.settle();
        (cluster.templates().remove("2").unwrap_or_default(), cluster.phase().unwrap())
    };
    assert_eq!(accepting(0, FailureAction::Continue), (4, UpdatePhase::Paused), "no task runs");
    assert_eq!(accepting(1_000_000, FailureAction::Pause), (4, UpdatePhase::Paused), "no task runs");
    assert_eq!(accepting(250_000, FailureAction::Pause), (2, UpdatePhase::Paused), "one of four may fail");
}

#[test]
fn version_that_cannot_run_stops_nothing_and_is_rolled_back() {
    let mistakes: [(fn(&mut StoredSpec), _, _); 3] = [
        (|spec| *spec = constrained(spec.clone(), "node.labels.tpyo == x"), RolloutCause::NoSuitableNode, 60),
        (|spec| spec.reserved.memory_bytes = 1 << 40, RolloutCause::NoSuitableNode, 600),
        (|spec| spec.template = "missing".into(), RolloutCause::TaskFailed, 0),
    ];
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        for mode in [ServiceMode::Replicated { replicas: 4 }, ServiceMode::Global] {
            for (mistake, cause, seconds) in mistakes {
                let mut cluster = Cluster::new();
                cluster.create(
                    1,
                    StoredSpec { update: rules(order, FailureAction::Rollback), ..spec("web", mode) },
                );
                cluster.settle();
                let (before, began) = (cluster.ids(), cluster.now_ms);
                cluster.missing = "missing";
                cluster.update(1, mistake);
                cluster.settle();
                let update = cluster.service(1).update.unwrap();
                assert_eq!(
                    (cluster.ids(), update.phase, update.cause),
                    (before, UpdatePhase::RolledBack, Some(cause)),
                    "{order} {mode:?}"
                );
                assert_eq!((update.started_ms - began) / 1_000, seconds, "{order} {mode:?} {cause:?}");
            }
        }
    }
}

#[test]
fn placement_change_replaces_only_tasks_whose_node_no_longer_fits() {
    let mut cluster = running(rules(UpdateOrder::StopFirst, FailureAction::Pause));
    let before = cluster.live(1);
    cluster.update(1, |spec| *spec = constrained(spec.clone(), "node.hostname != h1"));
    assert_eq!(cluster.settle_and_count(), (3, 4), "stop-first holds");
    let kept = before.iter().filter(|task| cluster.ids().contains(&task.id)).count();
    assert_eq!(
        (kept, cluster.hosts(1).as_str(), cluster.phase()),
        (3, "h0 h2 h3 h4", Some(UpdatePhase::Completed))
    );
}

#[test]
fn global_service_leaves_excluded_nodes_after_its_rollout() {
    let mut cluster = Cluster::new();
    cluster.create(1, spec("agent", ServiceMode::Global));
    cluster.settle();
    cluster.update(1, |spec| *spec = constrained(spec.clone(), "node.labels.zone == a"));
    cluster.lead();
    assert_eq!(cluster.live(1).len(), 5);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h1");
}

#[test]
fn start_first_stops_a_task_first_only_to_make_room() {
    let mut cluster = Cluster::new();
    let mut spec =
        StoredSpec { update: rules(UpdateOrder::StartFirst, FailureAction::Pause), ..replicated(5) };
    spec.placement.most_on_node = Some(1);
    cluster.create(1, spec);
    cluster.settle();
    cluster.set_template("2");
    assert_eq!((cluster.settle_and_count(), cluster.phase()), ((4, 5), Some(UpdatePhase::Completed)));
}

#[test]
fn rollout_skips_a_slot_without_a_node_and_it_catches_up() {
    let mut cluster = Cluster::new();
    let mut spec =
        StoredSpec { update: rules(UpdateOrder::StopFirst, FailureAction::Rollback), ..replicated(5) };
    spec.placement.most_on_node = Some(1);
    cluster.create(1, spec);
    cluster.settle();
    cluster.set_availability(3, Availability::Pause);
    cluster.set_availability(4, Availability::Drain);
    cluster.set_template("2");
    cluster.settle();
    assert_eq!(
        (cluster.phase(), cluster.templates()),
        (Some(UpdatePhase::Completed), [("1".into(), 1), ("2".into(), 3)].into())
    );
    (3..5).for_each(|n| cluster.set_availability(n, Availability::Active));
    cluster.settle();
    assert_eq!(cluster.templates(), [("2".into(), 5)].into());
}

#[test]
fn slot_recovers_with_its_own_version_while_the_new_one_fits_nowhere() {
    let mut cluster = running(rules(UpdateOrder::StartFirst, FailureAction::Pause));
    cluster.update(1, |spec| spec.reserved.memory_bytes = 1 << 40);
    cluster.remove_node(2);
    for _ in 0..3 {
        cluster.lead();
        cluster.work();
    }
    assert_eq!((cluster.hosts(1).as_str(), cluster.phase()), ("h0 h1 h3 h4", Some(UpdatePhase::Updating)));
}

#[test]
fn service_without_update_config_watches_only_its_last_task_for_monitor() {
    let mut cluster = Cluster::new();
    cluster.create(1, StoredSpec { document: "{}".into(), ..replicated(3) });
    cluster.settle();
    cluster.set_template("2");
    cluster.settle();
    let update = cluster.service(1).update.unwrap();
    assert_eq!((update.ended_ms.unwrap() - update.started_ms) / 100, 25 + 10 + 50);
}

#[test]
fn version_without_replicas_does_not_become_the_rollback_target() {
    let mut cluster = running(UpdateRules::default());
    cluster.scale(1, 0);
    cluster.set_template("2");
    cluster.settle();
    assert_eq!((cluster.phase(), cluster.service(1).is_good), (Some(UpdatePhase::Completed), false));
}

#[test]
fn a_lost_task_keeps_its_version_while_the_update_is_paused() {
    let mut cluster = running(rules(UpdateOrder::StartFirst, FailureAction::Pause));
    cluster.broken = "2";
    cluster.set_template("2");
    cluster.settle();
    let lost = cluster.live(1).into_iter().find(|task| task.node != id(0)).unwrap();
    cluster.lose((1..NODES).find(|n| id(*n) == lost.node).unwrap());
    cluster.settle();
    let running = cluster.live(1).into_iter().filter(|task| task.node != lost.node).count();
    assert_eq!((running, cluster.templates()), (4, BTreeMap::from([("1".into(), 4)])));
}

#[test]
fn version_that_exits_with_zero_instead_of_serving_is_rolled_back() {
    let mut cluster = running(rules(UpdateOrder::StartFirst, FailureAction::Rollback));
    let before = cluster.ids();
    cluster.set_template("2");
    cluster.lead();
    let new = cluster.ids().into_iter().find(|id| !before.contains(id)).unwrap();
    cluster.report_status(new, |status| TaskStatus {
        state: TaskState::Complete,
        exit_code: Some(0),
        ..status
    });
    cluster.settle();
    assert_eq!((cluster.ids(), cluster.phase()), (before, Some(UpdatePhase::RolledBack)));
}

#[test]
fn task_keeps_running_while_another_service_has_its_new_port() {
    let port = |published| {
        vec![ServicePort {
            protocol: Protocol::Tcp,
            target: 80,
            published: Some(published),
            mode: PublishMode::Ingress,
            ip: None,
        }]
    };
    let mut cluster = Cluster::new();
    cluster.create(1, StoredSpec { ports: port(8081), ..replicated(1) });
    cluster
        .create(2, StoredSpec { ports: port(8080), ..spec("blue", ServiceMode::Replicated { replicas: 1 }) });
    cluster.settle();
    cluster.missing = "2";
    cluster.update(2, |spec| (spec.ports, spec.template) = (port(8082), "2".into()));
    cluster.update(1, |spec| spec.ports = port(8080));
    cluster.lead();
    assert!(cluster.reasons(1)[0].contains("8080"), "{:?}", cluster.reasons(1));
    assert_eq!(cluster.settle_and_count().0, 1);
}

#[test]
fn label_that_reaches_the_container_replaces_the_tasks() {
    let mut cluster = running(UpdateRules::default());
    let before = cluster.ids();
    // The proposer names no version with the same container.
    cluster.update(1, |spec| spec.labels = alloc::sync::Arc::new([("volume".into(), "other".into())].into()));
    cluster.settle();
    assert!(cluster.ids().iter().all(|id| !before.contains(id)));
}

#[test]
fn version_with_an_accepted_failure_becomes_stable_when_its_task_recovers() {
    let mut cluster = running(UpdateRules {
        accepted_failures: 500_000,
        ..rules(UpdateOrder::StartFirst, FailureAction::Pause)
    });
    let before = cluster.ids();
    cluster.set_template("2");
    cluster.lead();
    cluster.fail(cluster.ids().into_iter().find(|id| !before.contains(id)).unwrap());
    cluster.settle();
    let service = cluster.service(1);
    assert!(service.is_good && cluster.now_ms - service.update.unwrap().started_ms < 60_000);
}

#[test]
fn paused_node_of_a_global_service_lacks_no_task() {
    let mut cluster = Cluster::new();
    cluster.create(1, spec("agent", ServiceMode::Global));
    cluster.settle();
    cluster.set_availability(2, Availability::Pause);
    cluster.set_template("2");
    cluster.settle();
    assert_eq!(
        (cluster.phase(), cluster.reasons(1).len(), cluster.live(1).len()),
        (Some(UpdatePhase::Completed), 0, 5)
    );
}

#[test]
fn starting_task_on_a_newly_excluded_node_still_uses_the_budget() {
    let mut cluster = Cluster::new();
    cluster.create(1, spec("agent", ServiceMode::Global));
    cluster.settle();
    cluster.set_template("2");
    let is_starting = |task: &Task| !task.is_held && !task.is_running();
    while !cluster.live(1).iter().any(is_starting) {
        cluster.work();
        cluster.lead();
    }
    let host = cluster.state.hostname(cluster.live(1).into_iter().find(is_starting).unwrap().node);
    cluster.update(1, |spec| *spec = constrained(spec.clone(), &format!("node.hostname != {host}")));
    assert!(!cluster.lead());
}
