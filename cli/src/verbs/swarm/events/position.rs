//! Remembers the last event that a manager keeps, so that a new stream continues without a repeat.

use swarm_proto::v1::ClusterEvent;

#[derive(Debug, Default)]
pub struct Position {
    pub at_ms: u64,
    /// The events of that millisecond.
    seen: Vec<ClusterEvent>,
    /// From a reconnect until the first new event. A manager that has restarted may still be replaying its log.
    is_resuming: bool,
}

impl Position {
    pub fn at(at_ms: u64) -> Self {
        Self { at_ms, ..Self::default() }
    }

    pub fn resume(&mut self) {
        self.is_resuming = true;
    }

    /// Returns false if the event has passed before.
    pub fn pass(&mut self, event: &ClusterEvent) -> bool {
        if is_unkept(event) {
            return true;
        }
        if self.is_resuming && (event.at_ms < self.at_ms || self.seen.contains(event)) {
            return false;
        }
        if event.at_ms != self.at_ms {
            *self = Self::at(event.at_ms);
        }
        self.seen.push(event.clone());
        true
    }
}

fn is_unkept(event: &ClusterEvent) -> bool {
    matches!(event.r#type.as_str(), "endpoint" | "finding")
        || matches!(event.action.as_str(), "leader" | "no-leader")
}

#[cfg(test)]
#[test]
fn replayed_events_pass_only_once() {
    let event =
        |(at_ms, name): (u64, &str)| ClusterEvent { at_ms, name: name.into(), ..ClusterEvent::default() };
    let mut position = Position::default();
    assert_eq!([(1, "a"), (2, "b")].map(|one| position.pass(&event(one))), [true; 2]);
    position.resume();
    let replay = [(1, "a"), (2, "b"), (2, "c"), (3, "d")].map(|one| position.pass(&event(one)));
    assert_eq!(replay, [false, false, true, true]);
    assert!(position.pass(&event((2, "e"))), "a new leader's clock may be behind");
}
