//! Decides which nodes become Unknown or Down, by how long they have had no session with any manager.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_model::{NodeId, NodeState};

/// Grace periods of a node without a session.
#[derive(Debug, Clone, Copy)]
pub struct GracePeriods {
    /// From Ready to Unknown.
    pub unknown: Duration,
    /// From Unknown to Down.
    pub down: Duration,
    /// Added for a node whose manager has lost its path to the leader. That manager ends its sessions only after a while.
    pub stranded: Duration,
    /// Is left of either period when others cannot reach an orphaned node. No manager has counted the heartbeats that it missed.
    pub orphaned: Duration,
}

impl GracePeriods {
    /// The periods under a leader that replaced another one `since_election` ago. During a slow election, nodes have tried all
    /// managers in turn, and may still be waiting for the lost leader to respond.
    pub fn after_election(self, since_election: Duration, election_delay: Duration) -> Self {
        let down = self.down + election_delay;
        if since_election < self.unknown + down { Self { down, ..self } } else { self }
    }
}

/// Nodes without a session, and since when this leader has known that. A new leader starts with an empty list, so
/// every node has its full grace period again.
#[derive(Debug, Default)]
pub struct Liveness {
    unserved: BTreeMap<NodeId, UnservedNode>,
}

#[derive(Debug)]
struct UnservedNode {
    /// The grace period begins again when this changes.
    recorded: StateSince,
    grace_began: Instant,
}

/// A node's state and when it began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateSince {
    pub state: NodeState,
    /// From the record. Tells two periods in the same state apart, however short the time between them.
    pub since_ms: u64,
}

/// Which nodes managers and other nodes are in contact with.
#[derive(Debug, Clone, Copy)]
pub struct Contacts<'a> {
    /// Nodes that have a session with any manager.
    pub served: &'a BTreeSet<NodeId>,
    /// Nodes that others cannot reach. Without a session they lose their grace period; with one, nothing changes.
    pub unreachable: &'a BTreeSet<NodeId>,
    /// Nodes that have their session with a manager that runs, but has no path to the leader.
    pub stranded: &'a BTreeSet<NodeId>,
    /// Nodes that had their session with a manager that no longer responds to the leader, such as that manager's own node.
    pub orphaned: &'a BTreeSet<NodeId>,
}

/// A node that has to change its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateChange {
    pub node: NodeId,
    pub state: NodeState,
}

impl Liveness {
    /// Returns the nodes whose state has to change.
    pub fn state_changes(
        &mut self,
        nodes: impl Iterator<Item = (NodeId, StateSince)>,
        Contacts { served, unreachable, stranded, orphaned }: Contacts<'_>,
        now: Instant,
        graces: GracePeriods,
    ) -> Vec<StateChange> {
        let mut unserved = BTreeMap::new();
        let mut changes = Vec::new();
        for (node, current) in nodes {
            if served.contains(&node) {
                continue;
            }
            let Some(next) = next_state(current.state) else { continue };
            let since = self.unserved_since(node, current, now);
            let grace = if next == NodeState::Down { graces.down } else { graces.unknown };
            let grace = if stranded.contains(&node) { grace + graces.stranded } else { grace };
            let shortened = if orphaned.contains(&node) { graces.orphaned } else { Duration::ZERO };
            let grace = if unreachable.contains(&node) { grace.min(shortened) } else { grace };
            if now.saturating_duration_since(since) >= grace {
                changes.push(StateChange { node, state: next });
            }
            unserved.insert(node, UnservedNode { recorded: current, grace_began: since });
        }
        self.unserved = unserved;
        changes
    }

    /// Since when the node has been without a session in its current state.
    fn unserved_since(&self, node: NodeId, current: StateSince, now: Instant) -> Instant {
        match self.unserved.get(&node) {
            Some(known) if known.recorded == current => known.grace_began,
            _ => now,
        }
    }
}

