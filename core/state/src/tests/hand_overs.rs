//! Tasks that stop: their retired addresses, and the nodes that must acknowledge rules without them.

use super::builders::*;
use super::services::*;
use crate::limits::RETIRED_MS;
use crate::*;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::*;

/// Task 1 runs on `h1` and task 2 on `h2`.
fn running(mut log: Log, spec: StoredSpec) -> Log {
    log.ask(service(1, spec));
    for n in 1..3 {
        assert_eq!(log.place(n, 1, (n as u32, n)), []);
        log.report(n, n, TaskState::Running);
    }
    log
}

fn web() -> Log {
    running(Log::with_engines(), service_spec("web", &[10]))
}

impl Log {
    fn address_of(&self, task: u64) -> IpAddr {
        let task = self.state.task(&task_id(task)).unwrap();
        self.state.endpoint(&task.endpoints[0]).unwrap().ipv4().unwrap().into()
    }

    fn stop_task(&mut self, task: u64) {
        assert_eq!(self.ask(Command::StopTasks(vec![task_id(task)])), Reply::Done);
    }

    /// Applies the last command's changes to the assignment of `h2`, and returns the retired addresses in it.
    fn retired_in(&self, held: &mut NodeAssignment) -> Vec<IpAddr> {
        let changes = match self.state.affected_nodes(&self.events) {
            AffectedNodes::Nodes(nodes) if !nodes.contains(&id(2)) => Vec::new(),
            _ => self.state.changes_for(&id(2), &self.events),
        };
        let (applies_to, results_in) = (held.revision, self.state.revision());
        held.apply(Assignment::Incremental { applies_to, results_in, changes }).unwrap();
        assert_eq!(held.retired, self.state.assigned(&id(2)).retired);
        held.retired.values().flat_map(BTreeMap::keys).map(|ip| IpAddr::V4(*ip)).collect()
    }
}

#[test]
fn address_is_retired_from_the_stop_until_a_minute_after_the_exit() {
    let mut log = web();
    let (address, mut held) = (log.address_of(1), log.state.assigned(&id(2)));
    log.stop_task(1);
    assert_eq!(log.retired_in(&mut held), [address]);
    log.now_ms += 10 * RETIRED_MS;
    assert!(!log.state.has_expired_addresses(log.now_ms), "the container still shuts down");
    log.report(1, 1, TaskState::Shutdown);
    assert_eq!(log.retired_in(&mut held), [address]);
    assert!(!log.state.has_expired_addresses(log.now_ms + RETIRED_MS - 1));
    assert!(
        log.state.has_expired_addresses(log.now_ms - 1),
        "only an entry restarts a clock that was set back"
    );
    log.now_ms += RETIRED_MS;
    assert!(log.state.has_expired_addresses(log.now_ms));
    log.ask(Command::ExpireRetiredAddresses);
    assert!(log.retired_in(&mut held).is_empty());
    assert!(!log.state.has_expired_addresses(log.now_ms + RETIRED_MS));
}

#[test]
fn node_that_joins_a_network_gets_the_address_of_a_failed_task() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    log.place(1, 1, (1, 1));
    let (address, mut held) = (log.address_of(1), log.state.assigned(&id(2)));
    log.report(1, 1, TaskState::Failed);
    assert!(log.retired_in(&mut held).is_empty());
    log.place(2, 1, (2, 2));
    assert_eq!(log.retired_in(&mut held), [address]);
}

#[test]
fn addresses_are_not_retired_without_virtual_ip_service_or_level() {
    let by_tasks = StoredSpec { discovery: Discovery::Tasks, ..service_spec("web", &[10]) };
    let mut removed = web();
    removed.ask(Command::RemoveService { service: id(1) });
    let mut older = web();
    older.set_level(HAND_OVER_LEVEL - 1);
    for mut log in [running(Log::with_engines(), by_tasks), removed, older] {
        log.stop_task(1);
        assert!(log.state.assigned(&id(2)).retired.is_empty());
        log.report(1, 1, TaskState::Shutdown);
        assert!(log.state.assigned(&id(2)).retired.is_empty());
    }
}

