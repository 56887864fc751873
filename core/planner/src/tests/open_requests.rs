//! Tests the wait of a stopping task for its open requests.

use super::*;
use core::time::Duration;
use swarm_services::StopDelay;

/// Service 1 has a route, and its tasks run.
fn routed(level: u32, replicas: u32) -> Cluster {
    let mut cluster = Cluster::at_level(level);
    let routes = vec!["a.test:80".parse().unwrap()];
    cluster.create(1, StoredSpec { routes, ..spec("web", ServiceMode::Replicated { replicas }) });
    cluster.settle();
    cluster
}

struct Leader {
    cluster: Cluster,
    open: OpenRequests,
}

impl Leader {
    fn new(replicas: u32) -> Self {
        Self { cluster: routed(FEATURE_LEVEL, replicas), open: OpenRequests::default() }
    }

    fn stop_task(&mut self) -> TaskId {
        let task = self.cluster.live(1)[0].id;
        self.cluster.ask(Command::StopTasks(vec![task]));
        self.open.add(&self.cluster.state, task, Duration::ZERO);
        task
    }

    fn busy(&self, task: TaskId) -> BusyTasks {
        let state = &self.cluster.state;
        let address = state.address_for_requests(state.task(&task).unwrap()).unwrap();
        BusyTasks { addresses: [address].into(), is_complete: true }
    }

    /// All nodes but `h4` report no requests.
    fn poll(&mut self, second: u64, of_h4: BusyTasks) -> Vec<TaskId> {
        let poll = self.open.next_poll(&self.cluster.state).unwrap();
        let of_others = idle();
        for node in &poll.nodes {
            self.open.note_report(&poll, *node, if *node == id(4) { &of_h4 } else { &of_others });
        }
        self.open.end_poll(&poll, &self.cluster.state, Duration::from_secs(second))
    }
}

fn idle() -> BusyTasks {
    BusyTasks { addresses: [].into(), is_complete: true }
}

fn silent() -> BusyTasks {
    BusyTasks { is_complete: false, ..idle() }
}

#[test]
fn each_task_waits_only_for_its_own_requests() {
    let mut leader = Leader::new(2);
    let busy = leader.stop_task();
    let unused = leader.stop_task();
    assert_eq!(leader.poll(0, leader.busy(busy)), [unused]);
    leader.cluster.ask(Command::FinishHandOvers(vec![unused]));
    assert_eq!(leader.open.next_poll(&leader.cluster.state).unwrap().nodes, [id(4)].into());
    assert_eq!(leader.poll(8, idle()), [busy]);
}

#[test]
fn node_that_keeps_reporting_requests_delays_a_stop_by_thirty_seconds() {
    let mut leader = Leader::new(1);
    let task = leader.stop_task();
    assert_eq!(leader.poll(29, leader.busy(task)), []);
    assert_eq!(leader.poll(30, leader.busy(task)), [task]);
}

#[test]
fn last_task_gets_late_reads_from_all_nodes_and_then_waits_for_them() {
    let mut leader = Leader::new(1);
    let task = leader.stop_task();
    for (second, is_busy, is_readable, asks_idle_nodes) in
        [(0, true, false, false), (1, true, true, true), (8, false, false, true), (9, true, false, false)]
    {
        assert_eq!(leader.poll(second, if is_busy { leader.busy(task) } else { idle() }), []);
        let poll = leader.open.next_poll(&leader.cluster.state).unwrap();
        assert_eq!(
            (!poll.readable.is_empty(), poll.nodes.len() > 1),
            (is_readable, asks_idle_nodes),
            "{second}"
        );
    }
    assert_eq!(leader.poll(9, idle()), [task]);
}

#[test]
fn late_reads_end_five_seconds_before_the_latest_signal() {
    let mut leader = Leader::new(1);
    let task = leader.stop_task();
    for (second, readable) in [(24, 1), (25, 0)] {
        leader.poll(second, leader.busy(task));
        assert_eq!(leader.open.next_poll(&leader.cluster.state).unwrap().readable.len(), readable);
    }
}

#[test]
fn edge_node_that_never_reports_delays_a_stop_by_ten_seconds() {
    let mut leader = Leader::new(2);
    let task = leader.stop_task();
    assert_eq!(leader.poll(9, silent()), []);
    assert_eq!(leader.poll(10, silent()), [task]);
}

#[test]
fn reported_request_counts_until_its_node_is_down() {
    let mut leader = Leader::new(2);
    let task = leader.stop_task();
    leader.poll(0, leader.busy(task));
    assert_eq!(leader.poll(20, silent()), []);
    leader.cluster.lose(4);
    assert_eq!(leader.poll(20, silent()), [task]);
}

#[test]
fn report_does_not_count_for_a_task_that_stopped_during_the_poll() {
    let mut leader = Leader::new(2);
    let first = leader.stop_task();
    let poll = leader.open.next_poll(&leader.cluster.state).unwrap();
    leader.stop_task();
    for node in &poll.nodes {
        leader.open.note_report(&poll, *node, &idle());
    }
    assert_eq!(leader.poll(0, silent()), [first]);
}

#[test]
fn node_limits_the_wait_once_all_tasks_of_a_route_stop() {
    let mut leader = Leader::new(2);
    let task = leader.stop_task();
    let delay = |state: &State| {
        let assigned = state.assigned(&state.task(&task).unwrap().node);
        StopDelay::of(&assigned, &assigned.tasks[&task])
    };
    assert_eq!(delay(&leader.cluster.state), StopDelay::OpenRequests);
    leader.stop_task();
    assert_eq!(delay(&leader.cluster.state), StopDelay::HeldRequests);
}

#[test]
fn older_edge_node_is_not_asked_and_keeps_the_last_task_from_waiting() {
    let mut leader = Leader::new(2);
    leader.cluster.connect_at_level(4, ROUTES_LEVEL);
    let first = leader.stop_task();
    assert_eq!(leader.poll(0, silent()), [first]);
    let last = leader.stop_task();
    assert!(!leader.open.contains(&last));
}

#[test]
fn task_of_a_removed_service_waits_from_level_12() {
    for (level, waiting) in [(ROUTES_LEVEL, 0), (OPEN_REQUESTS_LEVEL, 1)] {
        let mut cluster = routed(level, 1);
        cluster.ask(Command::RemoveService { service: id(1) });
        assert_eq!(cluster.state.tasks_handing_over().count(), waiting);
    }
}
