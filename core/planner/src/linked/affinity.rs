//! Orders the nodes to which a service's links draw its new tasks.

use super::group::{Group, Member};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{Node, NodeId, StoredSpec, Task, TaskId};
use swarm_services::Link;
use swarm_state::State;

/// Why a task prefers a node. Later variants take precedence. So an update reunites a split group only if that leaves no files behind,
/// and leads to those of another service.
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
}

impl<'a> Affinity<'a> {
    pub fn of(state: &'a State, spec: &'a StoredSpec) -> Option<Self> {
        // Under Compose, the replicas of a service share a directory of the project.
        let group =
            if spec.has_project_volumes { Group::around(state, spec) } else { Group::of(state, spec) }?;
        let own_tasks = group.members.first()?.tasks(state).iter().map(|task| task.id).collect();
        let mut pulls = BTreeMap::new();
        for (node, pull) in group.members.iter().flat_map(|member| pulls_of(state, member)) {
            raise(&mut pulls, node, pull);
        }
        Some(Self { group, pulls, own_tasks })
    }

    pub fn note_placed(&mut self, node: NodeId) {
        raise(&mut self.pulls, node, Pull::Indirect);
    }

    /// The best comes first. `last`: the task with the slot's last container.
    pub fn preferred_nodes(&self, last: Option<&Task>) -> Vec<&'a Node> {
        let mut pulls = self.pulls.clone();
        if let Some(task) = last.filter(|task| self.own_tasks.contains(&task.id)) {
            raise(&mut pulls, task.node, if has_files(task) { Pull::OwnFiles } else { Pull::OwnTask });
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

fn has_files(task: &Task) -> bool {
    !task.status.data.local_binds.is_empty()
}

fn pulls_of<'a>(state: &'a State, member: &Member<'a>) -> Vec<(NodeId, Pull)> {
    let pull = |has_data: bool| match member.link {
        _ if !member.is_neighbor => Pull::Indirect,
        Some(Link::Volume(_) | Link::Directory(_)) if has_data => Pull::NeighborData,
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
