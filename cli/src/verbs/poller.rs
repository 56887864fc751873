//! Paces the commands that poll the cluster, and decides when they give up.

use crate::error::{CliError, exit};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub struct Poller {
    interval: Duration,
    last_progress: Instant,
}

impl Poller {
    pub fn every(interval: Duration) -> Self {
        Self { interval, last_progress: Instant::now() }
    }

    pub async fn pause(&self) {
        sleep(self.interval).await;
    }

    pub fn note_progress(&mut self) {
        self.last_progress = Instant::now();
    }

    /// The time since the last progress, or since the start.
    pub fn waited(&self) -> Duration {
        self.last_progress.elapsed()
    }

    /// Why the wait fails, once it has made no progress for `timeout`.
    pub fn stall_reason(&self, timeout: Duration, status: &str) -> Option<String> {
        (self.waited() > timeout).then(|| format!("no progress for {} min: {status}", timeout.as_secs() / 60))
    }

    /// Whether the error is an outage, such as an election, that is still shorter than `max_outage`.
    pub fn may_retry(&self, error: &CliError, max_outage: Duration) -> bool {
        error.exit_code() == exit::UNAVAILABLE && self.waited() < max_outage
    }
}
