//! Recognizes that many nodes have vanished at once. The leader's own network is then the likelier fault, and their tasks probably still
//! serve. Replacing them at once would put all of them on the few nodes that are left, or on the first one that returns.

use crate::presence::Presence;
use crate::slots::ServiceView;
use alloc::vec::Vec;
use swarm_model::{Node, NodeState};

/// Their tasks wait for this long after one of the nodes has vanished or returned.
const PATIENCE_MS: u64 = 30_000;
/// Nodes that are cut off together become Down within this many heartbeats of each other.
const HEARTBEATS_APART: u64 = 5;

#[derive(Debug, Clone, Copy)]
pub struct Outage {
    /// A node that was Down before this time has failed by itself.
    began_ms: u64,
    left_ms: u64,
}

impl Outage {
    /// `Some` while at least two, and at least half, of the nodes that suit the service are in one.
    pub fn of(view: &ServiceView<'_>) -> Option<Self> {
        let state = view.state;
        let mut nodes: Vec<&Node> =
            state.nodes().filter(|node| node.engine.is_some() && view.suits(node)).collect();
        let has_vanished = |node: &Node| Presence::of(state, node, view.now_ms) == Presence::Lost;
        let latest_ms =
            nodes.iter().filter(|node| has_vanished(node)).map(|node| node.status.since_ms).max()?;
        let heartbeat_ms = state.cluster()?.settings.heartbeat_of_each_ms(state.nodes().count());
        let began_ms = latest_ms.saturating_sub(HEARTBEATS_APART * heartbeat_ms);
        nodes.retain(|node| !has_vanished(node) || node.status.since_ms >= began_ms);
        let has_returned = |node: &Node| {
            node.status.state == NodeState::Ready
                && node.last_down_ms >= began_ms
                && node.status.since_ms >= latest_ms
        };
        let affected =
            nodes.iter().filter(|node| has_vanished(node) || has_returned(node) || is_vanishing(view, node));
        let changes_ms: Vec<u64> = affected.map(|node| node.status.since_ms).collect();
        let is_many = changes_ms.len() >= 2 && changes_ms.len() * 2 >= nodes.len();
        let left_ms = PATIENCE_MS.saturating_sub(view.now_ms.abs_diff(*changes_ms.iter().max()?));
        (is_many && left_ms > 0).then_some(Self { began_ms, left_ms })
    }

    /// How much longer the tasks of this Down node wait.
    pub fn left_ms(self, node: &Node) -> Option<u64> {
        (node.status.since_ms >= self.began_ms).then_some(self.left_ms)
    }
}

/// A node that is only looking for a successor of its manager does not count.
fn is_vanishing(view: &ServiceView<'_>, node: &Node) -> bool {
    let state = view.state;
    let manager = state.session(&node.id).and_then(|session| state.node(&session.manager));
    Presence::of(state, node, view.now_ms) == Presence::Silent
        && manager.is_some_and(|manager| manager.id == node.id || manager.status.state == NodeState::Ready)
}
