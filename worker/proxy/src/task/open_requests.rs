//! Counts the requests for which a task's stop should wait.

use super::Task;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Instant;
use swarm_http::{Arrival, Lifetime};
use swarm_model::LATE_READS_LEASE;

#[derive(Default)]
pub struct OpenRequests {
    counts: Mutex<BTreeMap<(Arrival, Until), usize>>,
    late_reads_until: Mutex<Option<Instant>>,
}

/// How long a request counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Until {
    Time(Instant),
    TimeIfLast(Instant),
    ItEnds,
}

impl Until {
    fn is_ahead(self, is_last: bool, now: Instant) -> bool {
        match self {
            Self::Time(time) => time > now,
            Self::TimeIfLast(time) => time > now || !is_last,
            Self::ItEnds => true,
        }
    }
}

impl From<Lifetime> for Until {
    fn from(lifetime: Lifetime) -> Self {
        match lifetime {
            Lifetime::Finite => Self::ItEnds,
            Lifetime::RepeatableAfter(time) => Self::TimeIfLast(Instant::now() + time),
            Lifetime::EndlessAfter(time) => Self::Time(Instant::now() + time),
        }
    }
}

impl OpenRequests {
    pub fn allow_late_reads(&self, is_allowed: bool, now: Instant) {
        *self.late_reads_until.lock() = is_allowed.then(|| now + LATE_READS_LEASE);
    }

    pub fn takes_late_reads(&self, now: Instant) -> bool {
        self.late_reads_until.lock().is_some_and(|until| until > now)
    }

    /// Late reads count only once no more can come, or they would keep the task busy forever.
    ///
    /// `is_last`: new requests wait until this task has stopped.
    pub fn are_awaited(&self, is_last: bool, now: Instant) -> bool {
        let ignored = self.takes_late_reads(now).then_some(Arrival::LateRead);
        self.counts
            .lock()
            .keys()
            .any(|(arrival, until)| Some(*arrival) != ignored && until.is_ahead(is_last, now))
    }

    fn add(&self, arrival: Arrival, until: Until) {
        *self.counts.lock().entry((arrival, until)).or_default() += 1;
    }

    fn remove(&self, arrival: Arrival, until: Until) {
        if let Entry::Occupied(mut count) = self.counts.lock().entry((arrival, until)) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

/// The request counts until this is dropped.
pub struct OpenRequest {
    pub task: Arc<Task>,
    pub arrival: Arrival,
    until: Until,
}

impl OpenRequest {
    pub fn new(task: Arc<Task>, arrival: Arrival, lifetime: Lifetime) -> Self {
        let until = lifetime.into();
        task.requests.add(arrival, until);
        Self { task, arrival, until }
    }

    pub fn set_lifetime(&mut self, lifetime: Lifetime) {
        let until = lifetime.into();
        if until != self.until {
            self.task.requests.add(self.arrival, until);
            self.task.requests.remove(self.arrival, std::mem::replace(&mut self.until, until));
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.task.requests.remove(self.arrival, self.until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn late_reads_end_without_a_further_poll() {
        let requests = OpenRequests::default();
        let now = Instant::now();
        requests.allow_late_reads(true, now);
        assert_eq!([now, now + LATE_READS_LEASE].map(|time| requests.takes_late_reads(time)), [true, false]);
    }

    #[test]
    fn old_long_poll_is_awaited_unless_other_requests_are_held() {
        let hour = Duration::from_secs(3_600);
        let requests = OpenRequests::default();
        requests.add(Arrival::Ordinary, Lifetime::RepeatableAfter(hour).into());
        let now = Instant::now();
        assert!(requests.are_awaited(true, now));
        assert!(requests.are_awaited(false, now + hour));
        assert!(!requests.are_awaited(true, now + hour));
    }
}
