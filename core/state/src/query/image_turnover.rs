//! Decides which images must stay, and which are spare: an upload that needs their room removes them.

use crate::limits::IMAGE_CLAIM_MS;
use crate::{Stage, State, rollback_target};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{
    ClusterImage, IMAGE_TURNOVER_LEVEL, ImageRef, RELEASE_RUNS_LEVEL, Revision, Service, StackHistory,
};

impl State {
    /// The images that a service runs, may start again, or would roll back to.
    pub(crate) fn needed_images<'s>(&self, service: &'s Service) -> BTreeSet<&'s ImageRef> {
        let named = service.images();
        if named.is_empty() || self.feature_level() < IMAGE_TURNOVER_LEVEL {
            return named;
        }
        let active = self.active_versions(service).into_iter().filter_map(|version| service.spec_of(version));
        let targets = service.previous.iter().chain(service.rollback_target()).map(|target| &target.spec);
        active.chain(targets).flat_map(|spec| &spec.images).collect()
    }

    /// A slot counts even without a task, because it restarts on its own version while a rollout is paused or gated.
    fn active_versions(&self, service: &Service) -> BTreeSet<Revision> {
        let unfinished = self.tasks_of(&service.id).filter(|task| !task.status.state.is_final());
        let mut versions = BTreeSet::from([service.version]);
        versions.extend(unfinished.map(|task| task.version));
        versions.extend(self.recorded_slots(service.id).map(|slot| slot.version));
        versions.extend(service.runs.open().map(|run| run.version));
        versions
    }

    /// The images that an upload may remove, in order: unused ones, then those of the oldest releases. `of_stack` confines a deployer to
    /// its own images and releases.
    pub fn spare_images(&self, of_stack: Option<&str>, now_ms: u64) -> Vec<&ImageRef> {
        if self.feature_level() < IMAGE_TURNOVER_LEVEL {
            return Vec::new();
        }
        let mut needed: BTreeSet<_> =
            self.services().flat_map(|service| self.needed_images(service)).collect();
        needed.extend(self.stages().flat_map(Stage::images));
        let mut last_released_ms = BTreeMap::new();
        for history in self.histories() {
            let is_foreign = of_stack.is_some_and(|own| *own != *history.stack);
            let mut essential = essential_releases(history);
            if self.feature_level() >= RELEASE_RUNS_LEVEL {
                essential.extend(rollback_target(&history.releases));
            }
            for release in &history.releases {
                if is_foreign || essential.contains(&release.number) {
                    needed.extend(release.images());
                }
                for image in release.images() {
                    let last_ms = last_released_ms.entry(image).or_default();
                    *last_ms = release.started_ms.max(*last_ms);
                }
            }
        }
        let unneeded = self.images_of(of_stack).filter(|image| !needed.contains(&image.reference));
        let mut spare: Vec<_> =
            unneeded.filter(|image| !image.is_kept && !self.is_image_claimed(image, now_ms)).collect();
        spare.sort_by_key(|image| (last_released_ms.get(&image.reference).copied(), image.revision));
        spare.into_iter().map(|image| &image.reference).collect()
    }

    /// True if a deploy in progress may be about to use the image. A deploy uploads before it begins its release, so once a later
    /// release has a result, that deploy has ended or another one has overtaken it.
    fn is_image_claimed(&self, image: &ClusterImage, now_ms: u64) -> bool {
        let history = image.stack.as_deref().and_then(|stack| self.history(stack));
        let mut releases = history.into_iter().flat_map(|history| &history.releases);
        now_ms.saturating_sub(image.pushed_ms) < IMAGE_CLAIM_MS
            && !releases.any(|release| release.result.is_some() && release.started_ms > image.pushed_ms)
    }
}

/// The numbers of the latest release, of the last successful one before it, of open ones, and of those that these are restoring.
fn essential_releases(history: &StackHistory) -> BTreeSet<u32> {
    let Some((latest, earlier)) = history.releases.split_last() else { return BTreeSet::new() };
    let mut numbers = BTreeSet::from([latest.number]);
    numbers
        .extend(earlier.iter().rfind(|release| release.is_rollback_target()).map(|release| release.number));
    for open in history.releases.iter().filter(|release| release.result.is_none()) {
        numbers.insert(open.number);
        numbers.extend(open.restores);
    }
    numbers
}
