//! Determines which tasks wait for their stop signal, and which nodes must first acknowledge load-balancing rules without them.

use crate::State;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cell::LazyCell;
use core::net::Ipv4Addr;
use core::time::Duration;
use swarm_model::{
    HAND_OVER_LEVEL, HAND_OVER_WAIT, NetworkId, Node, NodeId, NodeState, OPEN_REQUESTS_LEVEL,
    SHORT_HAND_OVER_WAIT, Task, TaskId,
};

/// A silent node's session ends after four heartbeats at most. It is Unknown one later, and the leader needs a round to record that.
const HEARTBEATS_UNTIL_UNKNOWN: u32 = 6;

impl State {
    /// How long a task waits for a Ready node to acknowledge its start or its stop. A node that is still Ready by then has a daemon.
    pub fn acknowledgment_wait(&self) -> Duration {
        let settings = self.cluster().map(|cluster| &cluster.settings);
        let heartbeat_ms = settings.map_or(0, |settings| settings.heartbeat_of_each_ms(self.nodes().len()));
        HAND_OVER_WAIT.max(Duration::from_millis(heartbeat_ms) * HEARTBEATS_UNTIL_UNKNOWN)
    }

    /// The tasks that wait for `Command::FinishHandOvers`. Empty below `HAND_OVER_LEVEL`, where their nodes wait for a fixed time.
    pub fn tasks_handing_over(&self) -> impl Iterator<Item = TaskId> {
        let is_enabled = self.feature_level() >= HAND_OVER_LEVEL;
        let tasks = is_enabled.then_some(&self.indices.handing_over);
        tasks.into_iter().flatten().copied()
    }

    /// Groups the tasks by how long they may wait for acknowledgments.
    pub fn by_hand_over_wait(&self, tasks: impl Iterator<Item = TaskId>) -> BTreeMap<Duration, Vec<TaskId>> {
        let is_older = |node: &Node| node.status.state == NodeState::Ready && node.features < HAND_OVER_LEVEL;
        let has_older_node = LazyCell::new(|| self.nodes().any(is_older));
        let mut groups: BTreeMap<Duration, Vec<TaskId>> = BTreeMap::new();
        for task in tasks.filter_map(|id| self.task(&id)) {
            let can_wait = !*has_older_node && self.has_successor(task);
            groups
                .entry(if can_wait { self.acknowledgment_wait() } else { SHORT_HAND_OVER_WAIT })
                .or_default()
                .push(task.id);
        }
        groups
    }

    /// The address at which proxies may have open requests to the task, even after its routes or its service were removed. `None` below
    /// `OPEN_REQUESTS_LEVEL`.
    pub fn address_for_requests(&self, task: &Task) -> Option<Ipv4Addr> {
        let mut endpoints = task.endpoints.iter().filter_map(|id| self.endpoint(id));
        let target = endpoints.find(|endpoint| endpoint.route_target.is_some())?;
        target.ipv4().filter(|_| self.feature_level() >= OPEN_REQUESTS_LEVEL)
    }

    /// True if the node may send connections to the task: from a network that they share, a published port or a route.
    pub fn may_call(&self, node: &NodeId, task: &Task) -> bool {
        self.attached_networks(task)
            .any(|network| self.indices.predefined.contains(&network) || self.has_endpoint_on(node, &network))
    }

    /// The nodes that may send connections to the tasks on this network. Every node forwards those to published ports.
    pub fn callers_on(&self, network: &NetworkId) -> Vec<&Node> {
        if self.indices.predefined.contains(network) {
            return self.nodes().collect();
        }
        self.nodes_on(network).filter_map(|id| self.node(&id)).collect()
    }

    /// True if the tasks have a network in common, other than the ingress network.
    pub fn share_network(&self, one: &Task, other: &Task) -> bool {
        self.user_networks(one).any(|network| self.attached_networks(other).any(|theirs| theirs == network))
    }

    /// The task's networks, other than the ingress network.
    pub fn user_networks(&self, task: &Task) -> impl Iterator<Item = NetworkId> {
        self.attached_networks(task).filter(|network| !self.indices.predefined.contains(network))
    }

    pub fn attached_networks(&self, task: &Task) -> impl Iterator<Item = NetworkId> {
        task.endpoints.iter().filter_map(|id| self.endpoint(id)).map(|endpoint| endpoint.network)
    }

    /// The nodes that may send connections to these tasks, by the manager that has their session. Nodes that are down are left out.
    /// `None` if a node cannot acknowledge its rules, because it runs an older release or has just lost its session.
    pub fn nodes_to_acknowledge(&self, tasks: &[TaskId]) -> Option<BTreeMap<NodeId, Vec<NodeId>>> {
        let tasks = tasks.iter().filter_map(|id| self.task(id));
        let networks: BTreeSet<NetworkId> = tasks.flat_map(|task| self.attached_networks(task)).collect();
        let callers = networks.iter().flat_map(|network| self.callers_on(network));
        let nodes: BTreeMap<NodeId, &Node> = callers.map(|node| (node.id, node)).collect();
        let mut by_manager: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        for node in nodes.into_values() {
            match node.status.state {
                NodeState::Pending | NodeState::Down | NodeState::Disconnected => {}
                NodeState::Ready if node.features >= HAND_OVER_LEVEL => {
                    by_manager.entry(self.session(&node.id)?.manager).or_default().push(node.id);
                }
                NodeState::Ready | NodeState::Unknown => return None,
            }
        }
        Some(by_manager)
    }
}
