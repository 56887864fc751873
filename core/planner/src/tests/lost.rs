//! Tests what becomes of tasks whose node is down, is restarting, or has lost its engine.

use super::*;

#[test]
fn tasks_of_a_lost_node_run_elsewhere_and_end_when_it_returns() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(5));
    cluster.settle();
    cluster.lose(2);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h0 h1 h3 h4");
    let left = |cluster: &Cluster| {
        let open = cluster.state.tasks_on(&id(2)).filter(|task| !task.status.state.is_final());
        open.count()
    };
    assert_eq!(left(&cluster), 1, "the node does not know yet that it must stop");
    cluster.connect(2);
    cluster.settle();
    assert_eq!(left(&cluster), 0);
}

#[test]
fn a_task_that_no_other_node_can_run_stays_with_its_lost_node() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(replicated(1), "node.hostname == h3"));
    cluster.settle();
    let before = cluster.live(1);
    cluster.lose(3);
    cluster.settle();
    assert_eq!(cluster.live(1), before);
    cluster.connect(3);
    cluster.settle();
    assert_eq!(cluster.live(1)[0].id, before[0].id);
}

/// If the wait counted from the start of the lost task, doctor would report nodes that are only restarting.
#[test]
fn wait_for_a_node_begins_when_the_task_is_lost() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(replicated(1), "node.hostname == h2"));
    cluster.settle();
    cluster.now_ms += 300_000;
    cluster.lose(2);
    let lost_ms = cluster.now_ms;
    cluster.settle();
    let waiting = waiting(&cluster.state, &cluster.service(1), cluster.now_ms);
    assert_eq!(waiting.iter().map(|task| task.since_ms).collect::<Vec<_>>(), [lost_ms]);
}

#[test]
fn services_wait_for_a_daemon_that_has_announced_its_stop() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    cluster.settle();
    let before = cluster.live(1);
    let n = (0..NODES).find(|n| id(*n) == before[0].node).unwrap();
    cluster.ask(Command::AnnounceStop(AnnounceStop { node: id(n), session: id(n) }));
    cluster.lose(n);
    assert!(!cluster.lead());
    assert_eq!(cluster.due_ms.unwrap() - cluster.now_ms, 120_000);
    cluster.settle();
    assert_ne!(cluster.live(1)[0].node, before[0].node, "it did not come back");
}

/// The leader needs a timer for a task that was told to stop, or the update stalls until it fails.
#[test]
fn update_continues_when_a_restarting_daemon_does_not_return() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    cluster.settle();
    cluster.update(1, |spec| spec.template = "new".into());
    while cluster.state.tasks().all(|task| task.wanted) {
        cluster.work();
        cluster.lead();
    }
    cluster.ask(Command::AnnounceStop(AnnounceStop { node: id(0), session: id(0) }));
    cluster.lose(0);
    assert!(!cluster.lead());
    assert_eq!(cluster.due_ms.unwrap() - cluster.now_ms, 120_000);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h1");
}

#[test]
fn an_engine_that_is_away_gets_no_new_tasks_and_keeps_its_own() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(5));
    cluster.settle();
    let mut engine = cluster.state.node(&id(2)).unwrap().engine.clone().unwrap();
    engine.is_away = true;
    cluster.ask(Command::NoteEngine(NoteEngine { node: id(2), session: id(2), engine: Some(engine) }));
    cluster.update(1, |spec| spec.mode = ServiceMode::Replicated { replicas: 10 });
    cluster.settle();
    assert_eq!(cluster.hosts(1).matches("h2").count(), 1);
    assert_eq!(cluster.live(1).len(), 10);
}

#[test]
fn task_of_a_lost_engine_waits_with_a_reason_and_then_moves() {
    let mut cluster = Cluster::new();
    let mut spec = replicated(4);
    spec.placement.most_on_node = Some(1);
    cluster.set_availability(4, Availability::Drain);
    cluster.create(1, spec);
    cluster.settle();
    cluster.lose_engine(2);
    cluster.settle();
    let reasons = cluster.reasons(1);
    assert!(
        matches!(reasons.as_slice(), [reason] if reason.contains("h2 has no Docker engine")),
        "{reasons:?}"
    );
    cluster.set_availability(4, Availability::Active);
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 4);
}

/// Stopping these tasks would replace containers that have survived, and run a job twice.
#[test]
fn tasks_that_cannot_move_stay_with_their_lost_engine() {
    let job = ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 };
    for mode in [ServiceMode::Replicated { replicas: 1 }, ServiceMode::Global, job, ServiceMode::GlobalJob] {
        let mut cluster = Cluster::new();
        cluster.create(1, constrained(spec("pinned", mode), "node.hostname == h2"));
        cluster.settle();
        let before = cluster.live(1);
        let running = |cluster: &Cluster| count_running(&cluster.state, &cluster.service(1), cluster.now_ms);
        cluster.lose_engine(2);
        cluster.settle();
        assert_eq!((cluster.live(1), running(&cluster)), (before.clone(), 0), "{mode:?}");
        cluster.connect(2);
        cluster.settle();
        assert_eq!((cluster.live(1), running(&cluster)), (before, 1), "{mode:?}");
    }
}

#[test]
fn update_does_not_wait_for_tasks_of_a_lost_engine() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(5));
    cluster.settle();
    cluster.lose_engine(2);
    cluster.settle();
    cluster.update(1, |spec| spec.template = "new".into());
    cluster.settle();
    let versions: Vec<_> = cluster.live(1).iter().map(|task| task.version).collect();
    assert_eq!(versions, [cluster.service(1).version; 5]);
}

/// An update that waited for the node would fail after ten minutes.
#[test]
fn global_service_is_updated_on_a_lost_node_when_it_returns() {
    for lose in [Cluster::lose, Cluster::lose_engine] {
        let mut cluster = Cluster::new();
        cluster.create(1, spec("agent", ServiceMode::Global));
        cluster.settle();
        lose(&mut cluster, 2);
        cluster.update(1, |spec| spec.template = "new".into());
        cluster.settle();
        let service = cluster.service(1);
        let outdated = |cluster: &Cluster| {
            let tasks = cluster.live(1).into_iter().filter(|task| task.version != service.version);
            tasks.map(|task| task.node).collect::<Vec<_>>()
        };
        assert_eq!(service.update.as_ref().unwrap().phase, UpdatePhase::Completed);
        assert_eq!(outdated(&cluster), [id(2)]);
        cluster.connect(2);
        cluster.settle();
        assert_eq!((outdated(&cluster), cluster.hosts(1).as_str()), (vec![], "h0 h1 h2 h3 h4"));
    }
}

#[test]
fn version_that_no_node_has_run_is_not_stable() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(spec("agent", ServiceMode::Global), "node.hostname == h2"));
    cluster.settle();
    cluster.lose(2);
    cluster.update(1, |spec| spec.template = "new".into());
    cluster.settle();
    let service = cluster.service(1);
    assert_eq!((service.is_good, service.update.unwrap().phase), (false, UpdatePhase::Updating));
    assert!(cluster.reasons(1)[0].contains("h2 is down"), "{:?}", cluster.reasons(1));
    cluster.connect(2);
    cluster.settle();
    assert!(cluster.service(1).is_good);
}
