//! Orders the nodes to which a service's links draw its new tasks.

use super::group::{Group, Member, has_files};
use crate::obstacle::{Obstacle, Prospect};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{Availability, Node, NodeId, NodeState, StoredSpec, Task, TaskId};
use swarm_services::Link;
use swarm_state::State;

/// Why a task prefers a node. Later variants take precedence. So an update reunites a split group only if the service mounts no files
/// of its host, and only at those of another service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pull {
    /// Another replica, or a service that is linked through a third one.
    Indirect,
    Neighbor,
    OwnTask,
    NeighborData,
    OwnFiles,
}

pub struct Affinity<'a> {
    pub group: Group<'a>,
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
        let mut pulls = BTreeMap::new();
        for (node, pull) in group.members.iter().flat_map(|member| pulls_of(&group, member)) {
            raise(&mut pulls, node, pull);
        }
        Some(Self { group, pulls, own_tasks, placed_on: None })
    }

    pub fn note_placed(&mut self, node: NodeId) {
        self.placed_on = Some(node);
        raise(&mut self.pulls, node, Pull::Indirect);
    }

    /// True if a task waits for a preferred node, instead of starting apart from its group. `last`: as for [`Self::preferred_nodes`].
    pub fn waits_for(&self, node: &Node, obstacle: &Obstacle, last: Option<&Task>) -> bool {
        let shares_new_volume = self.placed_on == Some(node.id)
            && self.group.specs().next().is_some_and(|spec| spec.has_project_volumes);
        match obstacle {
            _ if shares_new_volume => true,
            Obstacle::Availability(Availability::Pause) => true,
            Obstacle::State(NodeState::Down) | Obstacle::NoEngine if !node.is_drained() => {
                self.group_returns_to(node.id, last)
            }
            // The deploy has warned about a group that is too large for the node.
            Obstacle::Cpus | Obstacle::Memory => {
                last.is_none() && self.group.has_common_directory() && self.group.fits(node)
            }
            _ => obstacle.prospect() == Prospect::Soon,
        }
    }

    /// True if others that the task needs wait for a lost node. Nothing would bring the task back to them once it returns.
    fn group_returns_to(&self, node: NodeId, last: Option<&Task>) -> bool {
        let state = self.group.state;
        let Some((own, others)) = self.group.members.split_first() else { return false };
        let shares_directory = others
            .iter()
            .any(|other| matches!(own.service.link_to(&other.service), Some(Link::Directory(_))));
        let has_volume = others.iter().any(|other| other.volumes(state).any(|(_, home)| home == node));
        let has_host_files =
            others.iter().flat_map(|other| other.nodes_with_files(state)).any(|home| home == node);
        // A task with files of its own has waited as long as the others. Otherwise each would wait for the next.
        let is_held = has_volume || (has_host_files && !last.is_some_and(has_files));
        is_held && (shares_directory || self.group.has_proxy())
    }

    /// Goes by the spec, because nodes report neither read-only directories nor, below level 13, any others.
    fn has_host_files(&self) -> bool {
        let mut mounts =
            self.group.members.iter().take(1).flat_map(|own| &own.service.mounts.container.mounts);
        mounts.any(|mount| mount.is_storage_bind())
    }

    /// The best comes first. `last`: the task with the slot's last container.
    pub fn preferred_nodes(&self, last: Option<&Task>) -> Vec<&'a Node> {
        let mut pulls = self.pulls.clone();
        if let Some(task) = last.filter(|task| self.own_tasks.contains(&task.id)) {
            raise(&mut pulls, task.node, if self.has_host_files() { Pull::OwnFiles } else { Pull::OwnTask });
        }
        let mut nodes = Vec::from_iter(pulls);
        nodes.sort_by_key(|(_, pull)| Reverse(*pull));
        let state = self.group.state;
        nodes.iter().filter_map(|(node, _)| state.node(node)).collect()
    }
}

fn raise(pulls: &mut BTreeMap<NodeId, Pull>, node: NodeId, pull: Pull) {
    pulls.entry(node).and_modify(|known| *known = pull.max(*known)).or_insert(pull);
}

fn pulls_of<'a>(group: &Group<'a>, member: &Member<'a>) -> Vec<(NodeId, Pull)> {
    let state = group.state;
    let pull = |has_data: bool| match member.link {
        _ if !member.is_neighbor => Pull::Indirect,
        Some(Link::Volume(_) | Link::Directory(_)) if has_data => Pull::NeighborData,
        Some(Link::Socket) if has_data && group.has_proxy() => Pull::NeighborData,
        _ => Pull::Neighbor,
    };
    let tasks = member.tasks(state);
    let mut current = Vec::from_iter(tasks.iter().filter(|task| task.is_live()));
    if current.is_empty() {
        // A job that has finished may have prepared the files.
        current.extend(
            tasks.iter().filter(|task| task.status.has_had_container()).max_by_key(|task| task.revision),
        );
    }
    let of_tasks = current.into_iter().map(|task| (task.node, pull(has_files(task))));
    member.volumes(state).map(|(_, node)| (node, pull(true))).chain(of_tasks).collect()
}
