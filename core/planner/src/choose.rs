//! Chooses nodes for new tasks: it leaves out the nodes that cannot run the task, and takes the best of the others.

use crate::obstacle::{Obstacle, cannot_stay, no_node_message, volume_message};
use crate::slots::{LocalVolume, MANY_FAILURES, Place, Places};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    Availability, HostPort, Node, NodeId, NodeState, PublishMode, Resources, Service, ServiceSpec, Task,
    TaskId,
};
use swarm_state::State;

/// How long new tasks avoid a node on which a task of the service has kept failing.
const AVOID_MS: u64 = 5 * 60_000;

/// The nodes on which a service's tasks can run, and the tasks that this plan has already placed on them.
pub struct Candidates<'a> {
    state: &'a State,
    service: &'a Service,
    /// Live tasks of the service on each node.
    own: BTreeMap<NodeId, u32>,
    /// The tasks that this plan has placed on each node.
    placed: BTreeMap<NodeId, usize>,
    failing: BTreeSet<NodeId>,
    /// Live tasks of the service that new ones replace.
    leaving: BTreeMap<NodeId, u32>,
    /// Values of the properties over which tasks are spread, with the number of tasks there.
    spread: BTreeMap<Vec<String>, usize>,
    /// The nodes that can run a new task, by their groups, the best one first. `None` until a task needs a node. From then on only the
    /// nodes that this plan changes are examined again.
    suitable: Option<BTreeMap<Groups, BTreeSet<NodeRank>>>,
    /// Why the last search of all nodes found none. Further tasks get the same answer without a search.
    exhausted: Option<String>,
    /// True if the last search failed, and some nodes were left out only for having the maximum number of the service's tasks.
    pub hit_task_limit: bool,
}

/// The groups to which a node belongs: by the first property over which tasks are spread, by the first two, and so on.
type Groups = Vec<Vec<String>>;

/// Nodes of the same groups are compared by these fields, in this order. The lowest one gets the task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NodeRank {
    has_failures: bool,
    tasks_of_service: u32,
    all_tasks: usize,
    node: NodeId,
}

impl<'a> Candidates<'a> {
    pub fn new(places: &Places<'a>) -> Self {
        let (state, service) = (places.state, places.service);
        let mut candidates = Self {
            state,
            service,
            own: BTreeMap::new(),
            placed: BTreeMap::new(),
            failing: BTreeSet::new(),
            leaving: BTreeMap::new(),
            spread: BTreeMap::new(),
            suitable: None,
            exhausted: None,
            hit_task_limit: false,
        };
        for task in state.tasks_of(&service.id) {
            if task.is_live() {
                candidates.count_task_on(task.node);
            }
            let is_recent = places.now_ms.saturating_sub(task.reported_ms) < AVOID_MS;
            if task.status.failures >= MANY_FAILURES && is_recent {
                candidates.failing.insert(task.node);
            }
        }
        candidates
    }

    fn count_task_on(&mut self, node: NodeId) {
        *self.own.entry(node).or_default() += 1;
        let Some(node) = self.state.node(&node) else { return };
        for group in self.groups(node) {
            *self.spread.entry(group).or_default() += 1;
        }
    }

    fn groups(&self, node: &Node) -> Groups {
        let mut group: Vec<String> = Vec::new();
        let properties = self.service.spec.placement.spread_over.iter();
        properties
            .map(|property| {
                group.push(property.of(node).to_string());
                group.clone()
            })
            .collect()
    }

    /// Chooses a node for a new task and counts the task there. The error says why there is none. With `volume`, only that
    /// volume's node is considered.
    pub fn choose(&mut self, place: &Place, volume: Option<LocalVolume<'_>>) -> Result<NodeId, String> {
        if let Some(LocalVolume { node, name }) = volume {
            if let Some(obstacle) = self.obstacle(node) {
                return Err(volume_message(&node.hostname, name, &obstacle));
            }
            return Ok(self.place_on(node.id));
        }
        if place.node.is_none()
            && let Some(reason) = &self.exhausted
        {
            return Err(reason.clone());
        }
        let best = match place.node {
            Some(id) => self.state.node(&id).filter(|node| self.obstacle(node).is_none()).map(|node| node.id),
            None => self.best().map(|best| best.node),
        };
        let Some(best) = best else {
            let nodes: Vec<&Node> = match place.node {
                Some(id) => self.state.node(&id).into_iter().collect(),
                None => {
                    self.state.nodes().filter(|node| node.status.state != NodeState::Disconnected).collect()
                }
            };
            let obstacles =
                nodes.iter().filter_map(|node| Some((node.hostname.as_str(), self.obstacle(node)?)));
            let obstacles: Vec<_> = obstacles.collect();
            let hit_task_limit = obstacles.iter().any(|(_, obstacle)| matches!(obstacle, Obstacle::Full(_)));
            let reason = no_node_message(obstacles.into_iter());
            self.hit_task_limit = hit_task_limit;
            self.exhausted = place.node.is_none().then(|| reason.clone());
            return Err(reason);
        };
        Ok(self.place_on(best))
    }

    /// As `choose`, but only where no task of the service has kept failing.
    pub fn choose_without_failures(&mut self, place: &Place) -> Option<NodeId> {
        if place.node.is_some() {
            return None;
        }
        let best = self.best().filter(|best| !best.has_failures)?;
        Some(self.place_on(best.node))
    }

