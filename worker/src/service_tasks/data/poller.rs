//! Looks at a container's files beside its runner. A large directory or a share that hangs must not delay the runner's next step.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::task::AbortOnDropHandle;

pub(super) const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(60);
const PAUSE_PER_LISTING_TIME: u32 = 1000;

/// The pause after a listing that has taken this long.
pub(super) fn pause_after(listing: Duration) -> Duration {
    listing.saturating_mul(PAUSE_PER_LISTING_TIME).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

/// Stops polling when it is dropped.
pub(super) struct Poller<T> {
    latest: watch::Receiver<Option<T>>,
    _task: AbortOnDropHandle<()>,
}

pub(super) struct Results<T> {
    latest: watch::Sender<Option<T>>,
    runner: Arc<Notify>,
}

impl<T: Clone> Poller<T> {
    /// Wakes the `runner` whenever `poll` has another result.
    pub(super) fn spawn<F>(runner: Arc<Notify>, poll: impl FnOnce(Results<T>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, latest) = watch::channel(None);
        let task = tokio::spawn(poll(Results { latest: sender, runner }));
        Self { latest, _task: AbortOnDropHandle::new(task) }
    }

    /// `None` until the first result.
    pub(super) fn latest(&self) -> Option<T> {
        self.latest.borrow().clone()
    }
}

impl<T: PartialEq> Results<T> {
    pub(super) fn set(&self, result: T) {
        if self.latest.borrow().as_ref() != Some(&result) {
            self.latest.send_replace(Some(result));
            self.runner.notify_one();
        }
    }
}
