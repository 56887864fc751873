//! Says how firmly the members of a group are tied to their nodes. Whatever is tied less firmly waits for the rest, or follows it.

use super::group::{Group, Member, has_files};
use crate::obstacle::mismatch;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{Node, NodeId, NodeState, Service, Task, VolumeMove};
use swarm_services::{Link, LocalFiles};
use swarm_state::State;

/// The reason why a service stays on a node. Later variants are stronger reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    /// A task that would do the same on any node.
    Task,
    /// A task with ports or paths of its host, which may differ on another one.
    Host,
    /// A task with files that it gives up if the node stays away.
    Files,
    /// A task with files that only a drain takes it from.
    EssentialFiles,
    /// No other node satisfies its constraints.
    Constraints,
    Volume,
}

/// The firmest tie on each node.
pub type Ties = BTreeMap<NodeId, Tie>;

impl Tie {
    pub fn of_task(state: &State, member: &Member<'_>, task: &Task) -> Self {
        let files = state.service(&task.service).map(|service| LocalFiles::of(service, task));
        let files = files.unwrap_or_default();
        if files.are_essential() {
            Self::EssentialFiles
        } else if has_files(task) || !files.is_empty() {
            Self::Files
        } else if member.uses_host() {
            Self::Host
        } else {
            Self::Task
        }
    }

    /// True if a linked task with the `own` tie stays behind too, while the node is away. Equals do not wait, or each would wait for
    /// the other.
    pub fn holds(self, own: Self) -> bool {
        self >= Self::Files && self > own
    }
}

impl Member<'_> {
    pub fn ties(&self, state: &State) -> Vec<(NodeId, Tie)> {
        self.ties_without(state, |_| false)
    }

    /// The ties that remain once its volumes have moved, and its displaced tasks have left.
    pub fn settled_ties(&self, state: &State) -> Vec<(NodeId, Tie)> {
        let is_leaving = |task: &Task| {
            let service = state.service(&task.service);
            has_moving_volume(state, task)
                || service.is_some_and(|service| is_displaced(state, service, task))
        };
        let volumes = self.volumes(state).map(|(_, node)| (node, Tie::Volume));
        volumes.chain(self.ties_of_tasks(state, is_leaving)).collect()
    }

    /// A task holds nobody once its successor is ready. A service that shares its files waits until that successor runs.
    fn lasting_ties(&self, state: &State) -> Vec<(NodeId, Tie)> {
        let shares_files = self.is_neighbor && self.link != Some(Link::Socket);
        let is_ready =
            |new: &Task| new.is_running() || (!shares_files && new.is_held && new.status.is_prepared);
        let is_relieved =
            |task: &Task| state.rivals_of(task).any(|new| new.created_ms > task.created_ms && is_ready(new));
        self.ties_without(state, is_relieved)
    }

    fn ties_without(&self, state: &State, is_left_out: impl Fn(&Task) -> bool) -> Vec<(NodeId, Tie)> {
        let volumes = self.volumes(state).map(|(volume, _)| (volume.node, Tie::Volume));
        volumes.chain(self.ties_of_tasks(state, is_left_out)).collect()
    }

    fn ties_of_tasks(&self, state: &State, is_left_out: impl Fn(&Task) -> bool) -> Vec<(NodeId, Tie)> {
        let spec = self.service.spec;
        if spec.mode.is_job() || spec.mode.concurrent_tasks() == Some(0) {
            return Vec::new();
        }
        let tasks = self.current_tasks(state).into_iter();
        let tasks = tasks.filter(|task| !is_finished(state, task) && !is_left_out(task));
        let tasks = tasks.map(|task| (task.node, Tie::of_task(state, self, task)));
        tasks.chain(self.only_node(state).map(|node| (node, Tie::Constraints))).collect()
    }

    fn only_node(&self, state: &State) -> Option<NodeId> {
        let members = state.nodes().filter(|node| node.status.state != NodeState::Disconnected);
        let mut suitable = members.filter(|node| mismatch(state, self.service.spec, node).is_none());
        suitable.next().filter(|_| suitable.next().is_none()).map(|node| node.id)
    }
}

impl Group<'_> {
    /// Leaves out the service at which the search began.
    pub fn ties_of_others(&self) -> Ties {
        firmest(self.members.iter().skip(1).flat_map(|member| member.lasting_ties(self.state)))
    }

    /// The active moves of its volumes.
    pub fn moves(&self) -> impl Iterator<Item = &VolumeMove> {
        let volumes = self.members.iter().flat_map(|member| member.volumes(self.state));
        volumes.filter_map(|(volume, _)| self.state.move_at(volume.node, &volume.name))
    }

    /// True if the group has a proxy, and a move from this node waits for the tasks without data to go ahead.
    pub fn is_awaited_by_move(&self, node: NodeId) -> bool {
        let is_waiting = |record: &VolumeMove| record.from == node && has_running_user(self.state, record);
        self.moves().any(is_waiting) && self.proxies().next().is_some()
    }
}

/// True if the task's slot gets no other one.
fn is_finished(state: &State, task: &Task) -> bool {
    let slot = state.slot(task.service, task.slot_id()).zip(state.service(&task.service));
    !task.is_live() && slot.is_none_or(|(slot, service)| slot.runs_of(service.container()).result.is_some())
}

/// True if the service's placement rules exclude the node on which the task still runs.
pub fn is_displaced(state: &State, service: &Service, task: &Task) -> bool {
    let is_excluded = |node: &Node| !node.is_drained() && mismatch(state, &service.spec, node).is_some();
    task.is_live() && task.is_running() && state.node(&task.node).is_some_and(is_excluded)
}

/// True if a move takes one of the task's volumes away from its node.
pub fn has_moving_volume(state: &State, task: &Task) -> bool {
    task.volumes.iter().any(|name| state.move_target(task.node, name).is_some())
}

/// True if the move has yet to stop a task that works.
pub fn has_running_user(state: &State, record: &VolumeMove) -> bool {
    let mut users = record.volumes.iter().flat_map(|name| state.volume_users(record.from, name));
    users.any(|task| task.wanted && task.is_running())
}

pub fn firmest<T: Copy + Ord>(found: impl Iterator<Item = (NodeId, T)>) -> BTreeMap<NodeId, T> {
    let mut by_node = BTreeMap::new();
    for (node, value) in found {
        by_node.entry(node).and_modify(|known| *known = value.max(*known)).or_insert(value);
    }
    by_node
}

/// The ties of the services without which this one does not work.
pub fn ties_of_needed(state: &State, service: &Service) -> Ties {
    Group::inseparable(state, &service.spec).map(|group| group.ties_of_others()).unwrap_or_default()
}

/// The tie of another service that would keep the task from starting on another node.
pub fn holding_tie(state: &State, service: &Service, task: &Task) -> Option<Tie> {
    let group = Group::inseparable(state, &service.spec)?;
    let own = Tie::of_task(state, group.members.first()?, task);
    group.ties_of_others().get(&task.node).copied().filter(|tie| tie.holds(own))
}
