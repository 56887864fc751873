//! Decides which nodes must know a new task's addresses before it takes requests from the running tasks.
//!
//! A daemon can die between the plan that places a task and the assignment that tells of it. `absent` comes too late for that task.

use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::presence::{Presence, is_task_lost};
use crate::slots::running;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use swarm_model::{
    CRASH_GRACE_LEVEL, DnsName, Node, NodeId, NodeState, Service, StoredSpec, Task, stack_name,
};
use swarm_state::State;

/// A daemon may have died this long before its node got its current state.
const UNNOTICED_MS: u64 = 60_000;
/// Bounds the acknowledgments for one service. In a larger one, a single node gets few of the calls.
const MAX_TASKS: usize = 16;

/// A service that the task probably needs, and a node on which it runs.
pub struct Dependency<'a> {
    pub service: &'a Service,
    pub node: &'a Node,
    /// The manager that gets the node's acknowledgments. `None` while it has no session.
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
        .flat_map(|service| on_other_nodes(state, service, task, now_ms))
        .filter(|found| may_be_unaware(state, found, endpoint.created_ms, now_ms))
        .filter(|found| is_likely_dependency(&own.spec, &found.service.spec))
        .collect()
}

/// Fails if the task was placed as a daemon went away, and now waits for its return.
pub fn check_admission(state: &State, task: &Task, now_ms: u64) -> Result<(), Blocked> {
    let awaited = awaited_dependencies(state, task, now_ms);
    let away = awaited.iter().find(|dependency| dependency.manager.is_none());
    away.map_or(Ok(()), |dependency| Err(wait_for_service(dependency.service, dependency.node)))
}

fn serving<'a>(state: &'a State, service: &'a Service, now_ms: u64) -> impl Iterator<Item = &'a Task> {
    servers(state, service).filter(move |task| !is_task_lost(state, task, now_ms))
}

fn servers<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    running(state, service).filter(|_| !service.spec.mode.is_job())
}

fn on_other_nodes<'a>(
    state: &'a State,
    service: &'a Service,
    caller: &Task,
    now_ms: u64,
) -> impl Iterator<Item = Dependency<'a>> {
    let callable = servers(state, service).take(MAX_TASKS).filter(|task| state.share_network(task, caller));
    let mut ids: BTreeSet<NodeId> = callable.map(|task| task.node).collect();
    let is_only_node = ids.len() == 1;
    ids.remove(&caller.node);
    let nodes =
        ids.into_iter().filter_map(|id| state.node(&id)).filter(|node| node.features >= CRASH_GRACE_LEVEL);
    // Callers that have a choice avoid a node once its grace has begun.
    let called = nodes.filter(move |node| is_only_node || !Presence::of(state, node, now_ms).lacks_daemon());
    called.filter_map(move |node| unless_lost(state, service, node, now_ms))
}

fn unless_lost<'a>(
    state: &State,
    service: &'a Service,
    node: &'a Node,
    now_ms: u64,
) -> Option<Dependency<'a>> {
    let manager = match node.status.state {
        _ if Presence::of(state, node, now_ms).is_closed_off() => None,
        NodeState::Ready => Some(state.session(&node.id)?.manager),
        _ => return None,
    };
    Some(Dependency { service, node, manager })
}

fn may_be_unaware(state: &State, dependency: &Dependency<'_>, created_ms: u64, now_ms: u64) -> bool {
    let status = &dependency.node.status;
    match status.state {
        // A daemon that has just returned needs that time too.
        NodeState::Ready => {
            Duration::from_millis(now_ms.abs_diff(created_ms.max(status.since_ms)))
                < state.acknowledgment_wait()
        }
        _ => status.since_ms.saturating_sub(created_ms) < UNNOTICED_MS,
    }
}

/// True if the caller's container names the other, as in `DATABASE_URL=postgres://db/shop`, or if the name may be where the planner
/// cannot read it: in a secret or config, or in the code of the same stack. A needless wait costs less than failed requests.
pub fn is_likely_dependency(caller: &StoredSpec, other: &StoredSpec) -> bool {
    let aliases = other.networks.iter().flat_map(|network| &network.aliases);
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    let is_named = |name: &DnsName| {
        caller.template.split(is_separator).any(|word| word.eq_ignore_ascii_case(name.as_str()))
    };
    !caller.files.is_empty()
        || stack_name(&caller.labels) == stack_name(&other.labels)
        || aliases.chain([&other.name]).any(is_named)
}

pub fn wait_for_service(service: &Service, node: &Node) -> Blocked {
    let reason = format!(
        "waiting for swarmd on {} to return: new tasks could not reach \"{}\" there; start swarmd, or remove the node",
        node.hostname, service.spec.name
    );
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}
