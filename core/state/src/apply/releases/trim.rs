//! Keeps the histories within their limits. A history makes room only by dropping its own releases, and never rejects a deploy.

use crate::limits::{MAX_HISTORIES, MAX_HISTORY_BYTES, MAX_IMAGES, STACK_QUOTA_DIVISOR};
use crate::{State, rollback_target, size};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use swarm_model::{
    ClusterImage, Digest, ImageRef, MAX_RELEASES, RELEASE_RUNS_LEVEL, Release, ReleasedFile, StackHistory,
    stack_name,
};

/// The images that only releases need can fill each limit of the image storage, divided by this.
const IMAGE_SHARE_DIVISOR: usize = 2;
const TOO_LARGE: &str = "This release is too large for the history, so no rollback can return to it.";

pub fn trim(state: &State, history: &mut StackHistory) {
    let room = Room::of(state, history);
    let StackHistory { releases, files, bytes, .. } = history;
    // This comes first, so that no release is dropped for one that cannot fit anyway.
    for release in releases.iter_mut().filter(|release| !release.is_too_large) {
        if !room.fits(core::slice::from_ref(&*release), files) {
            let release = Arc::make_mut(release);
            (release.services, release.networks) = (BTreeMap::new(), BTreeMap::new());
            release.is_too_large = true;
            release.changes.push(TOO_LARGE.into());
        }
    }
    while releases.len() > MAX_RELEASES || (releases.len() > 1 && !room.fits(releases, files)) {
        releases.remove(first_to_drop(state, releases));
    }
    let needed: BTreeSet<_> = releases.iter().flat_map(|release| release.file_versions()).collect();
    files.retain(|file| needed.contains(&file.key()));
    *bytes = bytes_of(releases, files);
}

/// The position of the oldest release. The target of a rollback stays while another one can go.
fn first_to_drop(state: &State, releases: &[Arc<Release>]) -> usize {
    let earlier = releases.split_last().map_or(releases, |(_, earlier)| earlier);
    let is_target = if state.feature_level() >= RELEASE_RUNS_LEVEL {
        rollback_target(releases) == earlier.first().map(|oldest| oldest.number)
    } else {
        earlier.iter().rposition(|release| release.is_rollback_target()) == Some(0)
    };
    usize::from(earlier.len() > 1 && is_target)
}

fn bytes_of(releases: &[Arc<Release>], files: &[ReleasedFile]) -> usize {
    let needed: BTreeSet<_> = releases.iter().flat_map(|release| release.file_versions()).collect();
    let files = files.iter().filter(|file| needed.contains(&file.key())).map(size::of_released_file);
    releases.iter().map(|release| size::of_release(release)).chain(files).sum()
}

/// The space that one history may take.
struct Room<'s> {
    bytes: usize,
    /// `None` if the history needs no image of the cluster.
    images: Option<ImageRoom<'s>>,
}

impl<'s> Room<'s> {
    fn of(state: &'s State, history: &StackHistory) -> Self {
        let others = state.histories().filter(|other| other.stack != history.stack);
        let free = MAX_HISTORY_BYTES.saturating_sub(others.map(|other| other.bytes).sum());
        let has_images = history.releases.iter().any(|release| release.images().next().is_some());
        Self {
            bytes: free.min(MAX_HISTORY_BYTES / STACK_QUOTA_DIVISOR).max(history.bytes),
            images: has_images.then(|| ImageRoom::of(state, &history.stack)),
        }
    }

    fn fits(&self, releases: &[Arc<Release>], files: &[ReleasedFile]) -> bool {
        bytes_of(releases, files) <= self.bytes && self.images.as_ref().is_none_or(|room| room.fits(releases))
    }
}

/// The space for the images that only the releases of one stack need.
struct ImageRoom<'s> {
    state: &'s State,
    /// These images and their blobs are stored even without a release.
    needed: BTreeSet<&'s ImageRef>,
    needed_blobs: BTreeSet<Digest>,
    count: usize,
    bytes: u64,
}

