//! Decides when this node sends a full-sized hello, and to which node.
//!
//! Such a hello is expensive, so a node sends one at a time. All nodes do so at the same moment of their clocks, each to the
//! node that is at the same offset from it in ID order. So each node sends one and receives one in every
//! round, and the fault of a host shows in the next round, in either direction. The offset changes with each
//! round, until every node has tested the path to every other. If clocks differ, a node may receive two hellos in one round
//! and none in another.

/// The bytes of full-sized hellos that this node sends in a second, on average.
const BYTES_PER_S: u64 = 172;
/// After many large hellos at once, a node waits for at most this many rounds. So the tests never stop for
/// long.
const MAX_SKIPPED_ROUNDS: u64 = 3;
/// A hello may be sent this much too early, because rounds do not begin to the millisecond.
const TOLERANCE_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Rounds {
    /// The Unix time at which the clock of [`super::DataPath`] was 0.
    epoch_ms: u64,
    /// How long a round takes.
    period_ms: u64,
    /// The time at which the large hellos sent so far fit into the budget of [`BYTES_PER_S`].
    allowed_ms: u64,
    /// When this node takes part in a round again.
    pub due_ms: u64,
}

impl Rounds {
    pub fn new() -> Self {
        Self { epoch_ms: 0, period_ms: pause(1_500), allowed_ms: 0, due_ms: 0 }
    }

    /// `unix_ms`: the current Unix time. `bytes`: the size of the largest hello between the nodes.
    pub fn follow(&mut self, now: u64, unix_ms: u64, bytes: u64) {
        let period_ms = pause(bytes).max(1);
        let has_new_schedule = self.epoch_ms == 0 || period_ms != self.period_ms;
        self.epoch_ms = unix_ms.saturating_sub(now);
        self.period_ms = period_ms;
        if has_new_schedule {
            self.choose_next(now);
        }
    }

    /// Chooses the next round in which this node takes part. Call it when it takes part in one.
    pub fn choose_next(&mut self, now: u64) {
        let earliest = self.allowed_ms.saturating_sub(TOLERANCE_MS).max(now);
        let next = self.number(earliest) + 1;
        self.due_ms = (next * self.period_ms).saturating_sub(self.epoch_ms);
    }

    /// Counts a large hello, also one outside the rounds.
    pub fn record_sent(&mut self, now: u64, bytes: u64) {
        let latest = now + MAX_SKIPPED_ROUNDS * self.period_ms;
        self.allowed_ms = (self.allowed_ms.max(now) + pause(bytes)).min(latest);
    }

    /// Which of `count` other nodes this one tests in the current round. They are sorted by ID, and `before` of them have a
    /// lower id than this node.
    pub fn partner(&self, now: u64, before: usize, count: usize) -> usize {
        let offset = self.number(now) % (count as u64).max(1);
        (before + offset as usize) % count.max(1)
    }

    fn number(&self, now: u64) -> u64 {
        (self.epoch_ms + now) / self.period_ms
    }
}

/// The pause that [`BYTES_PER_S`] demands after this many bytes.
fn pause(bytes: u64) -> u64 {
    bytes * 1000 / BYTES_PER_S
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;

    /// The partner of each of `nodes` nodes in the round at this time.
    fn partners(now: u64, nodes: usize) -> alloc::vec::Vec<usize> {
        let rounds = Rounds::new();
        let partner = |own: usize| {
            let other = rounds.partner(now, own, nodes - 1);
            if other >= own { other + 1 } else { other }
        };
        (0..nodes).map(partner).collect()
    }

    #[test]
    fn every_node_is_tested_in_each_round_and_every_pair_after_all_rounds() {
        for nodes in 2..20 {
            let mut pairs = BTreeSet::new();
            for round in 0..nodes as u64 - 1 {
                let partners = partners(round * Rounds::new().period_ms, nodes);
                assert_eq!(partners.iter().collect::<BTreeSet<_>>().len(), nodes, "{partners:?}");
                pairs.extend(partners.into_iter().enumerate());
            }
            assert_eq!(pairs.len(), nodes * (nodes - 1));
            assert!(pairs.iter().all(|(own, other)| own != other));
        }
    }

    #[test]
    fn rounds_begin_at_the_same_time_on_all_nodes() {
        let due = |begun_ms: u64| {
            let mut rounds = Rounds::new();
            rounds.follow(5_000, begun_ms + 5_000, 1_500);
            begun_ms + rounds.due_ms
        };
        let (one, two) = (due(1_000_000_000), due(1_000_000_700));
        assert_eq!(one, two);
        assert_eq!(one % pause(1_500), 0);
    }

    #[test]
    fn node_leaves_out_rounds_after_many_large_hellos() {
        let mut rounds = Rounds::new();
        let mut pause_after = |hellos: u64| {
            let now = rounds.due_ms;
            rounds.choose_next(now);
            (0..hellos).for_each(|_| rounds.record_sent(now, 1_500));
            (rounds.due_ms - now) / rounds.period_ms
        };
        assert_eq!([1, 1, 2, 1, 9, 1, 1].map(&mut pause_after), [1, 1, 1, 1, 1, 2, 1]);
    }
}
