//! Reports a request once, however it ends.

use crate::outcome::Outcome;
use crate::routes::Route;
use std::sync::Arc;
use std::time::Instant;

/// Gives the outcome to the route when it is dropped.
pub struct Report {
    pub outcome: Outcome,
    pub route: Arc<Route>,
    began: Instant,
}

impl Report {
    pub fn new(outcome: Outcome, route: Arc<Route>) -> Self {
        Self { outcome, route, began: Instant::now() }
    }

    pub fn note_response(&mut self) {
        self.outcome.latency = Some(self.began.elapsed());
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.outcome.duration = self.began.elapsed();
        self.route.record(&self.outcome);
    }
}