    /// The best of the nodes that can run a new task. Failures weigh most, then the service's tasks in the node's groups.
    fn best(&mut self) -> Option<NodeRank> {
        if self.suitable.is_none() {
            self.suitable = Some(BTreeMap::new());
            self.state.nodes().for_each(|node| self.add_if_suitable(node));
        }
        let tasks_in = |group| self.spread.get(group).copied().unwrap_or_default();
        let best_of_each = self.suitable.iter().flatten().filter_map(|(groups, nodes)| {
            let best = *nodes.first()?;
            Some((best.has_failures, groups.iter().map(tasks_in).collect::<Vec<_>>(), best))
        });
        best_of_each.min().map(|(.., best)| best)
    }

    fn add_if_suitable(&mut self, node: &Node) {
        if self.suitable.is_some() && self.obstacle(node).is_none() {
            let (groups, rank) = (self.groups(node), self.rank(node));
            self.suitable.get_or_insert_default().entry(groups).or_default().insert(rank);
        }
    }

    /// Changes what is counted for a node, and keeps `suitable` up to date.
    fn recount(&mut self, id: NodeId, change: impl FnOnce(&mut Self)) {
        let Some(node) = self.state.node(&id) else { return change(self) };
        let (groups, rank) = (self.groups(node), self.rank(node));
        if let Some(nodes) = self.suitable.as_mut().and_then(|suitable| suitable.get_mut(&groups)) {
            nodes.remove(&rank);
        }
        change(self);
        self.add_if_suitable(node);
    }

    fn place_on(&mut self, node: NodeId) -> NodeId {
        self.recount(node, |candidates| {
            candidates.count_task_on(node);
            *candidates.placed.entry(node).or_default() += 1;
        });
        node
    }

    /// Notes that a new task replaces these. They no longer lower the rank of their nodes, but still use ports and resources
    /// there.
    pub fn note_leaving(&mut self, tasks: &[TaskId]) {
        for task in tasks.iter().filter_map(|id| self.state.task(id)) {
            self.recount(task.node, |candidates| *candidates.leaving.entry(task.node).or_default() += 1);
        }
    }

    /// True if the node of one of these tasks can run a new task, once the old task has stopped.
    pub fn can_run_after(&self, tasks: &[TaskId]) -> bool {
        let nodes = tasks.iter().filter_map(|id| self.state.node(&self.state.task(id)?.node));
        nodes.into_iter().any(|node| {
            let is_open = node.status.state == NodeState::Ready && node.availability == Availability::Active;
            is_open && node.engine.is_some() && cannot_stay(&self.service.spec, node).is_none()
        })
    }

    fn rank(&self, node: &Node) -> NodeRank {
        let leaving = self.leaving.get(&node.id).copied().unwrap_or_default();
        let own = self.own.get(&node.id).copied().unwrap_or_default().saturating_sub(leaving);
        let placed = self.placed.get(&node.id).copied().unwrap_or_default();
        NodeRank {
            has_failures: self.failing.contains(&node.id),
            tasks_of_service: own,
            all_tasks: self.state.live_tasks_on(&node.id) + placed,
            node: node.id,
        }
    }

    fn obstacle(&self, node: &Node) -> Option<Obstacle> {
        let spec = &*self.service.spec;
        if let Some(obstacle) = cannot_stay(spec, node) {
            return Some(obstacle);
        }
        let Some(engine) = &node.engine else { return Some(Obstacle::NoEngine) };
        if node.status.state != NodeState::Ready {
            return Some(Obstacle::State(node.status.state));
        }
        if node.availability != Availability::Active {
            return Some(Obstacle::Availability(node.availability));
        }
        if engine.is_away {
            return Some(Obstacle::EngineAway);
        }
        let own = self.own.get(&node.id).copied().unwrap_or_default();
        if let Some(most) = spec.placement.most_on_node.filter(|most| own >= *most) {
            return Some(Obstacle::Full(most));
        }
        self.port_in_use(spec, node).map(Obstacle::Port).or_else(|| self.missing_resources(spec, node))
    }

    fn port_in_use(&self, spec: &ServiceSpec, node: &Node) -> Option<HostPort> {
        let wanted = host_ports(spec);
        if wanted.is_empty() {
            return None;
        }
        // A task that this plan has placed on the node uses the same ports.
        if self.placed.contains_key(&node.id) {
            return wanted.first().copied();
        }
        let used = self.unfinished_tasks(node).flat_map(|(_, spec)| host_ports(spec));
        used.into_iter().find(|port| wanted.contains(port))
    }

    fn missing_resources(&self, spec: &ServiceSpec, node: &Node) -> Option<Obstacle> {
        let wanted = spec.reserved;
        let engine = node.engine.as_ref().filter(|_| !wanted.is_none())?;
        let used = self.unfinished_tasks(node).map(|(_, spec)| spec.reserved);
        let used = used.fold(Resources::default(), Resources::plus);
        let placed = self.placed.get(&node.id).copied().unwrap_or_default();
        let free = (0..placed).fold(engine.resources.minus(used), |free, _| free.minus(wanted));
        if wanted.nano_cpus > free.nano_cpus {
            return Some(Obstacle::Cpus);
        }
        (wanted.memory_bytes > free.memory_bytes).then_some(Obstacle::Memory)
    }

    /// The tasks that have not ended yet on a node, each with the spec that it was made from.
    fn unfinished_tasks(&self, node: &Node) -> impl Iterator<Item = (&'a Task, &'a ServiceSpec)> {
        let state = self.state;
        let open = state.tasks_on(&node.id).filter(|task| !task.status.state.is_final());
        open.filter_map(move |task| Some((task, &**state.service(&task.service)?.spec_of(task.version)?)))
    }
}

fn host_ports(spec: &ServiceSpec) -> Vec<HostPort> {
    let ports = spec.ports.iter().filter(|port| port.mode == PublishMode::Host);
    ports.filter_map(|port| Some(HostPort { protocol: port.protocol, port: port.published? })).collect()
}