impl<'s> ImageRoom<'s> {
    fn of(state: &'s State, stack: &str) -> Self {
        let kept = state.images().filter(|image| image.is_kept).map(|image| &image.reference);
        let needed: BTreeSet<_> =
            state.services().flat_map(|service| state.needed_images(service)).chain(kept).collect();
        let blobs = needed.iter().filter_map(|image| state.image(image)).flat_map(ClusterImage::blobs);
        let needed_blobs = blobs.map(|blob| blob.digest).collect();
        let count = MAX_IMAGES / IMAGE_SHARE_DIVISOR;
        let bytes = state.image_settings().storage_bytes / IMAGE_SHARE_DIVISOR as u64;
        let mut room = Self { state, needed, needed_blobs, count, bytes };
        let others = state.histories().filter(|other| *other.stack != *stack);
        let (taken_count, taken_bytes) = room.usage(others.flat_map(|other| &other.releases));
        let divisor = if state.deployer_stacks().contains(stack) { STACK_QUOTA_DIVISOR } else { 1 };
        room.count = count.saturating_sub(taken_count).min(count / divisor);
        room.bytes = bytes.saturating_sub(taken_bytes).min(bytes / divisor as u64);
        room
    }

    /// The number and the stored size of the images that only these releases need.
    fn usage<'r>(&self, releases: impl Iterator<Item = &'r Arc<Release>>) -> (usize, u64) {
        let images = releases.flat_map(|release| release.images());
        let images: BTreeSet<_> = images.filter(|image| !self.needed.contains(*image)).collect();
        let blobs = images.iter().filter_map(|image| self.state.image(image)).flat_map(ClusterImage::blobs);
        let blobs = blobs.filter(|blob| !self.needed_blobs.contains(&blob.digest));
        let sizes: BTreeMap<_, _> = blobs.map(|blob| (blob.digest, blob.stored_size)).collect();
        (images.len(), sizes.into_values().fold(0, u64::saturating_add))
    }

    fn fits(&self, releases: &[Arc<Release>]) -> bool {
        let (count, bytes) = self.usage(releases.iter());
        count <= self.count && bytes <= self.bytes
    }
}

/// Drops the history of each stack that has nothing left, unless a deploy is about to create a service there.
pub fn drop_removed_stacks(state: &mut State) {
    let services = state.services().map(|service| &service.stack);
    let networks = state.open_networks().map(|network| &network.stack);
    let owners = services.chain(networks).chain(state.files().map(|file| &file.stack));
    let stacks: BTreeSet<Arc<str>> = owners.flatten().cloned().collect();
    state.tables.histories.retain(|stack, history| {
        stacks.contains(stack)
            || history.running().is_some()
            || history.releases.last().is_some_and(|latest| may_continue(latest, stack))
    });
}

/// For a stack that has nothing left. A deploy removes no network, secret or config, so it was `stack rm` if the release had one.
fn may_continue(release: &Release, stack: &str) -> bool {
    let had_network = release.networks.values().any(|network| stack_name(&network.labels) == Some(stack));
    release.awaits_change() && !had_network && release.file_versions().is_empty()
}

/// If there are too many histories for a new one, drops the oldest one whose stack has no service.
pub fn make_room_for_stack(state: &mut State, stack: &str) {
    if state.histories().len() < MAX_HISTORIES || state.history(stack).is_some() {
        return;
    }
    let running: BTreeSet<_> = state.services().filter_map(|service| service.stack.clone()).collect();
    let idle = state.histories().filter(|history| !running.contains(&history.stack));
    let oldest = idle.min_by_key(|history| history.releases.last().map(|latest| latest.started_ms));
    if let Some(stack) = oldest.map(|history| Arc::clone(&history.stack)) {
        state.tables.histories.remove(&stack);
    }
}
