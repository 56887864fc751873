//! Finds the absent nodes that still send connections to a task, because they have not learned that it stops.

use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::presence::{Presence, is_task_lost};
use crate::slots::running;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use swarm_model::{CRASH_GRACE_LEVEL, NetworkId, Node, NodeState, Task, TaskId};
use swarm_state::State;

/// For each network, the absent node that left last. It knows every task that the others know.
pub struct Callers<'a>(BTreeMap<NetworkId, &'a Node>);

impl<'a> Callers<'a> {
    pub fn find(
        state: &'a State,
        tasks: impl Iterator<Item = &'a Task>,
        is_absent: impl Fn(&Node) -> bool,
    ) -> Self {
        let networks: BTreeSet<_> = tasks.flat_map(|task| state.attached_networks(task)).collect();
        let absent = |network| state.callers_on(&network).into_iter().filter(|node| is_absent(node));
        let last = |network| absent(network).max_by_key(|node| informed_until(node));
        Self(networks.into_iter().filter_map(|network| Some((network, last(network)?))).collect())
    }

    pub fn of(&self, state: &State, task: &Task) -> Option<&'a Node> {
        let mut nodes = state.attached_networks(task).filter_map(|network| self.0.get(&network).copied());
        nodes.find(|node| task.created_ms <= informed_until(node))
    }
}

/// True if a node that is expected back still sends connections to one of these stopping tasks.
pub fn has_absent_caller(state: &State, tasks: &[TaskId], now_ms: u64) -> bool {
    let mut tasks = tasks.iter().filter_map(|id| state.task(id));
    let callers =
        Callers::find(state, tasks.clone(), |node| Presence::of(state, node, now_ms).awaits_daemon());
    tasks.any(|task| callers.of(state, task).is_some())
}

/// Those of these stopping tasks whose hand-over has to pause, each with a node that went away before it learned of the stop. A service's
/// last task and one with a volume are not among them: nothing serves in their place until they have exited.
pub fn paused_hand_overs<'a>(state: &'a State, tasks: &[TaskId], now_ms: u64) -> BTreeMap<TaskId, &'a Node> {
    let runs = |task: &Task| task.is_running() && !is_task_lost(state, task, now_ms);
    let can_pause = |task: &&Task| runs(task) && task.volumes.is_empty() && awaits_leader(state, task);
    let tasks = tasks.iter().filter_map(|id| state.task(id)).filter(can_pause);
    let callers = Callers::find(state, tasks.clone(), |node| is_awaited(state, node, now_ms));
    let called = tasks.filter_map(|task| Some((task, callers.of(state, task)?)));
    let mut services: BTreeSet<_> = called.clone().map(|(task, _)| task.service).collect();
    services.retain(|id| state.service(id).is_some_and(|service| running(state, service).any(runs)));
    called.filter(|(task, _)| services.contains(&task.service)).map(|(task, node)| (task.id, node)).collect()
}

/// An older node ends a hand-over by itself, and so does every node under older managers.
fn awaits_leader(state: &State, task: &Task) -> bool {
    let level = |node: &Node| node.features.min(state.feature_level());
    task.hands_over && state.node(&task.node).is_some_and(|node| level(node) >= CRASH_GRACE_LEVEL)
}

fn informed_until(node: &Node) -> u64 {
    if node.status.state == NodeState::Ready { u64::MAX } else { node.status.since_ms }
}

/// With a drain, the operator says that the cluster may continue without the node.
pub fn is_awaited(state: &State, node: &Node, now_ms: u64) -> bool {
    let presence = Presence::of(state, node, now_ms);
    presence.is_closed_off() && !(presence.is_lost() && node.is_drained())
}

/// A drain is suggested only once the node's replicas have left. It would stop those that cannot, such as a database.
pub fn wait_for_caller(state: &State, node: &Node) -> Blocked {
    let is_unique = |task: &Task| task.slot_id().node().is_none() || !task.volumes.is_empty();
    let has_replicas = state.tasks_on(&node.id).any(|task| task.is_live() && is_unique(task));
    let alternative = if has_replicas { "" } else { ", or drain the node to continue without it" };
    let reason = format!(
        "waiting for swarmd on {} to return: that node may still send connections to the previous task; start swarmd{alternative}",
        node.hostname
    );
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}
