//! Runs each call of the local socket in its own task, so that a change is completed even if its caller disconnects.
//!
//! If `swarmctl leave` is interrupted, the host leaves anyway; only the response is lost. If `leave` or `init` ended halfway,
//! the host would be neither a member nor outside a cluster.
//!
//! A call that only reads ends when its caller disconnects. So does a call of `join`, which only waits: the join itself runs in the
//! background. `leave` cancels that join, and what the managers have recorded for it by then is undone.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::JoinError;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Service, ServiceExt};

/// Time for running changes to complete when the daemon stops. Changes that take longer are interrupted, and continue at the next
/// start, as after a crash.
pub const STOP_DEADLINE: Duration = Duration::from_secs(5);

type HttpResult = Result<http::Response<Body>, Infallible>;

/// The services of the local socket. All clones share the tasks.
#[derive(Clone)]
pub struct CallTasks {
    routes: Routes,
    changes: TaskTracker,
}

impl CallTasks {
    pub fn new(routes: Routes) -> Self {
        Self { routes: routes.prepare(), changes: TaskTracker::new() }
    }

    /// Rejects new changes and waits for the running ones. Returns false if some are not complete in time.
    pub async fn finish(&self, within: Duration) -> bool {
        self.changes.close();
        tokio::time::timeout(within, self.changes.wait()).await.is_ok()
    }
}

impl Service<http::Request<Body>> for CallTasks {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = HttpResult> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let ends_with_caller = ends_with_caller(request.uri().path());
        let call = self.routes.clone().oneshot(request);
        if ends_with_caller {
            response_of(AbortOnDropHandle::new(tokio::spawn(call)))
        } else if self.changes.is_closed() {
            Box::pin(async { Ok(stopping()) })
        } else {
            response_of(self.changes.spawn(call))
        }
    }
}

/// True for calls that change nothing, and for `join`, which only waits: the join itself runs in the background.
fn ends_with_caller(path: &str) -> bool {
    let method = path.rsplit('/').next().unwrap_or_default();
    let reads = method.starts_with("Get") || method.starts_with("List");
    reads
        || matches!(
            method,
            "Info" | "Join" | "Backup" | "WatchEvents" | "CheckChanges" | "ResolveImage" | "OpenStream"
        )
}

fn response_of(
    task: impl Future<Output = Result<HttpResult, JoinError>> + Send + 'static,
) -> Pin<Box<dyn Future<Output = HttpResult> + Send>> {
    Box::pin(async move { task.await.unwrap_or_else(|error| Ok(task_failed(&error))) })
}

fn task_failed(error: &JoinError) -> http::Response<Body> {
    if error.is_cancelled() {
        return stopping();
    }
    Status::internal("internal error in swarmd; see its log, and check what was changed before you try again")
        .into_http()
}

fn stopping() -> http::Response<Body> {
    Status::unavailable("swarmd is stopping; try again after it has restarted").into_http()
}

#[cfg(test)]
#[path = "call_tasks_tests.rs"]
mod tests;
