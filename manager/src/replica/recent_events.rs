//! Keeps the latest events with their revisions.

use std::collections::VecDeque;
use swarm_model::Revision;
use swarm_state::Event;

/// Maximum number of events that are kept. The limit is high, because thousands of nodes may join within moments.
const MAX_EVENTS: usize = 16_384;

#[derive(Debug, Default)]
pub struct RecentEvents {
    /// Every event after this revision is in the list.
    complete_after: Revision,
    events: VecDeque<(Revision, Event)>,
}

impl RecentEvents {
    /// Begins again, for a state of this revision.
    pub fn restart_at(&mut self, revision: Revision) {
        *self = Self { complete_after: revision, events: VecDeque::new() };
    }

    pub fn push(&mut self, index: Revision, event: Event) {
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
    pub fn after(&self, revision: Revision) -> Option<Vec<Event>> {
        if revision < self.complete_after {
            return None;
        }
        let first = self.events.partition_point(|(index, _)| *index <= revision);
        Some(self.events.range(first..).map(|(_, event)| *event).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::NodeId;

    fn event(number: u64) -> Event {
        let mut random = [0; 16];
        random[..8].copy_from_slice(&number.to_be_bytes());
        Event::MemberChanged(NodeId::from_random(random))
    }

    #[test]
    fn events_after_a_revision_are_complete_or_unknown() {
        let mut recent = RecentEvents::default();
        recent.restart_at(10);
        assert_eq!(recent.after(9), None);
        assert_eq!(recent.after(10), Some(Vec::new()));
        // One entry may have several events.
        [(12, 1), (12, 2), (15, 3)].into_iter().for_each(|(index, number)| recent.push(index, event(number)));
        assert_eq!(recent.after(10), Some(vec![event(1), event(2), event(3)]));
        assert_eq!(recent.after(12), Some(vec![event(3)]));
        assert_eq!(recent.after(20), Some(Vec::new()));
    }

    #[test]
    fn revision_is_outdated_once_half_of_the_space_is_filled() {
        let mut recent = RecentEvents::default();
        let half = MAX_EVENTS as u64 / 2;
        (1..=half).for_each(|number| recent.push(number, event(number)));
        assert_eq!([0, 1].map(|revision| recent.forgets_soon(revision)), [true, false]);
        (half + 1..half * 3).for_each(|number| recent.push(number, event(number)));
        assert!(recent.after(half * 2 - 1).is_some());
        assert_eq!([half * 2 - 1, half * 2].map(|revision| recent.forgets_soon(revision)), [true, false]);
    }

    /// I18
    #[test]
    fn oldest_events_are_dropped() {
        let mut recent = RecentEvents::default();
        let last = MAX_EVENTS as u64 + 5;
        (1..=last).for_each(|number| recent.push(number, event(number)));
        assert_eq!(recent.after(4), None);
        assert_eq!(recent.after(5).map(|events| events.len()), Some(MAX_EVENTS));
    }
}
