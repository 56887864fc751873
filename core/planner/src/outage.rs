//! Recognizes that many nodes have vanished at once. The leader's own network is then the likelier fault, and their tasks probably still
//! serve. Replacing them at once would put all of them on the few nodes that are left, or on the first one that returns.

use crate::presence::{HICCUP_MS, Presence};
use crate::slots::ServiceView;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use swarm_model::{Node, NodeState};

/// Nodes that are cut off together become Down within this many heartbeats of each other.
const HEARTBEATS_APART: u64 = 5;

/// The results by the second in which a node vanished, so that thousands of nodes share a few searches.
#[derive(Default)]
pub struct Outages(BTreeMap<u64, Option<u64>>);

impl Outages {
    /// How much longer the tasks of this Down node wait. `None` unless at least two, and at least half, of the nodes that suit the
    /// service have vanished together with it.
    pub fn left_ms(&mut self, view: &ServiceView<'_>, node: &Node) -> Option<u64> {
        let began_ms = node.last_absence.filter(|absence| absence.ended_ms.is_none())?.began_ms;
        *self.0.entry(began_ms / 1_000).or_insert_with(|| left_ms(view, began_ms))
    }
}

fn left_ms(view: &ServiceView<'_>, began_ms: u64) -> Option<u64> {
    let state = view.state;
    let apart_ms = HEARTBEATS_APART * state.cluster()?.settings.heartbeat_of_each_ms(state.nodes().count());
    let together_ms = began_ms.saturating_sub(apart_ms)..=began_ms.saturating_add(apart_ms);
    let has_failed_earlier =
        |node: &Node| node.status.state == NodeState::Down && node.status.since_ms < *together_ms.start();
    let nodes: Vec<&Node> = state
        .nodes()
        .filter(|node| node.engine.is_some() && view.suits(node) && !has_failed_earlier(node))
        .collect();
    let changes_ms: Vec<u64> =
        nodes.iter().filter_map(|node| last_change_ms(view, node, began_ms, &together_ms)).collect();
    let is_many = changes_ms.len() >= 2 && changes_ms.len() * 2 >= nodes.len();
    let left_ms = HICCUP_MS.saturating_sub(view.now_ms.abs_diff(*changes_ms.iter().max()?));
    (is_many && left_ms > 0).then_some(left_ms)
}

/// When the node vanished or returned. `None` if it has no part in the outage.
fn last_change_ms(
    view: &ServiceView<'_>,
    node: &Node,
    began_ms: u64,
    together_ms: &RangeInclusive<u64>,
) -> Option<u64> {
    let since_ms = node.status.since_ms;
    let absence = node.last_absence.filter(|absence| together_ms.contains(&absence.began_ms));
    match Presence::of(view.state, node, view.now_ms) {
        Presence::Lost if absence.is_some() => Some(since_ms),
        Presence::Silent if together_ms.contains(&since_ms) && has_live_manager(view, node) => Some(since_ms),
        _ => absence?.ended_ms.filter(|ended_ms| *ended_ms >= began_ms),
    }
}

/// Otherwise the node may only be looking for another manager.
fn has_live_manager(view: &ServiceView<'_>, node: &Node) -> bool {
    let manager = view.state.session(&node.id).and_then(|session| view.state.node(&session.manager));
    manager.is_some_and(|manager| manager.id == node.id || manager.status.state == NodeState::Ready)
}
