//! Collects the CPU and memory usage of tasks from their nodes. The state decides which tasks are listed, so a node can report only on
//! its own.

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use crate::rpc::node_requests::{AskFailed, ask};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{Node, NodeId, NodeState, Purpose, STATS_LEVEL, ServiceId, Task, is_step_job};
use swarm_os::now_ms;
use swarm_planner::is_task_lost;
use swarm_proto::v1::{self, answer, question};
use swarm_state::{Refusal, State};
use tonic::{Code, Status};

/// A node needs one second between two readings, and up to a second for each with an older engine.
const NODE_DEADLINE_MS: u64 = 8_000;
/// A node's error is repeated for each of its tasks.
const MAX_ERROR_CHARS: usize = 200;

/// The tasks to measure on one node.
struct NodeTasks {
    /// Why the node cannot be asked.
    obstacle: Option<String>,
    tasks: Vec<v1::TaskStats>,
}

pub async fn read(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ReadStatsRequest>,
) -> Result<v1::ReadStatsResponse, Status> {
    let nodes = ctx
        .replica
        .read(|state| select_services(state, permit).map(|services| tasks_by_node(state, &services)));
    let nodes = nodes.map_err(|e| refusal(&e))?;
    let measured = join_all(nodes.into_iter().map(|(node, tasks)| measure(ctx, node, tasks))).await;
    Ok(v1::ReadStatsResponse { tasks: measured.into_iter().flatten().collect() })
}

fn select_services(
    state: &State,
    permit: &Authorized<v1::ReadStatsRequest>,
) -> Result<BTreeSet<ServiceId>, Refusal> {
    match permit.request().services.as_slice() {
        [] => Ok(state
            .services()
            .filter(|service| permit.scope().includes(&service.stack) && !is_step_job(&service.spec.labels))
            .map(|service| service.id)
            .collect()),
        references => references
            .iter()
            .map(|reference| Ok(permit.scope().service(state, reference, Purpose::Show)?.id))
            .collect(),
    }
}

fn tasks_by_node(state: &State, services: &BTreeSet<ServiceId>) -> BTreeMap<NodeId, NodeTasks> {
    let now_ms = now_ms();
    let may_run = |task: &&Task| {
        !task.is_held && (task.is_live() || (task.is_stopping() && !is_task_lost(state, task, now_ms)))
    };
    let mut nodes = BTreeMap::new();
    for task in services.iter().flat_map(|service| state.tasks_of(service)).filter(may_run) {
        let Some(node) = state.node(&task.node) else { continue };
        let of_node =
            nodes.entry(node.id).or_insert_with(|| NodeTasks { obstacle: obstacle(node), tasks: Vec::new() });
        of_node.tasks.push(v1::TaskStats {
            task: task.id.to_string(),
            service: task.service.to_string(),
            service_name: task.service_name.to_string(),
            slot: task.slot,
            node: node.id.to_string(),
            hostname: node.hostname.clone(),
            ..v1::TaskStats::default()
        });
    }
    nodes
}

fn obstacle(node: &Node) -> Option<String> {
    if node.status.state == NodeState::Down {
        return Some(format!("{} is down", node.hostname));
    }
    (node.features < STATS_LEVEL)
        .then(|| format!("{} runs a swarmd that is too old to report usage", node.hostname))
}

async fn measure(
    ctx: &ManagerContext,
    node: NodeId,
    NodeTasks { obstacle, mut tasks }: NodeTasks,
) -> Vec<v1::TaskStats> {
    let ids: Vec<String> = tasks.iter().map(|task| task.task.clone()).collect();
    let result = match obstacle {
        Some(obstacle) => Err(obstacle),
        None => request_usage(ctx, node, ids).await,
    };
    for task in &mut tasks {
        let error = match &result {
            Ok(measured) => {
                task.usage = measured.usage.get(&task.task).copied();
                measured.errors.get(&task.task)
            }
            Err(error) => Some(error),
        };
        task.error = error.map(|error| error.chars().take(MAX_ERROR_CHARS).collect()).unwrap_or_default();
    }
    tasks
}

async fn request_usage(
    ctx: &ManagerContext,
    node: NodeId,
    tasks: Vec<String>,
) -> Result<v1::MeasuredUsage, String> {
    let kind = Some(question::Kind::MeasureUsage(v1::MeasureUsage { tasks }));
    match ask(ctx, node, v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind }).await {
        Ok(answer::Kind::MeasuredUsage(measured)) => Ok(measured),
        Ok(_) => Err("the node sent an unexpected response".to_owned()),
        // An older manager drops the unknown part of a request that it passes on.
        Err(AskFailed::Refused(status)) if status.code() == Code::Unimplemented => {
            Err("the node or its manager runs a swarmd that is too old to report usage".to_owned())
        }
        Err(failed) => Err(failed.to_string()),
    }
}

#[cfg(test)]
#[test]
fn nodes_that_are_down_or_too_old_are_not_asked() {
    let of = |state, features| obstacle(&Node { features, ..crate::testing::worker(1, state) });
    assert_eq!(of(NodeState::Ready, STATS_LEVEL), None);
    assert!(of(NodeState::Down, STATS_LEVEL).unwrap().ends_with("is down"));
    assert!(of(NodeState::Ready, STATS_LEVEL - 1).unwrap().contains("too old"));
}
