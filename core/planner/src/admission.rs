//! Decides which nodes must know a new task's addresses before it takes requests from the running tasks.
//!
//! A daemon can die between the plan that places a task and the assignment that tells of it. `absent` comes too late for that task.

use crate::absent::{is_closed_off, is_likely_dependency};
use crate::lost::is_task_lost;
use alloc::vec::Vec;
use swarm_model::{CRASH_GRACE_LEVEL, Node, NodeId, NodeState, Service, Task};
use swarm_state::State;

/// A node that is still Ready after this time has a daemon, so it is only slow to acknowledge.
const ACKNOWLEDGE_WITHIN_MS: u64 = 10_000;
/// A daemon may have died this long before its node got its current state.
const UNNOTICED_MS: u64 = 60_000;

/// A service that the task probably needs, and the only node on which it runs.
pub struct Dependency<'a> {
    pub service: &'a Service,
    pub node: &'a Node,
    /// The manager that gets the node's acknowledgments. `None` while its daemon is away.
    pub manager: Option<NodeId>,
}

/// The task counts as starting until the nodes of all these have acknowledged its revision.
pub fn awaited_dependencies<'a>(state: &'a State, task: &Task, now_ms: u64) -> Vec<Dependency<'a>> {
    let Some(endpoint) = task.endpoints.first().and_then(|id| state.endpoint(id)) else { return Vec::new() };
    let Some(own) = state.service(&task.service) else { return Vec::new() };
    let is_admitted = task.was_good || task.is_running() || endpoint.readiness.is_ready();
    if is_admitted || !task.is_live() || serving(state, own, now_ms).next().is_none() {
        return Vec::new();
    }
    state
        .services()
        .filter(|service| service.id != own.id)
        .filter_map(|service| on_one_other_node(state, service, task, now_ms))
        .filter(|found| may_be_unaware(found, endpoint.created_ms, now_ms))
        .filter(|found| is_likely_dependency(&own.spec, &found.service.spec))
        .collect()
}

fn serving<'a>(state: &'a State, service: &'a Service, now_ms: u64) -> impl Iterator<Item = &'a Task> {
    running(state, service).filter(move |task| !is_task_lost(state, task, now_ms))
}

fn running<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    let is_server = !service.spec.mode.is_job();
    state.tasks_of(&service.id).filter(move |task| is_server && task.wanted && task.is_running())
}

fn on_one_other_node<'a>(
    state: &'a State,
    service: &'a Service,
    caller: &Task,
    now_ms: u64,
) -> Option<Dependency<'a>> {
    let mut tasks = running(state, service);
    let first =
        tasks.next().filter(|first| first.node != caller.node && state.share_network(first, caller))?;
    let node = state.node(&first.node).filter(|node| node.features >= CRASH_GRACE_LEVEL)?;
    let manager = match node.status.state {
        _ if is_closed_off(state, node, now_ms) => None,
        NodeState::Ready => Some(state.session(&node.id)?.manager),
        _ => return None,
    };
    tasks.all(|task| task.node == node.id).then_some(Dependency { service, node, manager })
}

fn may_be_unaware(dependency: &Dependency<'_>, created_ms: u64, now_ms: u64) -> bool {
    let status = &dependency.node.status;
    match status.state {
        // A daemon that has just returned needs that time too.
        NodeState::Ready => now_ms.abs_diff(created_ms.max(status.since_ms)) < ACKNOWLEDGE_WITHIN_MS,
        _ => status.since_ms.saturating_sub(created_ms) < UNNOTICED_MS,
    }
}
