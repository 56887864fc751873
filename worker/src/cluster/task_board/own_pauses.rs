//! Tracks the containers that a backup pauses. They keep getting connections, which the kernel accepts and holds for them.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The engine's event of a short pause can arrive after its end.
const EVENT_DELAY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct OwnPauses(Mutex<HashMap<String, Instant>>);

impl OwnPauses {
    pub(crate) fn expect(&self, containers: &[String], at_most: Duration) {
        let now = Instant::now();
        let mut until = self.0.lock();
        until.retain(|_, end| *end > now);
        until.extend(containers.iter().map(|id| (id.clone(), now + at_most + EVENT_DELAY)));
    }

    pub(crate) fn includes(&self, container: &str) -> bool {
        self.0.lock().get(container).is_some_and(|end| *end > Instant::now())
    }
}
