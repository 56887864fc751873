//! Tracks what tasks use on each node, including those that the current plan places.

use crate::obstacle::Obstacle;
use crate::slots::ServiceView;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{HostBinding, Node, NodeId, Resources, StoredSpec, Task};
use swarm_state::State;

/// The resources and host ports of the unfinished tasks of all services on one node.
#[derive(Default)]
struct Usage {
    reserved: Resources,
    /// A port is listed twice while a held task waits for it.
    ports: Vec<HostBinding>,
}

pub struct Loads<'a> {
    state: &'a State,
    /// The service's live tasks on each node.
    own: BTreeMap<NodeId, u32>,
    /// The service's live tasks of the current version on each node.
    current: BTreeMap<NodeId, u32>,
    /// The tasks that this plan has placed on each node.
    placed: BTreeMap<NodeId, usize>,
    /// Filled on demand, because most services reserve nothing.
    usage: BTreeMap<NodeId, Usage>,
}

impl<'a> Loads<'a> {
    pub fn new(view: &ServiceView<'a>) -> Self {
        let (mut own, mut current) = (BTreeMap::new(), BTreeMap::new());
        for task in view.wanted.iter().flat_map(|slot| slot.live()) {
            *own.entry(task.node).or_default() += 1;
            *current.entry(task.node).or_default() += u32::from(task.version == view.service.version);
        }
        Self { state: view.state, own, current, placed: BTreeMap::new(), usage: BTreeMap::new() }
    }

    pub fn tasks_of_service(&self, node: NodeId) -> u32 {
        self.own.get(&node).copied().unwrap_or_default()
    }

    pub fn all_tasks(&self, node: NodeId) -> usize {
        self.state.live_tasks_on(&node) + self.placed(node)
    }

    fn placed(&self, node: NodeId) -> usize {
        self.placed.get(&node).copied().unwrap_or_default()
    }

    /// Returns the resource that the node lacks for another task, once the tasks in `freed` have exited.
    pub fn shortage(&mut self, spec: &StoredSpec, node: &Node, freed: &[&Task]) -> Option<Obstacle> {
        let state = self.state;
        let freed_here = || freed.iter().filter(|task| task.node == node.id);
        let leaving = freed_here().filter(|task| task.wanted).count();
        let staying = (self.tasks_of_service(node.id) as usize).saturating_sub(leaving);
        if let Some(max) = spec.placement.most_on_node
            && staying >= max as usize
        {
            return Some(Obstacle::Full(max));
        }
        // A task has one endpoint on each of its networks, so counting tasks counts endpoints.
        let is_full = |network| {
            let room = state.room_for_endpoints_on(network, node.id) + freed_here().count();
            self.placed(node.id) >= room
        };
        if let Some(network) = state.networks_of_task(spec).find(|network| is_full(network.id)) {
            return Some(Obstacle::Endpoints(network.name().clone()));
        }
        if !uses_anything(spec) {
            return None;
        }
        let (capacity, usage) = (node.engine.as_ref()?.resources, self.usage(node.id));
        let mut released = Usage::default();
        freed_here().for_each(|task| released.add_task(state, task));
        let holders =
            |usage: &Usage, port: &HostBinding| usage.ports.iter().filter(|used| used.overlaps(port)).count();
        let stays_in_use = |port: &HostBinding| holders(usage, port) > holders(&released, port);
        if let Some(port) = spec.fixed_host_ports().find(stays_in_use) {
            return Some(Obstacle::Port(port));
        }
        let free = capacity.minus(usage.reserved.minus(released.reserved));
        if spec.reserved.nano_cpus > free.nano_cpus {
            return Some(Obstacle::Cpus);
        }
        (spec.reserved.memory_bytes > free.memory_bytes).then_some(Obstacle::Memory)
    }

    pub fn place(&mut self, spec: &StoredSpec, node: NodeId) {
        *self.own.entry(node).or_default() += 1;
        *self.placed.entry(node).or_default() += 1;
        if uses_anything(spec) {
            self.usage(node).add(spec.reserved, spec.fixed_host_ports());
        }
    }

    /// Counts a task of `old` as one of `new`, the current version, if the node has room for that. Returns false if it has no room.
    pub fn convert(&mut self, old: &StoredSpec, new: &StoredSpec, node: &Node) -> bool {
        let current = self.current.get(&node.id).copied().unwrap_or_default();
        if new.placement.most_on_node.is_some_and(|max| current >= max) {
            return false;
        }
        let increase = new.reserved.minus(old.reserved);
        if !increase.is_none()
            && let Some(engine) = &node.engine
        {
            let usage = self.usage(node.id);
            if !engine.resources.minus(usage.reserved).contains(&increase) {
                return false;
            }
            usage.reserved = usage.reserved.plus(increase);
        }
        self.current.insert(node.id, current + 1);
        true
    }

    fn usage(&mut self, node: NodeId) -> &mut Usage {
        let state = self.state;
        self.usage.entry(node).or_insert_with(|| {
            let mut usage = Usage::default();
            state
                .tasks_on(&node)
                .filter(|task| !task.status.state.is_final())
                .for_each(|task| usage.add_task(state, task));
            usage
        })
    }
}

fn uses_anything(spec: &StoredSpec) -> bool {
    !spec.reserved.is_none() || spec.fixed_host_ports().next().is_some()
}

impl Usage {
    fn add(&mut self, reserved: Resources, ports: impl Iterator<Item = HostBinding>) {
        self.reserved = self.reserved.plus(reserved);
        self.ports.extend(ports);
    }

    fn add_task(&mut self, state: &State, task: &Task) {
        match state.service(&task.service).and_then(|service| service.spec_of(task.version)) {
            Some(spec) => self.add(spec.reserved, spec.fixed_host_ports()),
            None => self.add(Resources::default(), task.host_ports.iter().copied()),
        }
    }
}
