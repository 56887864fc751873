//! Decides when notifications are checked, and when a scope may be read again because of them.

use std::collections::BTreeMap;
use std::time::Duration;
use swarm_overlay::Scope;
use tokio::time::Instant;

/// How long to wait after a notification before the check. One change causes several notifications within a short time.
const SETTLE: Duration = Duration::from_millis(20);
/// Notifications wait at most this long, however many changes follow each other.
const MAX_SETTLE_TIME: Duration = Duration::from_secs(1);
/// Reading because of events may take at most 1/`SHARE` of the time, so that continuous damage does not cause continuous reading.
const SHARE: u32 = 4;
/// This much reading is allowed before rate limiting starts, so that damage done by hand is repaired at once, also several times in a row.
const CREDIT: Duration = Duration::from_millis(500);

/// Delays the check of notifications until those about the same change have arrived.
#[derive(Default)]
pub struct Debounce {
    waiting: Option<Waiting>,
}

struct Waiting {
    until: Instant,
    at_the_latest: Instant,
}

impl Debounce {
    pub fn notified(&mut self, now: Instant) {
        self.waiting.get_or_insert(Waiting { until: now + SETTLE, at_the_latest: now + MAX_SETTLE_TIME });
    }

    /// Call this after operations were executed. Delays the check until their notifications have arrived too.
    pub fn postpone(&mut self, now: Instant) {
        if let Some(waiting) = &mut self.waiting {
            waiting.until = (now + SETTLE).min(waiting.at_the_latest);
        }
    }

    pub fn clear(&mut self) {
        self.waiting = None;
    }

    /// When to check; `None` if no notification waits.
    pub fn due(&self) -> Option<Instant> {
        self.waiting.as_ref().map(|waiting| waiting.until)
    }

    /// True if the check must come before any new target.
    pub fn is_overdue(&self, now: Instant) -> bool {
        self.waiting.as_ref().is_some_and(|waiting| waiting.at_the_latest <= now)
    }
}

/// The periodic audits of all scopes together may take at most 1/`PERIODIC_SHARE` of the time: the kernel takes long to dump large tables.
const PERIODIC_SHARE: u32 = 100;

/// How long the last audit of each scope took.
#[derive(Default)]
pub struct AuditTimes(BTreeMap<Scope, Duration>);

impl AuditTimes {
    /// Notes an audit. Returns the minimum pause until the scope's next periodic one.
    pub fn note(&mut self, scope: Scope, took: Duration) -> Duration {
        self.0.insert(scope, took);
        self.0.values().sum::<Duration>() * PERIODIC_SHARE
    }

    pub fn forget(&mut self, scope: Scope) {
        self.0.remove(&scope);
    }
}

/// Limits how much time goes into reading the kernel because of events.
pub struct AuditBudget {
    /// The time that must pass after `at` until reading has taken only its share of the time.
    debt: Duration,
    at: Instant,
}

impl AuditBudget {
    pub fn new(now: Instant) -> Self {
        Self { debt: Duration::ZERO, at: now }
    }

    pub fn spend(&mut self, took: Duration, now: Instant) {
        self.debt = self.debt.saturating_sub(now - self.at) + took * SHARE;
        self.at = now;
    }

    /// The earliest time for the next read because of events.
    pub fn next_allowed(&self) -> Instant {
        self.at + self.debt.saturating_sub(CREDIT * SHARE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::Id;
    use swarm_overlay::OverlayNs;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn reading_is_limited_only_under_continuous_changes() {
        let begun = Instant::now();
        let mut budget = AuditBudget::new(begun);
        for number in 1..=20 {
            let now = begun + number * 20 * MS;
            assert!(budget.next_allowed() <= now, "read {number} of a small scope must not wait");
            budget.spend(10 * MS, now);
        }
        // A large scope with continuous damage: a quarter of the time is spent on reading.
        let (mut budget, mut now, mut reads) = (AuditBudget::new(begun), begun, 0);
        while now < begun + 60_000 * MS {
            now = budget.next_allowed().max(now) + 300 * MS;
            budget.spend(300 * MS, now);
            reads += 1;
        }
        assert!((48..=56).contains(&reads), "{reads} reads of 300 ms in a minute");
    }

    #[test]
    fn periodic_audits_take_a_hundredth_of_the_time() {
        let scope = |number| Scope::Overlay(OverlayNs::of(Id::from_random([number; 16])));
        let took = |number: u8| if number == 0 { 300 * MS } else { 5 * MS };
        let mut times = AuditTimes::default();
        let pauses: Vec<Duration> = (0..100).map(|number| times.note(scope(number), took(number))).collect();
        assert_eq!((pauses[0], pauses[99]), (30_000 * MS, 79_500 * MS));
        // From then on all scopes have the same pause.
        assert_eq!(times.note(scope(0), took(0)), pauses[99]);
        (1..100).for_each(|number| times.forget(scope(number)));
        assert_eq!(times.note(scope(0), took(0)), pauses[0]);
    }

    #[test]
    fn notifications_wait_for_our_own_operations_up_to_a_limit() {
        let begun = Instant::now();
        let mut debounce = Debounce::default();
        debounce.postpone(begun);
        assert_eq!(debounce.due(), None);
        debounce.notified(begun);
        debounce.notified(begun + 5 * MS);
        assert_eq!(debounce.due(), Some(begun + SETTLE), "counted from the first notification");
        debounce.postpone(begun + 15 * MS);
        assert_eq!(debounce.due(), Some(begun + 15 * MS + SETTLE));
        assert!(!debounce.is_overdue(begun + 999 * MS));
        debounce.postpone(begun + 999 * MS);
        assert_eq!(debounce.due(), Some(begun + MAX_SETTLE_TIME));
        assert!(debounce.is_overdue(begun + MAX_SETTLE_TIME));
        debounce.clear();
        assert_eq!((debounce.due(), debounce.is_overdue(begun + MAX_SETTLE_TIME)), (None, false));
    }
}
