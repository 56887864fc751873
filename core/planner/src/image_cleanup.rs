//! Decides when the leader removes the record of an image that no service uses.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{ClusterImage, ImageRef, Revision};
use swarm_state::{Command, IMAGE_CLAIM_MS, State};

/// The longest retention while the storage is more than half full, so that unused images leave room for deploys.
const CROWDED_RETENTION_MS: u64 = IMAGE_CLAIM_MS;

/// Remembers since when each image has been unused. It lives as long as the leadership, so an election only delays a removal.
#[derive(Debug, Default)]
pub struct ImageCleanup {
    /// A push gives an image a new revision, which restarts its retention.
    unused_since_ms: BTreeMap<(ImageRef, Revision), u64>,
}

impl ImageCleanup {
    /// Returns the removals that are due. `steady_ms` comes from a clock that never jumps.
    pub fn plan(&mut self, state: &State, steady_ms: u64) -> Vec<Command> {
        let earlier = core::mem::take(&mut self.unused_since_ms);
        if state.images().all(|image| image.is_kept) {
            return Vec::new();
        }
        let (users, retention_ms) = (state.image_users(), state.image_settings().retention_ms);
        let (mut due, mut due_if_crowded) = (Vec::new(), Vec::new());
        for image in state.images().filter(|image| !image.is_kept && !users.contains_key(&image.reference)) {
            let key = (image.reference.clone(), image.revision);
            let since_ms = earlier.get(&key).copied().unwrap_or(steady_ms);
            self.unused_since_ms.insert(key, since_ms);
            let unused_ms = steady_ms.saturating_sub(since_ms);
            if unused_ms >= retention_ms {
                due.push(image);
            } else if unused_ms >= CROWDED_RETENTION_MS {
                due_if_crowded.push(image);
            }
        }
        due.extend(in_crowded_storage(state, due_if_crowded));
        due.into_iter().map(removal).collect()
    }
}

/// Keeps the images that count toward a limit which is more than half used: the cluster's, or the quota of their stack.
fn in_crowded_storage<'s>(state: &State, mut images: Vec<&'s ClusterImage>) -> Vec<&'s ClusterImage> {
    if images.is_empty() || state.is_image_storage_half_full(None) {
        return images;
    }
    let stacks: BTreeSet<&str> = images.iter().copied().filter_map(|image| image.stack.as_deref()).collect();
    let mut crowded = state.deployer_stacks();
    crowded.retain(|stack| stacks.contains(stack) && state.is_image_storage_half_full(Some(*stack)));
    images.retain(|image| image.stack.as_deref().is_some_and(|stack| crowded.contains(stack)));
    images
}

fn removal(image: &ClusterImage) -> Command {
    Command::RemoveImage { reference: image.reference.clone(), if_revision: Some(image.revision) }
}
