//! Keeps the latest events, for `events --since`.
//!
//! Failures of tasks have their own limit, so that a crash loop does not displace the events of services and nodes.

use super::node_events::NodeChange;
use super::task_failures::TASK;
use std::collections::VecDeque;
use std::sync::Arc;
use swarm_proto::v1::{ClusterEvent, EventHistoryStart, WatchEventsResponse};

/// The limit applies to the events of tasks, and again to all others.
const MAX_EVENTS: usize = 1000;

#[derive(Clone)]
pub enum KeptEvent {
    Formatted(Arc<ClusterEvent>),
    OfNode(NodeChange),
}

impl KeptEvent {
    pub fn formatted(&self) -> Arc<ClusterEvent> {
        match self {
            Self::Formatted(event) => event.clone(),
            Self::OfNode(change) => Arc::new(change.to_event()),
        }
    }

    /// `kind`: a type of event, other than that of nodes.
    pub fn is_about(&self, kind: &str) -> bool {
        matches!(self, Self::Formatted(event) if event.r#type == kind)
    }

    fn at_ms(&self) -> u64 {
        match self {
            Self::Formatted(event) => event.at_ms,
            Self::OfNode(change) => change.at_ms,
        }
    }
}

#[derive(Clone, Default)]
pub struct EventHistory {
    objects: EventQueue,
    tasks: EventQueue,
    /// Numbers the events, because the clocks of successive leaders can disagree about their order.
    count: u64,
    /// True from a snapshot until the next entry, whose time ends the gap.
    has_open_gap: bool,
}

#[derive(Clone, Default)]
struct EventQueue {
    events: VecDeque<(u64, KeptEvent)>,
    /// Events before this time may be missing.
    start_ms: u64,
}

impl EventHistory {
    pub fn push(&mut self, event: KeptEvent) {
        let queue = if event.is_about(TASK) { &mut self.tasks } else { &mut self.objects };
        if queue.events.len() >= MAX_EVENTS
            && let Some((_, dropped)) = queue.events.pop_front()
        {
            queue.start_ms = queue.start_ms.max(dropped.at_ms().saturating_add(1));
        }
        self.count += 1;
        queue.events.push_back((self.count, event));
    }

    /// Call this when a snapshot has replaced the state.
    pub fn note_snapshot(&mut self) {
        self.has_open_gap = true;
    }

    /// Call this for each entry, even if it has no events.
    pub fn note_entry(&mut self, at_ms: u64) {
        if std::mem::take(&mut self.has_open_gap) {
            self.objects.start_ms = self.objects.start_ms.max(at_ms);
            self.tasks.start_ms = self.tasks.start_ms.max(at_ms);
        }
    }

    pub fn as_response(&self, since_ms: u64, now_ms: u64) -> WatchEventsResponse {
        WatchEventsResponse {
            event: None,
            history: self.since(since_ms),
            history_start: Some(self.start(now_ms)),
        }
    }

    pub fn from_response(response: WatchEventsResponse) -> Self {
        let mut history = Self::default();
        let start = response.history_start.unwrap_or_default();
        history.objects.start_ms = start.objects_ms;
        history.tasks.start_ms = start.tasks_ms;
        response.history.into_iter().for_each(|event| history.push(KeptEvent::Formatted(Arc::new(event))));
        history
    }

    /// The events at or after `since_ms`, in the order of the log.
    pub fn since(&self, since_ms: u64) -> Vec<ClusterEvent> {
        let all = self.objects.events.iter().chain(&self.tasks.events);
        let mut events: Vec<_> = all.filter(|(_, event)| event.at_ms() >= since_ms).collect();
        events.sort_by_key(|(number, _)| *number);
        events.into_iter().map(|(_, event)| Arc::unwrap_or_clone(event.formatted())).collect()
    }

    pub fn start(&self, now_ms: u64) -> EventHistoryStart {
        if self.has_open_gap {
            return EventHistoryStart { objects_ms: now_ms, tasks_ms: now_ms };
        }
        EventHistoryStart { objects_ms: self.objects.start_ms, tasks_ms: self.tasks.start_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &str, at_ms: u64) -> KeptEvent {
        KeptEvent::Formatted(Arc::new(ClusterEvent { r#type: kind.into(), at_ms, ..ClusterEvent::default() }))
    }

    #[test]
    fn crash_loop_displaces_only_events_of_tasks() {
        let (mut history, last) = (EventHistory::default(), MAX_EVENTS as u64 + 3);
        history.push(event("service", 1));
        (2..last).for_each(|at_ms| history.push(event(TASK, at_ms)));
        history.push(event("node", last));
        assert!(history.since(0).iter().map(|event| event.at_ms).eq([1].into_iter().chain(3..=last)));
        assert_eq!(history.since(last).len(), 1);
        assert_eq!(history.start(0), EventHistoryStart { objects_ms: 0, tasks_ms: 3 });
    }

    #[test]
    fn history_starts_at_the_first_entry_after_a_snapshot() {
        let mut history = EventHistory::default();
        history.note_snapshot();
        assert_eq!(history.start(50).objects_ms, 50);
        history.note_entry(20);
        history.note_entry(30);
        assert_eq!(history.start(50), EventHistoryStart { objects_ms: 20, tasks_ms: 20 });
    }
}
