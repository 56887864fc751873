//! Counts the engine's events about images that this node is pulling. An event does not say which client has caused it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use swarm_services::canonical_image;

/// By canonical name.
#[derive(Default)]
pub(super) struct OwnPulls(Mutex<BTreeMap<String, RunningPull>>);

struct RunningPull {
    begun_ms: u64,
    events: usize,
}

impl OwnPulls {
    pub(super) fn begin(&self, image: &str, now_ms: u64) -> OwnPull<'_> {
        let image = canonical_image(image);
        self.0.lock().insert(image.clone(), RunningPull { begun_ms: now_ms, events: 0 });
        OwnPull { pulls: self, image }
    }

    /// False if the event has not happened during a pull that is still running.
    pub(super) fn count_event(&self, image: &str, at_ms: u64) -> bool {
        let mut pulls = self.0.lock();
        let running = pulls.get_mut(&canonical_image(image)).filter(|pull| pull.begun_ms <= at_ms);
        let Some(pull) = running else { return false };
        pull.events += 1;
        true
    }
}

/// The pull counts as running until this is dropped.
pub(super) struct OwnPull<'a> {
    pulls: &'a OwnPulls,
    image: String,
}

impl OwnPull<'_> {
    /// Returns the number of events.
    pub(super) fn end(self) -> usize {
        let ended = self.pulls.0.lock().remove(&self.image);
        ended.map_or(0, |pull| pull.events)
    }
}

impl Drop for OwnPull<'_> {
    fn drop(&mut self) {
        self.pulls.0.lock().remove(&self.image);
    }
}
