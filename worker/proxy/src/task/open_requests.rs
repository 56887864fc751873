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
    ItEnds,
}

impl From<Lifetime> for Until {
    fn from(lifetime: Lifetime) -> Self {
        match lifetime {
            Lifetime::Finite => Self::ItEnds,
            Lifetime::EndlessAfter(time) => Self::Time(Instant::now() + time),
        }
    }
}

impl OpenRequests {
    pub fn has_finite(&self) -> bool {
        self.0.lock().last_key_value().is_some_and(|(until, _)| *until > Until::Time(Instant::now()))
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
