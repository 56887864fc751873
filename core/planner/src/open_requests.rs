//! Decides when a stopping task has finished the requests that proxies have sent it.
//!
//! The wait begins once the proxies send the task no new requests, so a node that has reported none is not asked again. All nodes are
//! asked, because a former edge node may still have a draining proxy. Times are from the leader's monotonic clock.
//!
//! Proxies hold new requests while a route's last task waits. If that takes long, the polls let them send it reads again, and all nodes
//! are asked once more after the last such poll.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use core::ops::Range;
use core::time::Duration;
use swarm_model::{
    LATE_READS_LEASE, Node, NodeId, NodeState, OPEN_REQUESTS_LEVEL, OPEN_REQUESTS_WAIT, TaskId,
};
use swarm_state::State;

/// How long a task waits for a node that has not reported on it. The wait for acknowledgments counts toward this.
const FIRST_REPORT_WAIT: Duration = Duration::from_secs(2);
/// The same for an edge node, which probably has requests. It may need a new session after the leader was lost.
const FIRST_EDGE_REPORT_WAIT: Duration = Duration::from_secs(10);
/// The part of a wait in which a last task gets late reads. Most waits end before it, and the time after it lets the reads finish.
const READABLE: Range<Duration> =
    Duration::from_secs(1)..OPEN_REQUESTS_WAIT.saturating_sub(Duration::from_secs(5));

/// A node's response.
#[derive(Debug)]
pub struct BusyTasks {
    /// On `ingress`.
    pub addresses: BTreeSet<Ipv4Addr>,
    /// False if one of the node's proxies has not responded.
    pub is_complete: bool,
}

/// One request to each of `nodes`.
#[derive(Debug)]
pub struct RequestPoll {
    pub nodes: BTreeSet<NodeId>,
    /// The tasks that may get late reads.
    pub readable: BTreeSet<Ipv4Addr>,
    /// The responses say nothing about later tasks, which could still get requests when the poll began.
    tasks: Vec<TaskId>,
}

#[derive(Debug, Default)]
pub struct OpenRequests {
    tasks: BTreeMap<TaskId, WaitingTask>,
}

#[derive(Debug)]
struct WaitingTask {
    address: Ipv4Addr,
    /// When its hand-over began.
    since: Duration,
    /// The nodes that may have requests, and how long the task waits for each.
    nodes: BTreeMap<NodeId, Duration>,
    late_reads: LateReads,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LateReads {
    NotYet,
    Allowed,
    Over,
}

impl WaitingTask {
    fn advance(&mut self, state: &State, id: &TaskId, now: Duration) {
        let waited = now.saturating_sub(self.since);
        self.nodes.retain(|node, limit| waited < *limit && state.node(node).is_some_and(counts_requests));
        let is_readable = !self.nodes.is_empty()
            && READABLE.contains(&waited)
            && state.task(id).is_some_and(|task| !state.has_successor(task));
        match self.late_reads {
            LateReads::NotYet if is_readable => self.late_reads = LateReads::Allowed,
            LateReads::Allowed if !is_readable => {
                self.late_reads = LateReads::Over;
                for node in reporting_nodes(state) {
                    self.nodes.entry(node.id).or_insert(waited + LATE_READS_LEASE);
                }
            }
            _ => {}
        }
    }
}

impl OpenRequests {
    /// Begins the wait. False if the task has no requests to wait for.
    pub fn add(&mut self, state: &State, task: TaskId, since: Duration) -> bool {
        let Some(address) = awaited_address(state, task) else { return false };
        let limit = |node| if state.is_edge_node(node) { FIRST_EDGE_REPORT_WAIT } else { FIRST_REPORT_WAIT };
        let nodes = reporting_nodes(state).map(|node| (node.id, limit(node))).collect();
        self.tasks.insert(task, WaitingTask { address, since, nodes, late_reads: LateReads::NotYet });
        true
    }

    pub fn contains(&self, task: &TaskId) -> bool {
        self.tasks.contains_key(task)
    }

    /// Forgets the tasks whose hand-over has ended. `None` if no task is left.
    pub fn next_poll(&mut self, state: &State) -> Option<RequestPoll> {
        let handing_over: BTreeSet<TaskId> = state.tasks_handing_over().collect();
        self.tasks.retain(|task, _| handing_over.contains(task));
        let allowed = self.tasks.values().filter(|task| task.late_reads == LateReads::Allowed);
        let readable: BTreeSet<Ipv4Addr> = allowed.map(|task| task.address).collect();
        let mut nodes = BTreeSet::from_iter(self.tasks.values().flat_map(|task| task.nodes.keys()).copied());
        if !readable.is_empty() {
            nodes.extend(state.edge_nodes().filter(|node| counts_requests(node)).map(|node| node.id));
        }
        (!self.tasks.is_empty()).then(|| RequestPoll {
            nodes,
            readable,
            tasks: self.tasks.keys().copied().collect(),
        })
    }

    /// A node's last report stands until its next one, because proxies keep serving while their daemon restarts.
    pub fn note_report(&mut self, poll: &RequestPoll, node: NodeId, busy: &BusyTasks) {
        for id in &poll.tasks {
            let Some(task) = self.tasks.get_mut(id) else { continue };
            if busy.addresses.contains(&task.address) {
                task.nodes.insert(node, OPEN_REQUESTS_WAIT);
            } else if busy.is_complete {
                task.nodes.remove(&node);
            }
        }
    }

    /// Gives up on overdue nodes, and returns the tasks that may get their stop signal.
    pub fn end_poll(&mut self, poll: &RequestPoll, state: &State, now: Duration) -> Vec<TaskId> {
        let mut finished = Vec::new();
        for id in &poll.tasks {
            let Some(task) = self.tasks.get_mut(id) else { continue };
            task.advance(state, id, now);
            if task.nodes.is_empty() {
                finished.push(*id);
            }
        }
        finished
    }
}

fn awaited_address(state: &State, task: TaskId) -> Option<Ipv4Addr> {
    let task = state.task(&task)?;
    let address = state.address_for_requests(task)?;
    // An older proxy would not hold new requests for as long as a route's last task waits.
    let has_older_proxy = state.edge_nodes().any(|node| is_up(node) && !counts_requests(node));
    (!has_older_proxy || state.has_successor(task)).then_some(address)
}

fn reporting_nodes(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes().filter(|node| counts_requests(node))
}

fn counts_requests(node: &Node) -> bool {
    is_up(node) && node.features >= OPEN_REQUESTS_LEVEL
}

fn is_up(node: &Node) -> bool {
    matches!(node.status.state, NodeState::Ready | NodeState::Unknown)
}
