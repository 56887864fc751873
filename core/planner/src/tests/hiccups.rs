//! Tests that a node which is away for a moment costs no more than that moment.

use super::*;
use alloc::sync::Arc;

impl Cluster {
    /// Service 1 runs, and further tasks become ready only when the test says so.
    pub(super) fn with_slow_starts(spec: StoredSpec) -> Self {
        let mut cluster = Self::new();
        cluster.create(1, spec);
        cluster.settle();
        cluster.now_ms += 60_000;
        cluster.leaves_starts_to_test = true;
        cluster
    }

    pub(super) fn live_ids(&self) -> Vec<TaskId> {
        self.live(1).iter().map(|task| task.id).collect()
    }

    /// Loses the node of the only task. Returns that node, the task, and its replacement, whose container is starting.
    fn lose_only_task(&mut self) -> (u64, TaskId, TaskId) {
        let node = self.node_of(1);
        let old = self.live(1)[0].id;
        self.lose(node);
        self.settle();
        let new = self.live_ids().into_iter().find(|id| *id != old).unwrap();
        self.report(new, TaskState::Starting);
        (node, old, new)
    }

    /// The node becomes Unknown.
    pub(super) fn miss(&mut self, n: u64) {
        let message = String::new();
        self.ask(Command::SetNodeStatus { node: id(n), state: NodeState::Unknown, message, session: None });
    }

    pub(super) fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.settle_for_now();
    }

    fn reschedule_after(&mut self, ms: u64) {
        let change = SettingsChange { reschedule_after_ms: Some(ms), ..SettingsChange::default() };
        assert_eq!(self.ask(Command::UpdateSettings(change)), Reply::Done);
    }
}

#[test]
fn lost_task_stays_wanted_until_its_replacement_is_ready() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let (_, _, new) = cluster.lose_only_task();
    cluster.wait(600_000);
    assert_eq!(cluster.live(1).len(), 2);
    cluster.report(new, TaskState::Running);
    cluster.lead();
    assert_eq!(cluster.live_ids(), [new]);
}

#[test]
fn task_whose_node_returns_first_keeps_its_slot_under_any_leader() {
    for becomes_ready in [false, true] {
        let mut cluster = Cluster::with_slow_starts(replicated(1));
        let (node, old, new) = cluster.lose_only_task();
        cluster.connect(node);
        cluster.timers.clear();
        cluster.wait(1_000);
        if becomes_ready {
            cluster.report(new, TaskState::Running);
        }
        cluster.settle();
        assert_eq!(cluster.live_ids(), [old]);
    }
}

#[test]
fn replacement_is_not_given_up_for_the_record_of_a_rebooted_host() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let (node, old, new) = cluster.lose_only_task();
    cluster.connect(node);
    cluster.wait(3_000);
    cluster.report(old, TaskState::Starting);
    cluster.settle();
    assert_eq!(cluster.live_ids(), [new]);
}

#[test]
fn flapping_node_does_not_cancel_the_replacement() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let (node, _, new) = cluster.lose_only_task();
    for _ in 0..5 {
        cluster.connect(node);
        cluster.wait(5_000);
        cluster.lose(node);
        cluster.wait(5_000);
    }
    cluster.report(new, TaskState::Running);
    cluster.lead();
    assert_eq!(cluster.live_ids(), [new]);
}

#[test]
fn task_that_must_not_run_twice_is_stopped_with_the_placement() {
    let document = r#"{"UpdateConfig":{"Order":"stop-first"}}"#.into();
    let mut cluster = Cluster::with_slow_starts(StoredSpec { document, ..replicated(1) });
    let (_, _, new) = cluster.lose_only_task();
    assert_eq!(cluster.live_ids(), [new]);
}

#[test]
fn failing_replacement_of_a_lost_task_tries_another_node() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let (_, _, new) = cluster.lose_only_task();
    let broken = cluster.state.task(&new).unwrap().node;
    cluster.broken_nodes.push(broken);
    cluster.leaves_starts_to_test = false;
    cluster.settle();
    assert!(matches!(cluster.live(1).as_slice(), [task] if task.is_running() && task.node != broken));
}

#[test]
fn tasks_of_many_vanished_nodes_wait_while_those_return() {
    let mut cluster = Cluster::with_slow_starts(constrained(replicated(4), "node.role == worker"));
    let before = cluster.live_ids();
    (1..NODES).for_each(|node| cluster.lose(node));
    cluster.wait(600_000);
    for node in 1..NODES {
        cluster.connect(node);
        cluster.timers.clear();
        cluster.wait(20_000);
        assert_eq!(cluster.live_ids(), before, "h{node}");
    }
}

#[test]
fn tasks_of_many_vanished_nodes_are_replaced_after_thirty_seconds() {
    let mut cluster = Cluster::with_slow_starts(replicated(5));
    [1, 2].into_iter().for_each(|node| cluster.miss(node));
    cluster.lose(3);
    assert!(!cluster.lead(), "the first one that is Down");
    cluster.lose(1);
    cluster.lose(2);
    assert!(!cluster.lead());
    assert_eq!(cluster.due_ms, Some(cluster.now_ms + 30_000));
    assert!(cluster.reasons(1)[0].contains("many nodes have vanished"), "{:?}", cluster.reasons(1));
    cluster.wait(30_000);
    assert_eq!(cluster.live(1).len(), 8);
}

#[test]
fn hosts_that_fail_one_after_another_are_replaced_at_once() {
    let mut cluster = Cluster::with_slow_starts(replicated(5));
    cluster.leaves_starts_to_test = false;
    for node in 1..NODES {
        cluster.lose(node);
        cluster.settle_for_now();
        assert!(!cluster.hosts(1).contains(&format!("h{node}")), "{}", cluster.hosts(1));
        cluster.wait(10_000);
    }
}

