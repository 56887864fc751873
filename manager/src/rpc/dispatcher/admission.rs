//! Finds the new tasks that may not take requests yet, because a node that they need has not acknowledged their addresses.

use crate::rpc::ManagerContext;
use crate::rpc::acknowledgements::wait_for_all;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_model::{NodeId, Revision, TaskId};
use swarm_os::now_ms;
use swarm_planner::awaited_dependencies;
use swarm_state::State;
use tokio::time::timeout;

/// Delays the node's other reports. A container usually takes longer to start than a node takes to acknowledge.
const WAIT: Duration = Duration::from_millis(500);

/// The acknowledgment that some tasks need from one node.
#[derive(Default)]
struct Awaited {
    manager: Option<NodeId>,
    revision: Revision,
    tasks: Vec<TaskId>,
}

pub async fn held_back(ctx: &ManagerContext, tasks: &BTreeSet<TaskId>) -> BTreeSet<TaskId> {
    let by_node = ctx.replica.read(|state| awaited_by_node(state, tasks));
    let waits = by_node.into_iter().map(|(node, awaited)| unacknowledged(ctx, node, awaited));
    join_all(waits).await.into_iter().flatten().collect()
}

fn awaited_by_node(state: &State, tasks: &BTreeSet<TaskId>) -> BTreeMap<NodeId, Awaited> {
    let mut by_node = BTreeMap::<NodeId, Awaited>::new();
    for task in tasks.iter().filter_map(|id| state.task(id)) {
        for dependency in awaited_dependencies(state, task, now_ms()) {
            let awaited = by_node.entry(dependency.node.id).or_default();
            awaited.manager = dependency.manager;
            awaited.revision = awaited.revision.max(task.revision);
            awaited.tasks.push(task.id);
        }
    }
    by_node
}

async fn unacknowledged(ctx: &ManagerContext, node: NodeId, awaited: Awaited) -> Vec<TaskId> {
    let Some(manager) = awaited.manager else { return awaited.tasks };
    let wait = wait_for_all(ctx, awaited.revision, BTreeMap::from([(manager, vec![node])]));
    if matches!(timeout(WAIT, wait).await, Ok(Ok(()))) { Vec::new() } else { awaited.tasks }
}
