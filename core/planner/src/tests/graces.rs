//! Tests when a node without a session keeps its tasks.

use super::volumes::with_volume;
use super::*;
use alloc::collections::BTreeSet;
use swarm_model::ExitReport;

/// A leader that watches h2.
struct Watcher {
    cluster: Cluster,
    watch: HostWatch,
    suspects: BTreeSet<swarm_model::NodeId>,
    /// The standby of h2 sends this in response to each probe.
    exits: ExitReport,
}

impl Watcher {
    fn new() -> Self {
        Self {
            cluster: Cluster::new(),
            watch: HostWatch::default(),
            suspects: BTreeSet::new(),
            exits: ExitReport::default(),
        }
    }

    /// h2 has a task, and is Down after a clean stop.
    fn with_stopped_daemon() -> Self {
        let mut leader = Self::new();
        leader.cluster.create(1, constrained(replicated(1), "node.hostname == h2"));
        leader.cluster.settle();
        leader.stop();
        leader.cluster.lose(2);
        leader
    }

    /// Services 1 and 2 run on h2, and could run elsewhere.
    fn with_two_services(first: StoredSpec) -> Self {
        let mut leader = Self::new();
        let others = || (0..NODES).filter(|n| *n != 2);
        others().for_each(|n| leader.cluster.set_availability(n, Availability::Pause));
        leader.cluster.create(1, first);
        leader.cluster.create(2, spec("other", ServiceMode::Replicated { replicas: 1 }));
        leader.cluster.settle();
        others().for_each(|n| leader.cluster.set_availability(n, Availability::Active));
        leader
    }

    /// The daemon stops, and then the container of service 1 exits.
    fn lose_container(&mut self, has_engine_exited: bool) {
        self.stop();
        self.cluster.lose(2);
        self.exits = ExitReport { has_engine_exited, tasks: [self.cluster.live(1)[0].id].into() };
        self.run(1, true);
        self.cluster.settle_for_now();
        assert!(self.cluster.live(2)[0].is_running() && self.cluster.node_of(2) == 2);
    }

    fn is_awaited(&self) -> bool {
        self.presence().lacks_daemon()
    }

    fn presence(&self) -> Presence {
        let state = &self.cluster.state;
        Presence::of(state, state.node(&id(2)).unwrap(), self.cluster.now_ms)
    }

    fn crash(&mut self) {
        let state = NodeState::Unknown;
        self.cluster.ask(Command::SetNodeStatus {
            node: id(2),
            state,
            message: String::new(),
            session: None,
        });
    }

    fn stop(&mut self) {
        self.cluster.ask(Command::AnnounceStop(AnnounceStop { node: id(2), session: id(2) }));
        self.crash();
    }

    /// Returns the number of probes.
    fn run(&mut self, seconds: u32, responds: bool) -> usize {
        let mut probes = 0;
        for _ in 0..seconds {
            self.cluster.now_ms += 1000;
            let now = Now { wall_ms: self.cluster.now_ms, steady_ms: self.cluster.now_ms };
            self.watch.observe(&self.cluster.state, &self.suspects, true, now);
            for node in self.watch.begin_probes(now) {
                self.watch.finish_probe(self.cluster.state.node(&node).unwrap(), responds);
                self.watch.note_exits(&node, self.exits.clone());
                probes += 1;
            }
            for command in self.watch.take_commands(&self.cluster.state) {
                self.cluster.ask(command);
            }
        }
        probes
    }

    fn delays_down(&self) -> bool {
        self.watch.delays_down(&self.cluster.state, &id(2))
    }

    fn keeps_tasks_when_down(&mut self) -> bool {
        assert!(!self.delays_down());
        self.cluster.lose(2);
        !self.presence().is_lost()
    }
}

#[test]
fn crash_on_a_live_host_gets_two_minutes_across_leaders() {
    let mut leader = Watcher::new();
    leader.run(1, true);
    leader.crash();
    assert!(leader.delays_down(), "the host has not been probed since");
    leader.run(1, true);
    assert!(leader.keeps_tasks_when_down());
    leader.watch = HostWatch::default();
    leader.run(119, true);
    assert!(leader.keeps_tasks_when_down());
    leader.run(1, true);
    assert!(!leader.keeps_tasks_when_down());
}

#[test]
fn silent_suspect_is_lost_without_another_probe() {
    let mut leader = Watcher::new();
    leader.run(1, true);
    leader.suspects.insert(id(2));
    leader.run(1, false);
    leader.crash();
    assert!(!leader.keeps_tasks_when_down());
}

#[test]
fn silence_ends_a_grace_and_a_reboot_does_not_renew_it() {
    for end_daemon in [Watcher::crash, Watcher::stop] {
        let mut leader = Watcher::new();
        end_daemon(&mut leader);
        for responds in [true, false, true, false] {
            leader.run(1, responds);
            assert!(leader.keeps_tasks_when_down());
        }
        for responds in [false, true] {
            leader.run(1, responds);
            assert!(!leader.keeps_tasks_when_down());
        }
    }
}

#[test]
fn host_that_reboots_before_it_is_down_gets_no_grace() {
    let mut leader = Watcher::new();
    leader.crash();
    leader.run(5, false);
    leader.run(5, true);
    assert!(!leader.keeps_tasks_when_down());
}

