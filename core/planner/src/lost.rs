//! Determines which nodes are lost: they cannot start a container, stop one, or report on one.
//!
//! The tasks of a lost node are replaced if another node can run them. Otherwise they stay, because their containers may still run, or may
//! have done their work.

use swarm_model::{Node, NodeState, Task};
use swarm_state::State;

/// How long tasks stay on a Down node whose daemon has announced a restart, or has crashed on a live host.
pub const ANNOUNCED_STOP_MS: u64 = 2 * 60_000;

/// True if the node is down, or has no engine. A daemon that is restarting gets some time first.
pub fn is_node_lost(node: &Node, now_ms: u64) -> bool {
    let is_back_soon = awaited_until(node).is_some_and(|until| now_ms < until);
    node.engine.is_none() || (node.status.state == NodeState::Down && !is_back_soon)
}

/// True if the node keeps its tasks although its daemon is away.
pub fn is_in_grace(node: &Node, now_ms: u64) -> bool {
    is_daemon_away(node) && !is_node_lost(node, now_ms)
}

/// True if the daemon has stopped or crashed, and neither its host nor its engine is known to have failed. A manager is still
/// Ready for a moment after it has announced its stop.
pub fn is_daemon_away(node: &Node) -> bool {
    node.announced_stop
        && has_running_engine(node)
        && matches!(node.status.state, NodeState::Ready | NodeState::Unknown | NodeState::Down)
}

/// Without one, a grace has no containers to preserve.
pub fn has_running_engine(node: &Node) -> bool {
    node.engine.as_ref().is_some_and(|engine| !engine.is_away)
}

/// True if the task's node is lost, or has been removed.
pub fn is_task_lost(state: &State, task: &Task, now_ms: u64) -> bool {
    state.node(&task.node).is_none_or(|node| is_node_lost(node, now_ms))
}

/// When the wait for a restarting daemon ends. `None` if the node is not restarting.
pub fn awaited_until(node: &Node) -> Option<u64> {
    let is_restarting = is_daemon_away(node) && node.status.state == NodeState::Down;
    is_restarting.then(|| node.status.since_ms.saturating_add(ANNOUNCED_STOP_MS))
}
