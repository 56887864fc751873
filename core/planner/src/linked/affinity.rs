//! Orders the nodes to which a service's links draw its new tasks, and decides whether a task waits for one of them.

use super::group::{Group, Member, has_files, needs_several_nodes};
use super::ties::{Tie, Ties, firmest};
use crate::obstacle::{Blocked, Obstacle, Prospect};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{Availability, Node, NodeId, StoredSpec, Task, TaskId};
use swarm_services::Link;
use swarm_state::State;

/// Why a task prefers a node. Later variants take precedence. So an update takes a task to the files that it shares with another service,
/// unless it mounts files of its host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pull {
    /// Another replica, or a service that is linked through a third one.
    Indirect,
    Neighbor,
    NeighborWithData,
    OwnTask,
    SharedData,
    OwnFiles,
}

pub struct Affinity<'a> {
    pub group: Group<'a>,
    /// The part of the group without which the service does not work.
    needed: Option<Group<'a>>,
    needed_ties: Ties,
    pulls: BTreeMap<NodeId, Pull>,
    /// The service's tasks that had its directories already.
    own_tasks: BTreeSet<TaskId>,
    /// The node that this plan has given a task. The state has no record of its volumes yet.
    placed_on: Option<NodeId>,
}

impl<'a> Affinity<'a> {
    pub fn of(state: &'a State, spec: &'a StoredSpec) -> Option<Self> {
        let group = Group::of(state, spec)?;
        let own_tasks = group.members.first()?.tasks(state).iter().map(|task| task.id).collect();
        let pulls = firmest(group.members.iter().flat_map(|member| pulls_of(state, member)));
        let needed = Group::inseparable(state, spec);
        let needed_ties = needed.as_ref().map(Group::ties_of_others).unwrap_or_default();
        Some(Self { group, needed, needed_ties, pulls, own_tasks, placed_on: None })
    }

    pub fn note_placed(&mut self, node: NodeId) {
        self.placed_on = Some(node);
        self.pulls.entry(node).or_insert(Pull::Indirect);
    }

    /// The best comes first. `last`: the task with the slot's last container.
    pub fn preferred_nodes(&self, last: Option<&Task>) -> Vec<&'a Node> {
        let has_host_files = self.group.members.first().is_some_and(Member::has_host_files);
        let own_pull = if has_host_files { Pull::OwnFiles } else { Pull::OwnTask };
        let own = last.filter(|task| self.own_tasks.contains(&task.id)).map(|task| (task.node, own_pull));
        let mut nodes = Vec::from_iter(firmest(self.pulls.clone().into_iter().chain(own)));
        nodes.sort_by_key(|(_, pull)| Reverse(*pull));
        let state = self.group.state;
        nodes.iter().filter_map(|(node, _)| state.node(node)).collect()
    }

    /// True if a task waits for a preferred node, instead of starting apart from the services that it needs. It starts apart only if its
    /// own settings demand that, of which its deploy has warned, or if those services can leave the node too.
    pub fn waits_for(&self, node: &Node, obstacle: &Obstacle, last: Option<&Task>) -> bool {
        let Some(own) = self.group.members.first() else { return false };
        let spec = own.service.spec;
        let shares_new_volume = self.placed_on == Some(node.id) && spec.has_project_volumes;
        if shares_new_volume || *obstacle == Obstacle::Availability(Availability::Pause) {
            return true;
        }
        let needed = self.needed_ties.get(&node.id);
        let last = last.filter(|task| task.node == node.id);
        let own_tie = last.map_or(Tie::Task, |task| Tie::of_task(self.group.state, own, task));
        let goes_ahead = || {
            own_tie == Tie::Task
                && self.needed.as_ref().is_some_and(|group| group.is_awaited_by_move(node.id))
        };
        match obstacle.prospect() {
            Prospect::Soon => true,
            Prospect::NodeUnavailable => needed.is_some_and(|tie| tie.holds(own_tie)) && !goes_ahead(),
            Prospect::NoRoom => needed.is_some() && !needs_several_nodes(spec),
            Prospect::NoMatch => false,
        }
    }

    /// Fails if a service that the task needs has lost the node of its volume. Only an operator knows where that will be restored.
    pub fn check_volumes(&self) -> Result<(), Blocked> {
        let state = self.group.state;
        let others = self.needed.iter().flat_map(|group| group.members.iter().skip(1));
        let lost = others.flat_map(|member| member.volumes(state)).find(|(_, node)| !state.has_member(*node));
        lost.map_or(Ok(()), |(volume, _)| Err(Blocked::by_linked_volume(&volume.hostname)))
    }
}

fn pulls_of<'a>(state: &'a State, member: &Member<'a>) -> Vec<(NodeId, Pull)> {
    let pull = |has_data: bool| match member.link {
        _ if !member.is_neighbor => Pull::Indirect,
        Some(Link::Volume(_) | Link::Directory(_)) if has_data => Pull::SharedData,
        _ if has_data => Pull::NeighborWithData,
        _ => Pull::Neighbor,
    };
    let of_tasks = member.current_tasks(state).into_iter().map(|task| (task.node, pull(has_files(task))));
    member.volumes(state).map(|(_, node)| (node, pull(true))).chain(of_tasks).collect()
}
