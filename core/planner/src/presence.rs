//! Derives from a node's record and the time whether the node is there, and what follows for its tasks. `docs/development/planner.md`
//! has the same table.

use swarm_model::{CRASH_GRACE_LEVEL, Node, NodeState, Task};
use swarm_state::State;

/// How long tasks stay on a Down node whose daemon has announced a restart, or has crashed on a live host.
pub const GRACE_MS: u64 = 2 * 60_000;
/// A node that loses its session again within this time has not recovered.
pub const RECOVERY_MS: u64 = 10_000;
/// How long a lost node is awaited if giving up on it has a price: a hook's result, a rollout, or the load on the other nodes.
pub const HICCUP_MS: u64 = 30_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// The daemon has a session, and the engine responds.
    Present,
    /// The engine has stopped responding, and may be restarting.
    EngineAway,
    /// The session has just ended, and no probe has reached the host yet.
    Silent,
    /// The daemon has announced its stop, or has crashed on a live host. The node is not Down yet.
    Restarting,
    /// The same, for the first two minutes in which the node is Down.
    InGrace,
    /// The same after the grace, for as long as the host responds.
    Unattended,
    /// The host is silent, has no engine, or is no member.
    Lost,
}

impl Presence {
    pub fn of(state: &State, node: &Node, now_ms: u64) -> Self {
        let lacks_daemon = node.announced_stop && has_running_engine(node);
        match node.status.state {
            _ if node.engine.is_none() => Self::Lost,
            NodeState::Ready | NodeState::Unknown if lacks_daemon => Self::Restarting,
            NodeState::Ready if has_running_engine(node) => Self::Present,
            NodeState::Unknown if !node.announced_stop => Self::Silent,
            NodeState::Ready | NodeState::Unknown => Self::EngineAway,
            NodeState::Down if lacks_daemon && now_ms < grace_end_ms(node) => Self::InGrace,
            NodeState::Down if lacks_daemon && is_probed(state, node) => Self::Unattended,
            NodeState::Down | NodeState::Pending | NodeState::Disconnected => Self::Lost,
        }
    }

    pub fn of_task(state: &State, task: &Task, now_ms: u64) -> Self {
        state.node(&task.node).map_or(Self::Lost, |node| Self::of(state, node, now_ms))
    }

    /// For the questions that the end of a grace does not change.
    pub fn recorded(state: &State, node: &Node) -> Self {
        Self::of(state, node, u64::MAX)
    }

    pub fn is_present(self) -> bool {
        self == Self::Present
    }

    /// True if the node's tasks do not count as running, and get replacements.
    pub fn is_lost(self) -> bool {
        matches!(self, Self::Unattended | Self::Lost)
    }

    /// True if the host is alive without its daemon.
    pub fn lacks_daemon(self) -> bool {
        matches!(self, Self::Restarting | Self::InGrace | Self::Unattended)
    }

    /// True if the node keeps its tasks, but can start or stop none before its daemon returns.
    pub fn awaits_daemon(self) -> bool {
        matches!(self, Self::Restarting | Self::InGrace)
    }

    /// True if the node's containers may run, and know only the tasks that they knew before.
    pub fn is_closed_off(self) -> bool {
        self == Self::Silent || self.lacks_daemon()
    }

    /// True if a report on a task may arrive within seconds.
    pub fn may_report(self) -> bool {
        matches!(self, Self::Present | Self::Silent | Self::Restarting)
    }
}

pub fn is_task_lost(state: &State, task: &Task, now_ms: u64) -> bool {
    Presence::of_task(state, task, now_ms).is_lost()
}

/// True if the task has not ended, and its node cannot say what has become of it.
pub fn is_status_stale(state: &State, task: &Task, now_ms: u64) -> bool {
    !task.status.state.is_final() && is_task_lost(state, task, now_ms)
}

/// Only for a node that is Down.
pub fn grace_end_ms(node: &Node) -> u64 {
    node.status.since_ms.saturating_add(GRACE_MS)
}

pub fn has_running_engine(node: &Node) -> bool {
    node.engine.as_ref().is_some_and(|engine| !engine.is_away)
}

/// True if the managers probe the node's host. Nothing else tells a host that has failed from one that lacks its daemon.
pub fn is_probed(state: &State, node: &Node) -> bool {
    state.feature_level() >= CRASH_GRACE_LEVEL
        && node.engine.is_some()
        && node.status.state != NodeState::Disconnected
        && state.session(&node.id).is_some()
}
