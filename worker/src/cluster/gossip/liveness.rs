//! Keeps what gossip knows about other nodes. DNS and published ports use this as a hint.

use super::contacts::Contacts;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_gossip::{Dropped, Verdict};
use swarm_model::{Avoidance, AvoidedNodes, NodeId};
use tokio::sync::watch;

/// The state of one node, as gossip knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeLiveness {
    pub verdict: Verdict,
    /// How long the last answer to a probe took; `None`: the node was not probed yet, or does not answer.
    pub round_trip: Option<Duration>,
}

#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// The nodes of which gossip has heard, and how long their last answer took.
    round_trips: Mutex<BTreeMap<NodeId, Option<Duration>>>,
    /// The nodes that are suspect or down.
    doubted: Mutex<BTreeMap<NodeId, Verdict>>,
    /// The nodes that did not answer a probe of this host. They are reported to its manager.
    unanswered: watch::Sender<BTreeSet<NodeId>>,
    dropped: Mutex<BTreeMap<Dropped, u64>>,
    /// What checks other than gossip have found. Each reason has one writer.
    found: Mutex<BTreeMap<Avoidance, BTreeSet<NodeId>>>,
    /// Notifies when a node is added to `doubted` or `found`, or removed.
    doubts: watch::Sender<()>,
    pub(crate) contacts: Contacts,
}

impl Liveness {
    pub(super) fn set(&self, node: NodeId, verdict: Verdict) {
        let before = match verdict {
            Verdict::Alive => {
                self.unanswered.send_if_modified(|nodes| nodes.remove(&node));
                self.doubted.lock().remove(&node)
            }
            Verdict::Suspect | Verdict::Down => self.doubted.lock().insert(node, verdict),
        };
        let (was_doubted, is_doubted) = (before.is_some(), verdict != Verdict::Alive);
        if was_doubted != is_doubted {
            self.doubts.send_replace(());
        }
    }

    pub(super) fn set_heard(&self, node: NodeId) {
        self.round_trips.lock().entry(node).or_default();
    }

    pub(super) fn set_round_trip(&self, node: NodeId, after: Duration) {
        self.round_trips.lock().insert(node, Some(after));
    }

    /// The state of every node of which gossip has heard. Nothing is known about other nodes: they may be alive or not.
    pub(crate) fn node_liveness(&self) -> BTreeMap<NodeId, NodeLiveness> {
        let doubted = self.doubted();
        let alive = |(node, round_trip): (&NodeId, &Option<Duration>)| {
            (*node, NodeLiveness { verdict: Verdict::Alive, round_trip: *round_trip })
        };
        let mut node_liveness: BTreeMap<_, _> = self.round_trips.lock().iter().map(alive).collect();
        for (node, verdict) in doubted {
            let last_round_trip = node_liveness.get(&node).and_then(|known| known.round_trip);
            let round_trip = if verdict == Verdict::Down { None } else { last_round_trip };
            node_liveness.insert(node, NodeLiveness { verdict, round_trip });
        }
        node_liveness
    }

    pub(super) fn set_unanswered(&self, node: NodeId) {
        self.unanswered.send_if_modified(|nodes| nodes.insert(node));
    }

    /// Forgets nodes that are no longer members.
    pub(super) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        self.doubted.lock().retain(|node, _| is_member(node));
        self.round_trips.lock().retain(|node, _| is_member(node));
        self.contacts.retain(&is_member);
        self.unanswered.send_if_modified(|nodes| {
            let before = nodes.len();
            nodes.retain(&is_member);
            nodes.len() != before
        });
    }

    pub(super) fn count_dropped(&self, why: Dropped) {
        *self.dropped.lock().entry(why).or_default() += 1;
    }

    pub(crate) fn watch_unanswered(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.unanswered.subscribe()
    }

    /// Notifies when the doubted or the avoided nodes change.
    pub(crate) fn watch_doubts(&self) -> watch::Receiver<()> {
        self.doubts.subscribe()
    }

    pub(crate) fn is_doubted(&self, node: &NodeId) -> bool {
        self.doubted.lock().contains_key(node)
    }

    pub(crate) fn is_down(&self, node: &NodeId) -> bool {
        self.doubted.lock().get(node) == Some(&Verdict::Down)
    }

    pub(crate) fn doubted(&self) -> BTreeMap<NodeId, Verdict> {
        self.doubted.lock().clone()
    }

    /// Replaces the nodes that a check has found this reason for.
    pub(crate) fn set_avoided(&self, reason: Avoidance, nodes: &BTreeSet<NodeId>) {
        let before = self.found.lock().insert(reason, nodes.clone());
        if before.unwrap_or_default() != *nodes {
            self.doubts.send_replace(());
        }
    }

    pub(crate) fn avoided_for(&self, reason: Avoidance) -> BTreeSet<NodeId> {
        self.found.lock().get(&reason).cloned().unwrap_or_default()
    }

    /// The input for every choice of targets.
    pub(crate) fn avoided(&self) -> AvoidedNodes {
        let mut avoided: AvoidedNodes =
            self.doubted.lock().keys().map(|node| (*node, [Avoidance::Doubted].into())).collect();
        for (reason, nodes) in self.found.lock().iter() {
            for node in nodes {
                avoided.entry(*node).or_default().insert(*reason);
            }
        }
        avoided
    }

    /// The number of frames that were rejected, for any of the reasons in [`Dropped`].
    pub(crate) fn frames_dropped(&self) -> u64 {
        self.dropped.lock().values().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_node_is_missing_and_dead_node_has_no_round_trip() {
        let (liveness, ms) = (Liveness::default(), Duration::from_millis);
        let node = |number| NodeId::from_random([number; 16]);
        (1..=3).for_each(|number| liveness.set_heard(node(number)));
        liveness.set_round_trip(node(1), ms(3));
        liveness.set_round_trip(node(2), ms(2));
        liveness.set(node(1), Verdict::Suspect);
        liveness.set(node(2), Verdict::Down);
        liveness.set(node(4), Verdict::Down);
        let expected = |verdict, round_trip| Some(NodeLiveness { verdict, round_trip });
        let found = liveness.node_liveness();
        assert_eq!(found.get(&node(1)).copied(), expected(Verdict::Suspect, Some(ms(3))));
        assert_eq!(found.get(&node(2)).copied(), expected(Verdict::Down, None));
        assert_eq!(found.get(&node(3)).copied(), expected(Verdict::Alive, None));
        assert_eq!(found.get(&node(4)).copied(), expected(Verdict::Down, None));
        assert_eq!(found.get(&node(5)), None);
        liveness.retain(|member| *member == node(3));
        assert_eq!(liveness.node_liveness().len(), 1);
    }
}
