//! A drain runs no second writer, and gives up working tasks only for replacements that work.

use super::drains::{on_h1, phases};
use super::volumes::with_volume;
use super::*;

const STOP_FIRST: &str = r#"{"UpdateConfig":{"Order":"stop-first"}}"#;

impl Cluster {
    fn running_on(&self, n: u64) -> usize {
        self.state.tasks_on(&id(n)).filter(|task| task.is_live() && task.is_running()).count()
    }

    /// Takes all steps that need no time to pass.
    pub(super) fn settle_for_now(&mut self) {
        while self.lead() || self.work() {}
    }
}

#[test]
fn writer_of_a_bind_mount_stops_first_unless_it_says_start_first() {
    let task = r#"{"ContainerSpec":{"Mounts":[{"Type":"bind","Source":"/mnt/share","Target":"/data"}]}}"#;
    for (rules, most_started) in [("{}", 1), (r#"{"Order":"start-first"}"#, 2)] {
        let mut cluster = on_h1(1, &format!(r#"{{"UpdateConfig":{rules}}}"#));
        cluster.update(1, |spec| spec.template = task.into());
        cluster.settle();
        assert_eq!(cluster.hosts(1), "h1");
        cluster.set_availability(1, Availability::Drain);
        assert_eq!(
            (cluster.settle_and_count().1, cluster.hosts(1).as_str()),
            (most_started, "h0"),
            "{rules}"
        );
    }
}

#[test]
fn recreated_service_waits_for_the_former_writer_of_its_bind_mount() {
    let task = r#"{"ContainerSpec":{"Mounts":[{"Type":"bind","Source":"/mnt/share","Target":"/data"}]}}"#;
    let (mut cluster, spec) = (Cluster::new(), StoredSpec { template: task.into(), ..replicated(1) });
    cluster.create(2, spec.clone());
    cluster.settle();
    cluster.ask(Command::RemoveService { service: id(2) });
    cluster.create(1, spec);
    assert_eq!((cluster.settle_and_count().1, cluster.live(1).len()), (1, 1));
}

#[test]
fn next_working_task_stops_after_the_replacement_has_run_for_monitor() {
    for (document, kept) in [("{}", 2), (STOP_FIRST, 1)] {
        let mut cluster = on_h1(2, document);
        cluster.set_availability(1, Availability::Drain);
        cluster.settle_for_now();
        assert_eq!((cluster.running_on(0), cluster.running_on(1)), (1, kept), "{document}");
        cluster.settle();
        assert_eq!(cluster.running_on(1), 0);
    }
}

#[test]
fn replacements_that_only_crash_cost_at_most_one_working_task() {
    for (document, kept) in [("{}", 3), (STOP_FIRST, 2)] {
        let mut cluster = on_h1(3, document);
        cluster.broken_nodes = [0, 2, 3, 4].map(id).into();
        cluster.set_availability(1, Availability::Drain);
        cluster.settle();
        assert_eq!(cluster.running_on(1), kept, "{document}");
        assert!(phases(&cluster, &[]).iter().any(|(phase, _)| *phase == DrainPhase::Stuck));
    }
}

#[test]
fn tasks_that_cannot_move_stop_after_the_others_have_left() {
    for document in ["{}", STOP_FIRST] {
        let mut cluster = on_h1(1, document);
        cluster.create(2, constrained(with_volume("db", 1, "data"), "node.hostname == h1"));
        cluster.create(3, spec("agent", ServiceMode::Global));
        cluster.settle();
        cluster.set_availability(1, Availability::Drain);
        cluster.settle_for_now();
        assert_eq!([cluster.hosts(2), cluster.hosts(3)], ["h1", "h0 h1 h2 h3 h4"], "{document}");
        cluster.settle();
        assert_eq!([1, 2, 3].map(|service| cluster.hosts(service)), ["h0", "", "h0 h2 h3 h4"]);
    }
}

#[test]
fn drained_task_waits_for_a_node_whose_daemon_is_restarting() {
    for (is_back, hosts) in [(true, "h0"), (false, "")] {
        let mut cluster = on_h1(1, "{}");
        cluster.ask(Command::AnnounceStop(AnnounceStop { node: id(0), session: id(0) }));
        [0, 2, 3, 4].into_iter().for_each(|n| cluster.lose(n));
        cluster.set_availability(1, Availability::Drain);
        cluster.settle_for_now();
        assert_eq!(cluster.hosts(1), "h1");
        if is_back {
            cluster.connect(0);
        }
        cluster.settle();
        assert_eq!(cluster.hosts(1), hosts);
    }
}

#[test]
fn job_whose_container_is_not_healthy_yet_is_left_to_finish() {
    for mode in [ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 }, ServiceMode::GlobalJob] {
        let mut cluster = Cluster::new();
        cluster.create(1, constrained(spec("job", mode), "node.hostname == h1"));
        cluster.lead();
        cluster.report(cluster.live(1)[0].id, TaskState::Starting);
        cluster.set_availability(1, Availability::Drain);
        assert!(!cluster.lead(), "{mode:?}");
    }
}

#[test]
fn new_replacement_on_a_drained_node_holds_back_other_stops() {
    let mut cluster = on_h1(2, STOP_FIRST);
    cluster.set_availability(1, Availability::Drain);
    cluster.settle_for_now();
    cluster.set_availability(0, Availability::Drain);
    cluster.settle_for_now();
    assert_eq!(cluster.running_on(1), 1);
    cluster.settle();
    assert_eq!([0, 1].map(|n| cluster.running_on(n)), [0, 0]);
}
