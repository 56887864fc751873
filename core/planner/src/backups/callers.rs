//! Finds the nodes that a restore has to wait for. Without its daemon, a node keeps calling the stopped tasks, and never the new ones.

use super::Comeback;
use crate::absent::{AbsentNodes, Successor, wait_for};
use crate::presence::Presence;
use crate::slots::ServiceView;
use alloc::format;
use alloc::string::String;
use swarm_model::{Node, RestorePhase, Service, VolumeRestore};
use swarm_state::State;

/// Why the tasks may not stop yet. If nothing serves the data, waiting would only make the outage longer.
pub fn obstacle_to_stop(state: &State, restore: &VolumeRestore, now_ms: u64) -> Option<String> {
    let users = state.restore_users(restore);
    let mut tasks = users.iter().flat_map(|user| state.tasks_of(&user.id));
    let is_served = tasks.any(|task| task.node == restore.node && task.wanted && task.is_running());
    if restore.phase != RestorePhase::Downloading || !is_served {
        return None;
    }
    let migrations = state.migrations_after(restore);
    let stopped = [users, migrations.repeated, migrations.dependents].concat();
    stopped.into_iter().find_map(|service| absent_caller(state, service, now_ms))
}

fn absent_caller(state: &State, service: &Service, now_ms: u64) -> Option<String> {
    let view = ServiceView::new(state, service, now_ms);
    let absent = AbsentNodes::of(&view);
    let blocked =
        state.tasks_of(&service.id).find_map(|task| absent.check_stop(task, Successor::None).err())?;
    Some(blocked.reason)
}

/// Why a service whose tasks run again is not back on every node.
pub(super) fn unaware_caller(state: &State, service: &Service, now_ms: u64) -> Option<Comeback> {
    let calls = |node: &&Node| {
        state.tasks_of(&service.id).any(|task| task.is_running() && state.may_call(&node.id, task))
    };
    let why = format!("that node cannot reach the new tasks of \"{}\"", service.spec.name);
    let presence = |node: &Node| Presence::of(state, node, now_ms);
    if let Some(node) = state.nodes().filter(|node| presence(node).awaits_daemon()).find(calls) {
        return Some(Comeback::Dependent(wait_for(&node.hostname, &why).reason));
    }
    let node = state.nodes().filter(|node| presence(node) == Presence::Unattended).find(calls)?;
    Some(Comeback::Failed(format!(
        "swarmd on {} is not running, and {why}; start swarmd there",
        node.hostname
    )))
}
