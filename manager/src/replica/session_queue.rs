//! Queues the changes that one session has not sent yet, up to a limit.

use swarm_model::{Assignment, Change, Revision};

/// Maximum number of changes that are kept for a session that does not read them. With one more, the session starts
/// again with a complete assignment. Its size depends on what is assigned to the node, not on how far the session fell behind.
pub const MAX_CHANGES: usize = 4096;

#[derive(Debug)]
pub struct Queue {
    /// The revision that the node has after everything sent so far.
    sent: Revision,
    changes: Vec<Change>,
    has_overflowed: bool,
}

/// The next thing to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    Nothing,
    Incremental(Box<Assignment>),
    /// Too many changes were missed. Send a complete assignment and continue with [`Queue::starting_at`].
    StartOver,
}

impl Queue {
    /// For a session that was just sent a complete assignment of this revision.
    pub fn starting_at(revision: Revision) -> Self {
        Self { sent: revision, changes: Vec::new(), has_overflowed: false }
    }

    /// Adds the changes of the entry at `index` for this node. Entries must come in order. An entry that the node already has is ignored.
    pub fn push(&mut self, index: Revision, changes: Vec<Change>) {
        if self.has_overflowed || changes.is_empty() || index <= self.sent {
            return;
        }
        // Each of these has all routes and keys, and replaces the one before.
        let is_edge = |change: &Change| matches!(change, Change::Edge(_));
        if changes.iter().any(is_edge) {
            self.changes.retain(|change| !is_edge(change));
        }
        if self.changes.len() + changes.len() > MAX_CHANGES {
            self.overflow();
            return;
        }
        self.changes.extend(changes);
    }

    /// Drops all changes. The session needs a complete assignment.
    pub fn overflow(&mut self) {
        self.has_overflowed = true;
        self.changes = Vec::new();
    }

    /// The revision that the node has after everything sent so far.
    pub fn sent(&self) -> Revision {
        self.sent
    }

    /// The revision that the node must acknowledge to show that it has all its changes up to `revision`. A node learns only of
    /// revisions that change something for it. So if nothing waits to be sent, the last revision sent is enough.
    pub fn revision_covering(&self, revision: Revision) -> Revision {
        let is_all_sent = !self.has_overflowed && self.changes.is_empty();
        if is_all_sent { revision.min(self.sent) } else { revision }
    }

    /// Returns all waiting changes as one message, which leads to the state's current revision.
    /// `even_if_empty`: the node must learn the revision although no change waits here.
    pub fn take(&mut self, revision: Revision, even_if_empty: bool) -> Next {
        if self.has_overflowed {
            return Next::StartOver;
        }
        let changes = std::mem::take(&mut self.changes);
        let must_send_revision = even_if_empty && revision > self.sent;
        if changes.is_empty() && !must_send_revision {
            return Next::Nothing;
        }
        let applies_to = std::mem::replace(&mut self.sent, revision);
        Next::Incremental(Box::new(Assignment::Incremental { applies_to, results_in: revision, changes }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use swarm_model::{NodeAssignment, NodeId};

    fn drop_peer(number: u8) -> Change {
        Change::DropPeer(NodeId::from_random([number; 16]))
    }

    proptest! {
        /// At any pace of reader and writer, each message continues the one before and no change is
        /// missing.
        #[test]
        fn messages_chain_without_gaps(
            steps in proptest::collection::vec((0u8..4, any::<bool>(), any::<bool>()), 1..200)
        ) {
            let mut queue = Queue::starting_at(10);
            let mut held = NodeAssignment { revision: 10, ..NodeAssignment::default() };
            let (mut index, mut pushed, mut taken) = (10, 0, 0);
            for (count, read, even_if_empty) in steps {
                index += 1;
                queue.push(index, (0..count).map(drop_peer).collect());
                pushed += usize::from(count);
                if read && let Next::Incremental(message) = queue.take(index, even_if_empty) {
                    if let Assignment::Incremental { changes, .. } = &*message {
                        taken += changes.len();
                    }
                    prop_assert!(held.apply(*message).is_ok());
                    prop_assert_eq!(taken, pushed);
                }
            }
        }
    }

    #[test]
    fn slow_reader_starts_again_and_its_queue_is_freed() {
        let mut queue = Queue::starting_at(1);
        for index in 2..(MAX_CHANGES as u64 + 100) {
            queue.push(index, vec![drop_peer(1)]);
        }
        assert_eq!(queue.take(0, false), Next::StartOver);
        assert!(queue.changes.capacity() == 0);
    }

    #[test]
    fn only_the_last_edge_assignment_is_kept() {
        let mut queue = Queue::starting_at(1);
        queue.push(2, vec![Change::Edge(None), drop_peer(1)]);
        queue.push(3, vec![Change::Edge(None)]);
        assert_eq!(queue.changes, [drop_peer(1), Change::Edge(None)]);
    }

    #[test]
    fn node_need_not_acknowledge_revisions_that_it_never_gets() {
        let mut queue = Queue::starting_at(10);
        assert_eq!(queue.revision_covering(20), 10);
        queue.push(15, vec![drop_peer(1)]);
        assert_eq!(queue.revision_covering(20), 20, "the change is still queued");
        queue.take(25, false);
        assert_eq!((queue.revision_covering(20), queue.revision_covering(30)), (20, 25));
    }

    #[test]
    fn changes_before_the_sent_revision_are_ignored() {
        let mut queue = Queue::starting_at(90_000);
        queue.push(89_999, vec![drop_peer(1)]);
        assert_eq!(queue.take(0, false), Next::Nothing);
    }

    #[test]
    fn outdated_node_learns_the_revision_without_changes() {
        let mut queue = Queue::starting_at(1);
        assert_eq!(queue.take(9_000, false), Next::Nothing);
        let empty = Assignment::Incremental { applies_to: 1, results_in: 9_000, changes: Vec::new() };
        assert_eq!(queue.take(9_000, true), Next::Incremental(Box::new(empty)));
        assert_eq!(queue.take(9_000, true), Next::Nothing);
    }
}
