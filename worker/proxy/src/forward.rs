//! Finds a task that responds to a request: it tries other tasks after a failure, and holds the request while there is none.

use crate::routes::Route;
use crate::task::{Lease, SendError};
use crate::upload::Upload;
use http::{Request, Response};
use hyper::body::Incoming;
use std::time::Duration;
use swarm_http::{Forward, Rejection};
use tokio::time::{Instant, timeout_at};

/// A request that crashes its task must not reach all of them.
const MAX_REPEATS: u32 = 2;
/// While all tasks refuse connections, a held request tries again at this interval.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(250);
/// A request tries this many connections before it begins to pause between them.
const MAX_IMMEDIATE_TRIES: u32 = 8;

pub async fn forward(
    route: &Route,
    mut request: Request<Upload>,
    how: Forward,
    hold: Duration,
) -> Result<(Response<Incoming>, Lease), Rejection> {
    let mut wait = Wait { route, hold, deadline: None, tries: 0 };
    let (mut avoided, mut repeats) = (None, 0);
    loop {
        let Some(task) = route.pick(avoided) else {
            Box::pin(wait.for_next_try()).await.ok_or(Rejection::NoTask)?;
            continue;
        };
        avoided = Some(task.address);
        let copy = (how.is_repeatable && repeats < MAX_REPEATS).then(|| copy_head(&request));
        match task.send(request, how.protocol).await {
            Ok(response) => return Ok(response),
            Err(SendError::Unsent(unsent)) => {
                request = *unsent;
                Box::pin(wait.for_next_try()).await.ok_or(Rejection::Unreachable)?;
            }
            Err(SendError::Broken) => {
                request = copy.ok_or(Rejection::InvalidResponse)?;
                repeats += 1;
            }
        }
    }
}

fn copy_head(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::new(Upload::default());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}

struct Wait<'r> {
    route: &'r Route,
    hold: Duration,
    /// It is set at the first failure.
    deadline: Option<Instant>,
    tries: u32,
}

impl Wait<'_> {
    /// `None` if the request has waited long enough, or if too many are waiting.
    async fn for_next_try(&mut self) -> Option<()> {
        let now = Instant::now();
        let deadline = *self.deadline.get_or_insert(now + self.hold);
        if now >= deadline {
            return None;
        }
        // The subscription comes before the check, so that no table is missed.
        let changed = self.route.changed.notified();
        if self.route.has_healthy_task() && self.tries < MAX_IMMEDIATE_TRIES {
            self.tries += 1;
            return Some(());
        }
        let _slot = self.route.hold_slots.try_acquire().ok()?;
        let _ = timeout_at(deadline.min(now + RECONNECT_INTERVAL), changed).await;
        Some(())
    }
}
