//! Paces and bounds the tries of a request that no task accepts.

use crate::routes::Route;
use std::time::Duration;
use swarm_http::Cause;
use swarm_model::OPEN_REQUESTS_WAIT;
use tokio::time::{Instant, timeout_at};

/// While all tasks refuse connections, a held request tries again at this interval.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(250);
/// A request tries this many connections before it begins to pause between them.
const MAX_IMMEDIATE_TRIES: u32 = 8;
/// A task stops in two steps: its open requests finish, and then it has its grace period.
const MAX_EXTENSION: Duration = OPEN_REQUESTS_WAIT.saturating_add(Duration::from_secs(20));

pub struct Hold {
    limit: Duration,
    first_failure: Option<Instant>,
    /// The time spent waiting for the route's last task to stop, which does not count toward `limit`.
    extension: Duration,
    tries: u32,
}

impl Hold {
    pub fn new(limit: Duration) -> Self {
        Self { limit, first_failure: None, extension: Duration::ZERO, tries: 0 }
    }

    pub fn has_begun(&self) -> bool {
        self.first_failure.is_some()
    }

    /// Fails with the `cause` of the last try if the request has waited long enough.
    pub async fn until_next_try(&mut self, route: &Route, cause: Cause) -> Result<(), Cause> {
        let now = Instant::now();
        let first_failure = *self.first_failure.get_or_insert(now);
        if route.has_only_stopping_tasks() {
            self.extension = MAX_EXTENSION.min(now - first_failure);
        }
        let deadline = first_failure + self.extension + self.limit;
        if now >= deadline {
            return Err(cause);
        }
        // The subscription comes before the check, so that no table is missed.
        let changed = route.changed.notified();
        if route.has_healthy_task() && self.tries < MAX_IMMEDIATE_TRIES {
            self.tries += 1;
            return Ok(());
        }
        let _slot = route.hold_slots.try_acquire().map_err(|_| Cause::TooManyHeld)?;
        let _ = timeout_at(deadline.min(now + RECONNECT_INTERVAL), changed).await;
        Ok(())
    }
}
