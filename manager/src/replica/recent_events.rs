//! Keeps the latest events with their revisions.

use std::collections::VecDeque;
use swarm_model::Revision;

/// Maximum number of events that are kept. The limit is high, because thousands of nodes may join within moments.
const MAX_EVENTS: usize = 16_384;

#[derive(Debug)]
pub struct RecentEvents<T> {
    /// Every event after this revision is in the list.
    complete_after: Revision,
    events: VecDeque<(Revision, T)>,
}

impl<T> Default for RecentEvents<T> {
    fn default() -> Self {
        Self::starting_at(0)
    }
}

impl<T> RecentEvents<T> {
    /// For a state of this revision.
    pub fn starting_at(revision: Revision) -> Self {
        Self { complete_after: revision, events: VecDeque::new() }
    }

    pub fn push(&mut self, index: Revision, event: T) {
        if self.events.len() >= MAX_EVENTS
            && let Some((dropped, _)) = self.events.pop_front()
        {
            self.complete_after = dropped;
        }
        self.events.push_back((index, event));
    }

    /// Whether later events fill half of the buffer. The events after this revision will then soon be dropped,
    /// and a node at this revision would need a complete assignment if it lost its session.
    pub fn forgets_soon(&self, revision: Revision) -> bool {
        let Some(position) = self.events.len().checked_sub(MAX_EVENTS / 2) else { return false };
        self.events.get(position).is_some_and(|(index, _)| *index > revision)
    }

    /// The events after this revision. `None` if some of them are no longer known.
    pub fn after(&self, revision: Revision) -> Option<impl Iterator<Item = &T>> {
        if revision < self.complete_after {
            return None;
        }
        let first = self.events.partition_point(|(index, _)| *index <= revision);
        Some(self.events.range(first..).map(|(_, event)| event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(recent: &RecentEvents<u64>, revision: Revision) -> Option<Vec<u64>> {
        Some(recent.after(revision)?.copied().collect())
    }

    #[test]
    fn events_after_a_revision_are_complete_or_unknown() {
        let mut recent = RecentEvents::starting_at(10);
        assert_eq!(after(&recent, 9), None);
        assert_eq!(after(&recent, 10), Some(Vec::new()));
        // One entry may have several events.
        [(12, 1), (12, 2), (15, 3)].into_iter().for_each(|(index, number)| recent.push(index, number));
        assert_eq!(after(&recent, 10), Some(vec![1, 2, 3]));
        assert_eq!(after(&recent, 12), Some(vec![3]));
        assert_eq!(after(&recent, 20), Some(Vec::new()));
    }

    #[test]
    fn revision_is_outdated_once_half_of_the_space_is_filled() {
        let mut recent = RecentEvents::default();
        let half = MAX_EVENTS as u64 / 2;
        (1..=half).for_each(|number| recent.push(number, number));
        assert_eq!([0, 1].map(|revision| recent.forgets_soon(revision)), [true, false]);
        (half + 1..half * 3).for_each(|number| recent.push(number, number));
        assert!(after(&recent, half * 2 - 1).is_some());
        assert_eq!([half * 2 - 1, half * 2].map(|revision| recent.forgets_soon(revision)), [true, false]);
    }

    /// I18
    #[test]
    fn oldest_events_are_dropped() {
        let mut recent = RecentEvents::default();
        let last = MAX_EVENTS as u64 + 5;
        (1..=last).for_each(|number| recent.push(number, number));
        assert_eq!(after(&recent, 4), None);
        assert_eq!(after(&recent, 5).map(|events| events.len()), Some(MAX_EVENTS));
    }
}
