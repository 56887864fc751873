//! Drains take the same path as updates.

use super::*;

fn on_h1(replicas: u32, document: &str) -> Cluster {
    let mut cluster = Cluster::new();
    let others = || (0..NODES).filter(|n| *n != 1);
    others().for_each(|n| cluster.set_availability(n, Availability::Pause));
    cluster.create(1, ServiceSpec { document: document.into(), ..replicated(replicas) });
    cluster.settle();
    others().for_each(|n| cluster.set_availability(n, Availability::Active));
    cluster
}

#[test]
fn drain_moves_one_task_at_a_time_in_the_order_of_the_service() {
    for (document, expected) in [("{}", (3, 4)), (r#"{"UpdateConfig":{"Order":"stop-first"}}"#, (2, 3))] {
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
fn replacement_that_gives_up_is_not_tried_again() {
    let mut cluster = on_h1(1, "{}");
    cluster.set_availability(1, Availability::Drain);
    cluster.lead();
    let new = cluster.live(1).into_iter().find(|task| task.node != id(1)).unwrap();
    cluster.report(new.id, TaskState::Failed);
    cluster.settle();
    assert_eq!((cluster.hosts(1).as_str(), cluster.state.tasks().len()), ("", 2));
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
