//! Reads the histories of stacks.

use crate::State;
use swarm_model::{ImageRef, Release, StackHistory};

impl State {
    pub fn history(&self, stack: &str) -> Option<&StackHistory> {
        self.tables.histories.get(stack).map(|history| &**history)
    }

    /// Sorted by stack.
    pub fn histories(&self) -> impl ExactSizeIterator<Item = &StackHistory> {
        self.tables.histories.values().map(|history| &**history)
    }

    /// True if the release has no result yet, and the canaries of one of its services are stable.
    pub fn awaits_promotion(&self, release: &Release) -> bool {
        let mut services = release.awaited.values().flatten().filter_map(|awaited| self.service(&awaited.id));
        !release.awaits_change() && services.any(|service| service.promotable_since_ms().is_some())
    }

    /// The releases that need an image, each with its stack.
    pub fn releases_using<'s>(&'s self, image: &'s ImageRef) -> impl Iterator<Item = (&'s str, &'s Release)> {
        let releases = self
            .histories()
            .flat_map(|history| history.releases.iter().map(move |release| (&*history.stack, &**release)));
        releases.filter(move |(_, release)| release.images().any(|used| used == image))
    }
}