/// The next state of a node without a session. `None`: it keeps its state.
fn next_state(state: NodeState) -> Option<NodeState> {
    match state {
        NodeState::Ready => Some(NodeState::Unknown),
        NodeState::Unknown => Some(NodeState::Down),
        NodeState::Pending | NodeState::Down | NodeState::Disconnected => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: GracePeriods = GracePeriods {
        unknown: Duration::from_secs(4),
        down: Duration::from_secs(6),
        stranded: Duration::from_secs(9),
        orphaned: Duration::from_secs(3),
    };
    static NONE: BTreeSet<NodeId> = BTreeSet::new();
    const NOBODY: Contacts<'_> =
        Contacts { served: &NONE, unreachable: &NONE, stranded: &NONE, orphaned: &NONE };

    fn node(number: u8) -> NodeId {
        NodeId::from_random([number; 16])
    }

    #[test]
    fn stranded_node_gets_time_to_find_another_manager() {
        let start = Instant::now();
        let contacts = Contacts { stranded: &BTreeSet::from([node(1)]), ..NOBODY };
        let mut liveness = Liveness::default();
        let unknown_after = [0, 4, 12, 13].map(|seconds| {
            let nodes =
                [1, 2].map(|number| (node(number), StateSince { state: NodeState::Ready, since_ms: 0 }));
            liveness
                .state_changes(nodes.into_iter(), contacts, start + Duration::from_secs(seconds), GRACE)
                .len()
        });
        assert_eq!(unknown_after, [0, 1, 1, 2]);
    }

    #[test]
    fn unreachable_manager_keeps_the_time_for_its_missed_heartbeats() {
        let start = Instant::now();
        let first = BTreeSet::from([node(1)]);
        let contacts = Contacts { unreachable: &first, orphaned: &first, ..NOBODY };
        let mut liveness = Liveness::default();
        let changes = [0, 2, 3].map(|seconds| {
            let nodes = [(node(1), current(NodeState::Ready, 0))].into_iter();
            liveness.state_changes(nodes, contacts, start + Duration::from_secs(seconds), GRACE).len()
        });
        assert_eq!(changes, [0, 0, 1]);
    }

    #[test]
    fn slow_election_lengthens_only_the_first_grace_period() {
        let seconds = Duration::from_secs;
        let down = |since, delay| GRACE.after_election(seconds(since), seconds(delay)).down;
        assert_eq!([down(0, 15), down(24, 15), down(25, 15), down(0, 0)], [21, 21, 6, 6].map(seconds));
    }

    #[test]
    fn node_without_a_session_becomes_unknown_and_then_down() {
        let mut liveness = Liveness::default();
        let start = Instant::now();
        let mut changes = |state, seconds| {
            let now = start + Duration::from_secs(seconds);
            liveness.state_changes([(node(1), current(state, 1))].into_iter(), NOBODY, now, GRACE)
        };
        assert_eq!(changes(NodeState::Ready, 0), []);
        assert_eq!(changes(NodeState::Ready, 3), []);
        assert_eq!(changes(NodeState::Ready, 4), [StateChange { node: node(1), state: NodeState::Unknown }]);
        assert_eq!(changes(NodeState::Unknown, 5), []);
        assert_eq!(changes(NodeState::Unknown, 10), []);
        assert_eq!(changes(NodeState::Unknown, 11), [StateChange { node: node(1), state: NodeState::Down }]);
        assert_eq!(changes(NodeState::Down, 100), []);
    }

    fn current(state: NodeState, since_ms: u64) -> StateSince {
        StateSince { state, since_ms }
    }

    /// Regression: a node that came back and was lost again at once became Down without a grace period.
    #[test]
    fn node_that_came_back_briefly_has_a_full_grace_period() {
        let mut liveness = Liveness::default();
        let start = Instant::now();
        let mut changes = |since_ms, seconds| {
            let now = start + Duration::from_secs(seconds);
            let unknown = current(NodeState::Unknown, since_ms);
            liveness.state_changes([(node(1), unknown)].into_iter(), NOBODY, now, GRACE).len()
        };
        assert_eq!([changes(1, 0), changes(1, 6)], [0, 1]);
        assert_eq!([changes(2, 7), changes(2, 12), changes(2, 13)], [0, 0, 1]);
    }

    #[test]
    fn a_session_with_any_manager_restarts_the_grace_period() {
        let (mut liveness, start) = (Liveness::default(), Instant::now());
        let (nobody, someone) = (BTreeSet::new(), BTreeSet::from([node(1)]));
        let mut changes = |served: &BTreeSet<NodeId>, seconds| {
            let now = start + Duration::from_secs(seconds);
            liveness.state_changes(
                [(node(1), current(NodeState::Ready, 1))].into_iter(),
                Contacts { served, ..NOBODY },
                now,
                GRACE,
            )
        };
        assert_eq!(changes(&nobody, 0), []);
        assert_eq!(changes(&someone, 3), []);
        assert_eq!(changes(&nobody, 5), []);
        assert_eq!(changes(&nobody, 8), []);
        assert_eq!(changes(&nobody, 9).len(), 1);
    }

    /// I14, I15: reports of other nodes never outweigh a session.
    #[test]
    fn unreachable_node_loses_its_grace_only_without_a_session() {
        let (mut liveness, now, nobody) = (Liveness::default(), Instant::now(), BTreeSet::new());
        let first = BTreeSet::from([node(1)]);
        let mut changes = |state, served| {
            let nodes = [(node(1), current(state, 1)), (node(2), current(state, 1))].into_iter();
            liveness.state_changes(nodes, Contacts { served, unreachable: &first, ..NOBODY }, now, GRACE)
        };
        assert_eq!(changes(NodeState::Ready, &first), []);
        let change_to = |state| [StateChange { node: node(1), state }];
        assert_eq!(changes(NodeState::Ready, &nobody), change_to(NodeState::Unknown));
        assert_eq!(changes(NodeState::Unknown, &nobody), change_to(NodeState::Down));
        assert_eq!(changes(NodeState::Down, &nobody), []);
        assert_eq!(changes(NodeState::Disconnected, &nobody), []);
    }

    #[test]
    fn pending_and_disconnected_nodes_keep_their_state() {
        let mut liveness = Liveness::default();
        let start = Instant::now();
        let nodes =
            [(node(1), current(NodeState::Pending, 1)), (node(2), current(NodeState::Disconnected, 1))];
        for seconds in 0..20 {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(liveness.state_changes(nodes.into_iter(), NOBODY, now, GRACE), []);
        }
    }
}
