//! A task starts only where its local volumes are, and only after their previous user has exited.

use super::*;

pub(super) fn with_volume(name: &str, replicas: u32, volume: &str) -> StoredSpec {
    let update = UpdateRules { order: UpdateOrder::StartFirst, ..UpdateRules::default() };
    StoredSpec {
        local_volumes: vec![volume.to_string()],
        update,
        ..spec(name, ServiceMode::Replicated { replicas })
    }
}

/// Service 1 runs on h2 with the volume `data`, and has no constraint.
pub(super) fn database() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.set_task_history(0);
    cluster.create(1, constrained(with_volume("db", 1, "data"), "node.hostname == h2"));
    cluster.settle();
    cluster.update(1, |spec| spec.placement.constraints.clear());
    cluster.settle();
    cluster
}

#[test]
fn update_never_runs_two_tasks_on_the_volume() {
    let mut cluster = database();
    cluster.update(1, |spec| spec.template = "2".into());
    assert_eq!((cluster.settle_and_count(), cluster.hosts(1).as_str()), ((0, 1), "h2"));
}

#[test]
fn task_waits_for_its_node_unless_it_may_leave_its_volumes() {
    let mut cluster = database();
    cluster.set_availability(2, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.reasons(1), ["no suitable node (its volume data is on h2, which is drained)"]);
    for leaves_volumes in [true, false] {
        cluster.update(1, |spec| spec.leaves_volumes = leaves_volumes);
        cluster.settle();
    }
    assert_eq!(cluster.hosts(1), "h0");
    cluster.set_availability(2, Availability::Active);
    cluster.set_availability(0, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "", "the copy on h2 is outdated");
}

#[test]
fn next_user_of_a_volume_starts_there_after_the_last_has_exited() {
    for name in ["db", "renamed"] {
        let mut cluster = database();
        cluster.ask(Command::RemoveService { service: id(1) });
        cluster.create(2, with_volume(name, 1, "data"));
        while cluster.lead() {}
        assert_eq!((cluster.hosts(2).as_str(), cluster.started()), ("h2", 1));
        assert!(cluster.reasons(2)[0].contains("of service db to exit"), "{:?}", cluster.reasons(2));
        cluster.settle();
        assert!(cluster.live(2)[0].is_running());
        assert_eq!(cluster.state.volumes().map(|volume| volume.service.as_str()).collect::<Vec<_>>(), [name]);
    }
}

#[test]
fn job_follows_the_volume_of_a_running_service() {
    let mut cluster = database();
    let mode = ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 };
    cluster.create(2, StoredSpec { mode, ..with_volume("backup", 1, "data") });
    cluster.settle();
    assert_eq!((cluster.hosts(2).as_str(), cluster.started()), ("h2", 2));
    cluster.report(cluster.live(2)[0].id, TaskState::Complete);
    cluster.update(1, |spec| {
        *spec = StoredSpec { leaves_volumes: true, ..constrained(spec.clone(), "node.hostname == h3") }
    });
    cluster.settle();
    cluster.update(2, |spec| spec.template = "2".into());
    cluster.settle();
    assert_eq!(cluster.hosts(2), "h3");
}

#[test]
fn volume_of_a_removed_node_waits_until_it_is_adopted_or_forgotten() {
    let adopt = Command::ReassignVolumes(ReassignVolumes { from: id(2), to: id(4) });
    for (command, host) in [(adopt, "h4"), (Command::ForgetVolume { name: "data".into(), node: None }, "h0")]
    {
        let mut cluster = database();
        assert!(matches!(cluster.ask(command.clone()), Reply::Refused(_)), "the volume is in use");
        cluster.remove_node(2);
        cluster.settle();
        assert!(cluster.reasons(1)[0].contains("swarmctl volume adopt h2"), "{:?}", cluster.reasons(1));
        assert_eq!(cluster.ask(command), Reply::Volumes(vec!["data".into()]));
        cluster.settle();
        assert_eq!(cluster.hosts(1), host);
    }
}

#[test]
fn task_that_never_had_a_container_ties_its_volume_to_no_node() {
    let mut cluster = Cluster::new();
    cluster.missing = "1";
    cluster.create(1, with_volume("db", 1, "data"));
    cluster.settle();
    cluster.update(1, |spec| {
        *spec = StoredSpec { template: "2".into(), ..constrained(spec.clone(), "node.hostname == h3") }
    });
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h3");
}

#[test]
fn recreated_service_takes_the_slots_that_have_the_newest_data() {
    for volume in ["data", "data-{{.Task.Slot}}"] {
        let mut cluster = Cluster::new();
        cluster.create(1, with_volume("db", 3, volume));
        cluster.settle();
        assert_eq!(cluster.hosts(1), "h0 h1 h2", "each replica has its own");
        cluster.lose(0);
        cluster.scale(1, 1);
        cluster.settle();
        cluster.connect(0);
        cluster.ask(Command::RemoveService { service: id(1) });
        cluster.create(2, with_volume("db", 1, volume));
        cluster.settle();
        assert_eq!((cluster.hosts(2).as_str(), cluster.live(2)[0].slot), ("h1", 2), "{volume}");
    }
}

#[test]
fn task_waits_for_a_user_that_is_about_to_be_stopped() {
    let mut cluster = Cluster::new();
    cluster.create(1, with_volume("new", 0, "data"));
    cluster.create(2, with_volume("old", 1, "data"));
    cluster.settle();
    cluster.scale(2, 0);
    cluster.scale(1, 1);
    assert_eq!((cluster.settle_and_count().1, cluster.hosts(1).as_str()), (1, "h0"));
}

#[test]
fn volume_of_a_removed_service_passes_to_one_replica() {
    let mut cluster = database();
    cluster.ask(Command::RemoveService { service: id(1) });
    cluster.create(2, with_volume("renamed", 3, "data"));
    cluster.settle();
    assert_eq!(cluster.hosts(2), "h0 h1 h2");
}

#[test]
fn mistyped_constraint_stops_only_the_task_that_reserved_a_volume() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    cluster.settle();
    cluster.update(1, |spec| (spec.template, spec.local_volumes) = ("2".into(), vec!["data".into()]));
    cluster.lead();
    cluster.update(1, |spec| *spec = constrained(spec.clone(), "node.hostname == tpyo"));
    assert_eq!(cluster.settle_and_count().0, 1);
}

#[test]
fn late_report_for_a_removed_service_records_its_volume() {
    let mut cluster = Cluster::new();
    cluster.create(1, with_volume("db", 1, "data"));
    cluster.lead();
    let first = cluster.live(1)[0].id;
    cluster.update(1, |spec| spec.template = "2".into());
    cluster.lead();
    let held = cluster.live(1).into_iter().find(|task| task.is_held).unwrap().id;
    cluster.ask(Command::RemoveService { service: id(1) });
    cluster.report_status(held, |status| TaskStatus { state: TaskState::Shutdown, ..status });
    cluster.report(first, TaskState::Shutdown);
    assert_eq!(cluster.state.volumes().map(|volume| volume.has_data).collect::<Vec<_>>(), [true]);
}