#[test]
fn silence_ends_a_clean_stop_only_if_probes_have_worked() {
    for is_filtered in [true, false] {
        let mut leader = Watcher::new();
        leader.run(1, !is_filtered);
        leader.stop();
        leader.run(5, false);
        assert_eq!(leader.keeps_tasks_when_down(), is_filtered);
    }
}

#[test]
fn crash_loop_gets_no_grace_after_two_minutes_until_it_recovers() {
    let mut leader = Watcher::new();
    for (ready_seconds, keeps_tasks) in [(1, true), (1, true), (1, true), (1, false), (10, true)] {
        leader.cluster.connect(2);
        leader.run(ready_seconds, true);
        leader.crash();
        leader.run(50, true);
        assert_eq!(leader.keeps_tasks_when_down(), keeps_tasks);
    }
}

#[test]
fn silent_probes_are_a_witness_only_without_a_third_node() {
    let mut leader = Watcher::new();
    let is_confirmed = |leader: &Watcher| leader.watch.confirms_failure(&leader.cluster.state, &id(2));
    leader.run(1, true);
    leader.suspects.insert(id(2));
    leader.cluster.lose(3);
    leader.cluster.lose(4);
    leader.run(2, false);
    assert!(!is_confirmed(&leader), "h1 could report it");
    leader.cluster.lose(1);
    assert!(is_confirmed(&leader));
    leader.run(1, true);
    leader.run(1, false);
    assert!(!is_confirmed(&leader), "one missed probe may be a stall");
}

#[test]
fn host_that_has_never_responded_is_awaited_for_two_minutes_only() {
    let mut leader = Watcher::with_stopped_daemon();
    leader.run(119, false);
    assert!(leader.is_awaited());
    leader.run(2, false);
    assert!(!leader.is_awaited());
}

#[test]
fn host_without_tasks_is_probed_beyond_its_grace() {
    let mut leader = Watcher::new();
    leader.stop();
    leader.cluster.lose(2);
    leader.run(200, true);
    assert!(leader.is_awaited());
    leader.run(5, false);
    assert!(!leader.is_awaited());
}

#[test]
fn probes_do_not_fill_the_accept_queue_of_a_frozen_daemon() {
    let mut leader = Watcher::with_stopped_daemon();
    let probes = leader.run(4 * 3_600, true);
    assert!(probes < 1_000 && leader.is_awaited(), "{probes} probes");
    leader.run(150, false);
    assert!(!leader.is_awaited());
}

#[test]
fn daemon_that_ends_after_its_engine_gets_no_grace() {
    for end_daemon in [Watcher::crash, Watcher::stop] {
        let mut leader = Watcher::new();
        let known = leader.cluster.state.node(&id(2)).unwrap().engine.clone().unwrap();
        let engine = Some(Engine { is_away: true, ..known });
        leader.cluster.ask(Command::NoteEngine(NoteEngine { node: id(2), session: id(2), engine }));
        end_daemon(&mut leader);
        leader.run(1, true);
        assert!(!leader.keeps_tasks_when_down());
    }
}

#[test]
fn task_that_exits_in_the_grace_is_replaced_unless_it_may_have_finished() {
    for (condition, has_engine_exited, is_replaced) in [
        ("any", false, true),
        ("on-failure", false, false),
        ("on-failure", true, true),
        ("none", true, false),
    ] {
        let template = format!(r#"{{"RestartPolicy":{{"Condition":"{condition}"}}}}"#).into();
        let mut leader = Watcher::with_two_services(StoredSpec { template, ..replicated(1) });
        leader.lose_container(has_engine_exited);
        assert!(matches!(leader.cluster.live(1).as_slice(), [task] if task.is_running()));
        assert_eq!(leader.cluster.node_of(1) != 2, is_replaced, "{condition} {has_engine_exited}");
    }
}

#[test]
fn exited_task_with_data_waits_and_does_not_count_as_running() {
    let template = r#"{"ContainerSpec":{"Mounts":[{"Type":"bind","Source":"/srv","Target":"/srv"}]}}"#.into();
    let with_bind_mount = StoredSpec { template, ..replicated(1) };
    for (spec, has_anonymous_volume) in
        [(with_volume("db", 1, "data"), false), (with_bind_mount, false), (replicated(1), true)]
    {
        let mut leader = Watcher::with_two_services(spec);
        let task = leader.cluster.live(1)[0].id;
        if has_anonymous_volume {
            let data = super::anonymous::with_files();
            leader.cluster.report_status(task, |status| TaskStatus { data, ..status });
        }
        leader.lose_container(true);
        assert!(matches!(leader.cluster.live(1).as_slice(), [kept] if kept.id == task && !kept.is_running()));
        leader.cluster.connect(2);
        leader.cluster.settle();
        assert!(matches!(leader.cluster.live(1).as_slice(), [kept] if kept.id == task && kept.is_running()));
    }
}

#[test]
fn report_of_an_exit_is_ignored_once_the_daemon_is_back() {
    let mut leader = Watcher::with_two_services(replicated(1));
    leader.exits.tasks.insert(leader.cluster.live(1)[0].id);
    leader.run(1, true);
    assert!(leader.cluster.live(1)[0].is_running());
}
