//! Counts the requests for which a task's stop should wait.

use super::Task;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Instant;
use swarm_http::Lifetime;

#[derive(Default)]
pub struct OpenRequests(Mutex<BTreeMap<Until, usize>>);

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
    /// `is_last`: new requests wait until this task has stopped.
    pub fn are_awaited(&self, is_last: bool, now: Instant) -> bool {
        self.0.lock().keys().any(|until| until.is_ahead(is_last, now))
    }

    fn add(&self, until: Until) {
        *self.0.lock().entry(until).or_default() += 1;
    }

    fn remove(&self, until: Until) {
        if let Entry::Occupied(mut count) = self.0.lock().entry(until) {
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
    until: Until,
}

impl OpenRequest {
    pub fn new(task: Arc<Task>, lifetime: Lifetime) -> Self {
        let until = lifetime.into();
        task.requests.add(until);
        Self { task, until }
    }

    pub fn set_lifetime(&mut self, lifetime: Lifetime) {
        let until = lifetime.into();
        if until != self.until {
            self.task.requests.add(until);
            self.task.requests.remove(std::mem::replace(&mut self.until, until));
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.task.requests.remove(self.until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn old_long_poll_is_awaited_unless_other_requests_are_held() {
        let hour = Duration::from_secs(3_600);
        let requests = OpenRequests::default();
        requests.add(Lifetime::RepeatableAfter(hour).into());
        let now = Instant::now();
        assert!(requests.are_awaited(true, now));
        assert!(requests.are_awaited(false, now + hour));
        assert!(!requests.are_awaited(true, now + hour));
    }
}
