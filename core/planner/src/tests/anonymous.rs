//! A slot stays with its anonymous volumes while their node can run it.

use super::*;

fn empty() -> DataStatus {
    DataStatus { anonymous_paths: vec!["/data".into()], ..DataStatus::default() }
}

pub(super) fn with_files() -> DataStatus {
    DataStatus {
        anonymous_volumes: vec![AnonymousVolume { name: "0a".into(), target: "/data".into() }],
        ..empty()
    }
}

/// Two replicas on h2, and other nodes that are idle.
fn crowded(data: &DataStatus) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(replicated(2), "node.hostname==h2"));
    cluster.settle();
    for task in cluster.live(1) {
        let data = data.clone();
        cluster.report_status(task.id, |status| TaskStatus { data, container: "c".into(), ..status });
    }
    cluster.update(1, |spec| spec.placement = replicated(2).placement);
    cluster.settle();
    cluster
}

fn on_h2(cluster: &Cluster) -> usize {
    cluster.live(1).iter().filter(|task| task.node == id(2)).count()
}

fn keep_failing(cluster: &mut Cluster) {
    cluster.report_status(cluster.live(1)[0].id, |status| TaskStatus {
        state: TaskState::Starting,
        failures: 9,
        ..status
    });
    cluster.lead();
}

#[test]
fn update_does_not_spread_slots_that_may_have_files() {
    for data in [empty(), with_files()] {
        let mut cluster = crowded(&data);
        cluster.update(1, |spec| spec.template = "2".into());
        cluster.settle();
        assert_eq!(on_h2(&cluster), 2);
    }
}

#[test]
fn failing_task_moves_if_it_has_written_nothing() {
    for data in [empty(), DataStatus { has_only_image_files: true, ..with_files() }] {
        let mut cluster = crowded(&data);
        keep_failing(&mut cluster);
        assert_eq!(cluster.live(1).len() - on_h2(&cluster), 1);
    }
}

#[test]
fn failing_task_leaves_its_files_only_in_a_drain() {
    let mut cluster = crowded(&with_files());
    keep_failing(&mut cluster);
    assert_eq!((cluster.live(1).len(), on_h2(&cluster)), (2, 2));
    cluster.set_availability(2, Availability::Drain);
    cluster.settle();
    assert_eq!((cluster.live(1).len(), on_h2(&cluster)), (2, 0));
}