#[test]
fn workers_that_look_for_another_manager_delay_no_failover() {
    let mut cluster = Cluster::with_slow_starts(replicated(5));
    [1, 2, 3].into_iter().for_each(|node| cluster.miss(node));
    cluster.lose(0);
    cluster.lead();
    assert_eq!(cluster.hosts(1), "h0 h1 h2 h3 h4 h4");
}

#[test]
fn down_node_keeps_its_tasks_as_long_as_the_service_or_cluster_says() {
    for (label, wait_ms) in [(None, 60_000), (Some("5m"), 300_000), (Some("0s"), 0)] {
        let labels = label.map(|value| (RESCHEDULE_AFTER_LABEL.into(), value.into()));
        let labels = Arc::new(labels.into_iter().collect());
        let mut cluster = Cluster::with_slow_starts(StoredSpec { labels, ..replicated(1) });
        cluster.reschedule_after(60_000);
        cluster.lose(cluster.node_of(1));
        let lost_ms = cluster.now_ms;
        cluster.settle();
        let placed_ms = cluster.live(1).iter().map(|task| task.created_ms).max().unwrap();
        assert_eq!(placed_ms - lost_ms, wait_ms + 1, "{label:?}");
    }
}

#[test]
fn drain_ends_the_wait_for_a_down_node() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    cluster.reschedule_after(60_000);
    let node = cluster.node_of(1);
    cluster.lose(node);
    assert_eq!(cluster.reasons(1), [format!("waiting up to 1m for h{node} to return or be drained")]);
    cluster.set_availability(node, Availability::Drain);
    assert!(cluster.lead());
    assert_eq!(cluster.live(1).len(), 2);
}

#[test]
fn time_on_a_down_node_does_not_make_a_version_stable() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(replicated(1), "node.hostname == h2"));
    cluster.settle_for_now();
    cluster.lose(2);
    cluster.wait(60_000);
    cluster.connect(2);
    cluster.lead();
    cluster.fail(cluster.live(1)[0].id);
    cluster.lead();
    assert!(!cluster.service(1).is_good);
}

#[test]
fn node_that_fails_later_does_not_end_the_wait_of_the_others() {
    let mut cluster = Cluster::with_slow_starts(replicated(5));
    (1..4).for_each(|node| cluster.lose(node));
    cluster.wait(10_000);
    cluster.lose(4);
    cluster.settle_for_now();
    assert_eq!(cluster.hosts(1), "h0 h0 h1 h2 h3 h4");
}

#[test]
fn node_that_keeps_reconnecting_does_not_prolong_the_wait() {
    let mut cluster = Cluster::with_slow_starts(constrained(replicated(4), "node.role == worker"));
    (1..NODES).for_each(|node| cluster.lose(node));
    cluster.connect(1);
    for _ in 0..2 {
        cluster.wait(14_000);
        cluster.miss(1);
        cluster.connect(1);
    }
    cluster.wait(3_000);
    assert_eq!(cluster.live(1).len(), 7);
}

#[test]
fn failure_during_the_absence_does_not_finish_the_slot() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let (node, old, new) = cluster.lose_only_task();
    cluster.connect(node);
    cluster.report(old, TaskState::Failed);
    cluster.settle();
    assert_eq!(cluster.live_ids(), [new]);
    assert!(finished_slots(&cluster.state, &cluster.service(1), SlotResult::GaveUp).is_empty());
}

#[test]
fn replacement_is_not_given_up_for_the_record_of_a_restarted_engine() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let node = cluster.node_of(1);
    cluster.lose_engine(node);
    cluster.settle();
    cluster.connect(node);
    cluster.wait(3_000);
    assert_eq!(cluster.live(1).len(), 2);
}

#[test]
fn outdated_task_that_serves_is_not_given_up_for_a_returning_one() {
    let update = UpdateRules { order: UpdateOrder::StartFirst, ..UpdateRules::default() };
    let mut cluster = Cluster::with_slow_starts(StoredSpec { update, ..replicated(1) });
    let (node, _, new) = cluster.lose_only_task();
    cluster.update(1, |spec| spec.template = "new".into());
    cluster.settle_for_now();
    cluster.report(new, TaskState::Running);
    cluster.connect(node);
    cluster.wait(3_000);
    assert!(cluster.live_ids().contains(&new));
}

#[test]
fn update_skips_a_slot_that_waits_for_its_node() {
    let mut cluster = Cluster::with_slow_starts(replicated(3));
    cluster.leaves_starts_to_test = false;
    cluster.reschedule_after(3_600_000);
    cluster.lose(cluster.node_of(1));
    cluster.update(1, |spec| spec.template = "new".into());
    (0..10).for_each(|_| cluster.wait(5_000));
    assert_eq!(cluster.service(1).update.unwrap().phase, UpdatePhase::Completed);
}

#[test]
fn lost_task_does_not_count_as_running_in_a_release() {
    let mut cluster = Cluster::with_slow_starts(replicated(1));
    let is_up = |cluster: &Cluster| {
        crate::release::service_facts(&cluster.state, &cluster.service(1), cluster.now_ms).is_up()
    };
    assert!(is_up(&cluster));
    cluster.lose_only_task();
    assert!(!is_up(&cluster));
}

#[test]
fn lost_task_gives_up_a_port_that_its_service_has_dropped() {
    let mut cluster = Cluster::with_slow_starts(super::cut_off::published(replicated(1)));
    let (_, old, _) = cluster.lose_only_task();
    cluster.update(1, |spec| spec.ports.clear());
    cluster.settle_for_now();
    assert!(!cluster.live_ids().contains(&old));
}
