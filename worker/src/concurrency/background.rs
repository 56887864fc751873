//! The worker's background tasks, which end together when the worker stops.
//!
//! The futures are boxed, because tokio's code for a task is compiled once for each type.

use crate::WorkerError;
use futures::FutureExt;
use std::future::Future;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

#[derive(Clone)]
pub(crate) struct BackgroundTasks {
    /// Cancelled when the worker stops. Every task ends then.
    pub(crate) stop: CancellationToken,
    tracker: TaskTracker,
    /// For tasks that are started outside the runtime, as in `drop`.
    runtime: Handle,
}

impl BackgroundTasks {
    /// Must be called inside the runtime in which the tasks are to run.
    pub(crate) fn new() -> Self {
        Self { stop: CancellationToken::new(), tracker: TaskTracker::new(), runtime: Handle::current() }
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tracker.spawn_on(task.boxed(), &self.runtime);
    }

    /// Starts a task that may be dropped wherever it waits.
    pub(crate) fn spawn_until_stopped<F: Future + Send + 'static>(&self, task: F) {
        self.spawn(self.stop.clone().run_until_cancelled_owned(task).map(drop));
    }

    /// Waits until all tasks have ended by themselves.
    pub(crate) async fn idle(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Runs an operation to its end, even if its caller goes away.
    pub(crate) async fn finish<T, F>(&self, work: F) -> Result<T, WorkerError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, WorkerError>> + Send + 'static,
    {
        let ended = self.tracker.spawn_on(work.boxed(), &self.runtime).await;
        ended.unwrap_or_else(|e| Err(WorkerError::Internal(format!("the operation was aborted: {e}"))))
    }

    /// Ends all tasks, and waits for them. May be called twice.
    pub(crate) async fn end(&self, within: Duration) {
        self.stop.cancel();
        if tokio::time::timeout(within, self.idle()).await.is_err() {
            tracing::warn!("operations still in progress at shutdown: {}", self.tracker.len());
        }
    }
}
