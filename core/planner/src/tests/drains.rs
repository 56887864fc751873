//! Drains take the same path as updates.

use super::*;

pub(super) fn on_h1(replicas: u32, document: &str) -> Cluster {
    let mut cluster = Cluster::new();
    let others = || (0..NODES).filter(|n| *n != 1);
    others().for_each(|n| cluster.set_availability(n, Availability::Pause));
    cluster.create(1, StoredSpec { document: document.into(), ..replicated(replicas) });
    cluster.settle();
    others().for_each(|n| cluster.set_availability(n, Availability::Active));
    cluster
}

/// The drain of h1 a minute from now, when replacements have settled.
fn status(cluster: &Cluster, followed: &[u32]) -> Vec<DrainSlot> {
    let followed = followed.iter().map(|slot| (id(1), *slot)).collect();
    drain_status(&cluster.state, cluster.state.node(&id(1)).unwrap(), &followed, cluster.now_ms + 60_000)
}

pub(super) fn phases(cluster: &Cluster, followed: &[u32]) -> Vec<(DrainPhase, bool)> {
    status(cluster, followed).iter().map(|slot| (slot.phase, slot.is_on_node)).collect()
}

#[test]
fn drain_is_done_only_when_the_replacement_runs() {
    let mut cluster = on_h1(1, r#"{"UpdateConfig":{"Order":"stop-first"}}"#);
    cluster.set_task_history(0);
    cluster.set_availability(1, Availability::Drain);
    while !cluster.live(1).iter().any(|task| task.node != id(1) && task.is_running()) {
        assert_eq!(status(&cluster, &[1])[0].phase, DrainPhase::Moving);
        assert!(cluster.lead() || cluster.work());
    }
    assert_eq!(phases(&cluster, &[1]), [(DrainPhase::Done, false)]);
    assert_eq!(phases(&cluster, &[]), []);
}

#[test]
fn volume_is_named_before_the_drain_and_keeps_its_slot_stuck() {
    let mut cluster = on_h1(1, "{}");
    cluster.set_task_history(0);
    cluster.update(1, |spec| {
        *spec = constrained(
            StoredSpec { local_volumes: vec!["data".into()], template: "2".into(), ..spec.clone() },
            "node.hostname == h1",
        );
    });
    cluster.settle();
    assert_eq!(status(&cluster, &[])[0].volumes, ["data"]);
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, false)]);
}

#[test]
fn replica_without_another_node_is_stuck_for_a_later_caller_too() {
    let mut cluster = on_h1(1, "{}");
    assert!(status(&cluster, &[])[0].message.starts_with("would move"));
    [0, 2, 3, 4].into_iter().for_each(|n| cluster.set_availability(n, Availability::Pause));
    assert!(status(&cluster, &[])[0].message.starts_with("would stop"));
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, false)]);
    assert!(status(&cluster, &[])[0].message.starts_with("no suitable node"));
}

#[test]
fn lost_node_cannot_confirm_its_drain() {
    let mut cluster = on_h1(1, "{}");
    cluster.lose(1);
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!(phases(&cluster, &[1]), [(DrainPhase::Stuck, true)]);
}

#[test]
fn drain_is_stuck_if_no_other_node_can_pull_the_image() {
    let mut cluster = on_h1(2, "{}");
    cluster.missing = cluster.service(1).spec.template.to_string().leak();
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, true); 2]);
}

#[test]
fn drain_moves_one_task_at_a_time_in_the_order_of_the_service() {
    for (document, expected) in [
        // Without settings, old tasks do not hold up the next replacement while they wait for `monitor`.
        ("{}", (3, 6)),
        (r#"{"UpdateConfig":{"Parallelism":1}}"#, (3, 4)),
        (r#"{"UpdateConfig":{"Order":"stop-first"}}"#, (2, 3)),
    ] {
        let mut cluster = on_h1(3, document);
        cluster.set_availability(1, Availability::Drain);
        assert_eq!(
            (cluster.settle_and_count(), cluster.hosts(1).as_str()),
            (expected, "h0 h2 h3"),
            "{document}"
        );
    }
}

#[test]
fn drained_task_waits_for_a_node_that_has_only_lost_its_session() {
    let mut cluster = on_h1(1, "{}");
    for n in [0, 2, 3, 4] {
        cluster.ask(Command::SetNodeStatus {
            node: id(n),
            state: NodeState::Unknown,
            message: String::new(),
            session: None,
        });
    }
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h1");
    [0, 2, 3, 4].into_iter().for_each(|n| cluster.lose(n));
    cluster.settle();
    assert_eq!(cluster.hosts(1), "");
}

#[test]
fn replacement_that_gives_up_leaves_the_old_task_running() {
    let mut cluster = on_h1(1, "{}");
    cluster.set_availability(1, Availability::Drain);
    cluster.lead();
    let new = cluster.live(1).into_iter().find(|task| task.node != id(1)).unwrap();
    cluster.report(new.id, TaskState::Failed);
    cluster.settle();
    assert_eq!((cluster.hosts(1).as_str(), cluster.state.tasks().len()), ("h1", 2));
    assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, true)]);
}

#[test]
fn replacement_that_keeps_failing_is_tried_on_another_node() {
    let mut cluster = on_h1(1, "{}");
    cluster.set_availability(1, Availability::Drain);
    cluster.lead();
    let new = cluster.live(1).into_iter().find(|task| task.node == id(0)).unwrap();
    (0..6).for_each(|_| cluster.fail(new.id));
    assert_eq!((cluster.settle_and_count().0, cluster.hosts(1).as_str()), (1, "h2"));
}

#[test]
fn running_job_is_left_to_finish() {
    for mode in [ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 }, ServiceMode::GlobalJob] {
        let mut cluster = Cluster::new();
        cluster.create(1, spec("job", mode));
        cluster.settle();
        let before = cluster.live(1);
        cluster.set_availability(cluster.node_of(1), Availability::Drain);
        cluster.settle();
        assert_eq!(
            (cluster.live(1), count_wanted(&cluster.state, &cluster.service(1), 0)),
            (before.clone(), before.len()),
            "{mode:?}"
        );
    }
}