#[test]
fn retired_address_is_allocated_only_when_no_other_is_free() {
    let mut log = Log::with_engines();
    // Five addresses: two tasks, the virtual IP, and two that are free.
    log.network(11, NetworkSpec { ipam: vec![ipam("172.30.0.0/29")], ..spec("small") });
    let mut log = running(log, service_spec("web", &[11]));
    log.attach(1, endpoint(50, 11, "first"));
    let free = log.attach(1, endpoint(51, 11, "second")).ipv4();
    let address = log.address_of(1);
    log.stop_task(1);
    log.report(1, 1, TaskState::Shutdown);
    log.ask(release(1, &[51]));
    log.now_ms += REST_MS;
    assert_eq!(log.attach(1, endpoint(52, 11, "third")).ipv4(), free);
    let mut held = log.state.assigned(&id(2));
    assert!(!log.state.is_full(log.state.network(&id(11)).unwrap()));
    assert_eq!(log.attach(1, endpoint(53, 11, "fourth")).ipv4().map(IpAddr::V4), Some(address));
    assert!(log.retired_in(&mut held).is_empty());
}

#[test]
fn hand_over_waits_for_the_nodes_on_the_tasks_networks() {
    let mut log = web();
    log.ask(Command::RegisterNode(RegisterNode { features: HAND_OVER_LEVEL - 1, ..register_node(3, 3) }));
    log.stop_task(1);
    let tasks: Vec<TaskId> = log.state.tasks_handing_over().collect();
    assert_eq!(tasks, [task_id(1)]);
    let nodes = |log: &Log| log.state.nodes_to_acknowledge(&tasks).map(|mut all| all.remove(&id(0)).unwrap());
    assert_eq!(nodes(&log), Some(vec![id(1), id(2)]));
    let status =
        |state| Command::SetNodeStatus { node: id(2), state, message: "".into(), session: Some(id(2)) };
    log.ask(status(NodeState::Unknown));
    assert_eq!(nodes(&log), None);
    log.ask(status(NodeState::Down));
    assert_eq!(nodes(&log), Some(vec![id(1)]));
    log.ask(Command::FinishHandOvers(tasks.clone()));
    assert!(!log.state.assigned(&id(1)).tasks[&task_id(1)].hands_over);
    assert_eq!(log.state.tasks_handing_over().count(), 0);
}

#[test]
fn hand_over_of_a_published_task_concerns_every_node() {
    let spec = StoredSpec { ports: vec![on_every_node(Some(8080))], ..service_spec("web", &[]) };
    let mut log = running(Log::with_engines(), spec);
    let nodes = |log: &Log| log.state.nodes_to_acknowledge(&[task_id(1)]);
    log.ask(Command::RegisterNode(register_node(0, 9)));
    log.ask(Command::RegisterNode(register_node(3, 3)));
    assert!(nodes(&log).unwrap()[&id(0)].contains(&id(3)));
    log.ask(Command::RegisterNode(RegisterNode { features: HAND_OVER_LEVEL - 1, ..register_node(3, 4) }));
    assert_eq!(nodes(&log), None, "an older release does not acknowledge its rules");
}

#[test]
fn hand_over_is_short_without_a_successor_or_with_an_older_node() {
    let seconds =
        |log: &Log| log.state.by_hand_over_wait([task_id(1)].into_iter()).pop_first().unwrap().0.as_secs();
    let older = RegisterNode { features: HAND_OVER_LEVEL - 1, ..register_node(3, 3) };
    for change in [Command::RegisterNode(older), Command::StopTasks(vec![task_id(2)])] {
        let mut log = web();
        log.stop_task(1);
        assert_eq!(seconds(&log), 10);
        log.ask(change);
        assert_eq!(seconds(&log), 2);
    }
}

#[test]
fn hand_over_lasts_until_a_silent_node_would_be_noticed() {
    let mut log = web();
    log.ask(Command::UpdateSettings(SettingsChange {
        heartbeat_ms: Some(5_000),
        ..SettingsChange::default()
    }));
    log.stop_task(1);
    let (wait, _) = log.state.by_hand_over_wait([task_id(1)].into_iter()).pop_first().unwrap();
    assert_eq!(wait.as_secs(), 30);
}
