//! Decides whether a node may replace or remove an image that it has.
//!
//! Pulling a tag overwrites the host's image of that name, and removing an image removes its tags. An image that a user has built, loaded or
//! tagged there may exist nowhere else. So the node records its own pulls by image ID, and keeps an image whenever a user may want it.

mod loaded;

pub use loaded::{LoadedImages, engine_image_name};

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use swarm_model::{AssignedTask, ImageRef, ServiceId};
use swarm_spec::{TaskTemplate, image};

/// Forgetting a forced update costs only a longer wait for a registry that is down.
const MAX_FORCED_UPDATES: usize = 256;

/// An image on the node, as the engine describes it.
#[derive(Debug, Clone, Default)]
pub struct LocalImage {
    pub id: String,
    pub tags: Vec<String>,
    /// Each is `REPOSITORY@DIGEST`.
    pub digests: Vec<String>,
    /// The repositories that the image was pulled from or pushed to. Only newer engines report them.
    pub sources: Vec<String>,
    /// When it was last tagged, in milliseconds since 1970.
    pub tagged_ms: u64,
}

impl LocalImage {
    /// True if the node has the image only from the managers. An image that was also pulled by digest has no tag to show for that.
    pub fn has_only_cluster_names(&self) -> bool {
        !self.tags.is_empty() && self.tags.iter().chain(&self.digests).all(|name| ImageRef::is_meant_by(name))
    }

    /// True if the image is known to have been pulled from the repository of `name`, or pushed there. With containerd's image store, every
    /// image has its own ID as a digest, which proves nothing.
    fn is_in_repository_of(&self, name: &str) -> bool {
        let digests = self.digests.iter().filter(|known| image::digest(known) != Some(self.id.as_str()));
        digests.chain(&self.sources).any(|known| image::repository(known) == image::repository(name))
    }
}

/// True if the task has ended and no longer needs its image. A task that ends by itself, such as the run of a job, stays wanted. It keeps
/// its image for the next run, until the node has a later task in its slot. So does a run that was stopped because it failed or timed out:
/// its container has the log.
pub fn is_replaced<'a>(task: &AssignedTask, on_node: impl IntoIterator<Item = &'a AssignedTask>) -> bool {
    let is_kept = |task: &AssignedTask| task.wanted || task.is_job;
    let is_successor = |other: &AssignedTask| {
        is_kept(other)
            && (other.service, other.slot) == (task.service, task.slot)
            && other.status.since_ms > task.status.since_ms
    };
    task.status.state.is_final() && (!is_kept(task) || on_node.into_iter().any(is_successor))
}

/// Why a task needs an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImageUse {
    /// The task has had the image before, for example until its container crashed or its host rebooted.
    Restart,
    NewTask,
    /// The task is the node's first after a `service update --force`.
    ForcedUpdate,
}

impl ImageUse {
    /// How long a task waits for the registry's first response before it uses the node's copy. `None`: until the pull fails.
    pub fn registry_wait(self) -> Option<Duration> {
        match self {
            Self::Restart => Some(Duration::from_secs(2)),
            Self::NewTask => Some(Duration::from_secs(10)),
            Self::ForcedUpdate => None,
        }
    }
}

/// The request of one `service update --force` for one image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedUpdate {
    pub service: ServiceId,
    /// The `ForceUpdate` of the service's template. Each forced update increments it, starting from 0.
    pub counter: u64,
    pub image: String,
}

/// A pull that the node has completed.
#[derive(Debug, Clone, Copy)]
pub struct CompletedPull<'a> {
    pub name: &'a str,
    /// The image that had this name before.
    pub replaced: Option<&'a LocalImage>,
    pub id: &'a str,
    /// False if the host may have had an image with this ID before.
    pub is_new: bool,
}

/// What a node has pulled for its tasks. The node keeps this in a file.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulledImages {
    /// By ID.
    images: BTreeMap<String, PulledImage>,
    /// The updates for which the node has asked the registry, oldest first.
    forced_updates: VecDeque<ForcedUpdate>,
    /// The images that came from the managers.
    #[serde(default)]
    pub loaded: LoadedImages,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct PulledImage {
    /// The canonical names under which the node has pulled it.
    names: BTreeSet<String>,
    /// The repositories of the names that have moved on to newer images. The classic image store keeps a digest for each.
    #[serde(default)]
    former_repositories: BTreeSet<String>,
    /// When a pull of the node last changed or confirmed its names, in milliseconds since 1970. Anything later was done by a user.
    pulled_ms: u64,
    /// True if a user has also pulled, tagged, built, loaded or pushed this image.
    is_claimed: bool,
    /// True if the image has taken over a tag of a user. It can be removed only after the tag has moved on.
    has_user_tag: bool,
    /// True if no task needed the image at the last regular cleanup.
    #[serde(skip)]
    was_unneeded: bool,
}

impl PulledImages {
    /// Reads JSON, or the lines `NAME ID` that older releases last wrote at `written_ms`. A name without an ID proves nothing, and is skipped.
    pub fn parse(text: &str, written_ms: u64) -> Result<Self, serde_json::Error> {
        if text.starts_with('{') {
            return serde_json::from_str(text);
        }
        let mut pulled = Self::default();
        for (name, id) in
            text.lines().filter_map(|line| line.split_once(' ')).filter(|(_, id)| !id.is_empty())
        {
            pulled.note_pull(CompletedPull { name, replaced: None, id, is_new: true }, written_ms);
        }
        Ok(pulled)
    }

    pub fn is_empty(&self) -> bool {
        self.images.is_empty() && self.loaded.is_empty()
    }

    /// The names under which the node has pulled this image.
    pub fn names(&self, id: &str) -> Vec<String> {
        self.images.get(id).into_iter().flat_map(|pulled| &pulled.names).cloned().collect()
    }

    /// Like [`Self::names`], and with the digests that the image's former names have left.
    pub fn references(&self, local: &LocalImage) -> Vec<String> {
        let Some(pulled) = self.images.get(&local.id) else { return Vec::new() };
        let digests = local
            .digests
            .iter()
            .filter(|digest| pulled.former_repositories.contains(&image::repository(digest)));
        pulled.names.iter().chain(digests).cloned().collect()
    }

    /// `is_first_fetch`: the task has not had the image yet.
    pub fn image_use(&self, update: &ForcedUpdate, is_first_fetch: bool) -> ImageUse {
        if !is_first_fetch {
            ImageUse::Restart
        } else if update.counter > 0 && !self.forced_updates.contains(update) {
            ImageUse::ForcedUpdate
        } else {
            ImageUse::NewTask
        }
    }

    /// Call this when the node has asked the registry for a forced update.
    pub fn note_forced_update(&mut self, update: ForcedUpdate) {
        self.forced_updates.push_back(update);
        if self.forced_updates.len() > MAX_FORCED_UPDATES {
            self.forced_updates.pop_front();
        }
    }

    /// Forgets the forced updates that no wanted task has. A rollback restores the earlier counter, so the next forced update repeats the
    /// counter of the one that was rolled back.
    pub fn forget_ended_updates<'a>(&mut self, on_node: impl Iterator<Item = &'a AssignedTask> + Clone) {
        self.forced_updates.retain(|update| {
            let mut tasks = on_node.clone().filter(|task| task.wanted && task.service == update.service);
            // A locked manager lacks the specs of its tasks.
            tasks.any(|task| {
                TaskTemplate::parse(&task.template)
                    .ok()
                    .is_none_or(|template| template.force_update == update.counter)
            })
        });
    }

    /// True if the node should ask the registry for a newer image of this name.
    pub fn may_refresh(&self, name: &str, local: &LocalImage, image_use: ImageUse) -> bool {
        let is_tag = image::digest(name).is_none() && !name.starts_with("sha256:");
        let was_pulled_by_node = self.names(&local.id).contains(&image::canonical(name));
        let is_forced = image_use == ImageUse::ForcedUpdate;
        is_tag && (was_pulled_by_node || (is_forced && local.is_in_repository_of(name)))
    }

    pub fn note_pull(&mut self, pull: CompletedPull<'_>, now_ms: u64) {
        let name = image::canonical(pull.name);
        let mut has_user_tag = false;
        if let Some(replaced) = pull.replaced {
            // This pull hides when a user has last tagged the image.
            self.claim(&replaced.id, replaced.tagged_ms);
            let known = self.images.get(&replaced.id);
            if known.is_none() && replaced.id == pull.id {
                return;
            }
            has_user_tag = known.is_none_or(|known| known.is_claimed || known.has_user_tag);
        }
        for previous in self.images.values_mut() {
            if previous.names.remove(&name) {
                previous.former_repositories.insert(image::repository(&name));
                previous.pulled_ms = now_ms;
            }
        }
        let unknown = PulledImage { is_claimed: !pull.is_new, ..PulledImage::default() };
        let pulled = self.images.entry(pull.id.into()).or_insert(unknown);
        pulled.names.insert(name);
        pulled.pulled_ms = now_ms;
        pulled.has_user_tag |= has_user_tag;
    }

    /// Call this when a client of the engine has pulled, tagged or pushed an image at this time. True if the image is now kept for a user.
    pub fn claim(&mut self, id: &str, at_ms: u64) -> bool {
        let Some(pulled) = self.images.get_mut(id) else { return false };
        let is_new_claim = !pulled.is_claimed && at_ms > pulled.pulled_ms;
        pulled.is_claimed |= is_new_claim;
        is_new_claim
    }

    /// Call this when the host no longer has the image.
    pub fn forget(&mut self, id: &str) {
        self.images.remove(id);
    }

    /// The IDs of the images that are not in `needed`.
    pub fn unneeded(&self, needed: &BTreeSet<String>) -> Vec<String> {
        self.images.keys().filter(|id| !needed.contains(*id)).cloned().collect()
    }

    /// Like [`Self::unneeded`], but only the images that were also unneeded at the previous call.
    pub fn still_unneeded(&mut self, needed: &BTreeSet<String>) -> Vec<String> {
        let mut unneeded = Vec::new();
        for (id, PulledImage { was_unneeded, .. }) in &mut self.images {
            let is_unneeded = !needed.contains(id);
            if *was_unneeded && is_unneeded {
                unneeded.push(id.clone());
            }
            *was_unneeded = is_unneeded;
        }
        unneeded
    }

    /// True if the image and all its tags are on the host only because the node has pulled them.
    pub fn may_remove(&self, local: &LocalImage) -> bool {
        let Some(pulled) = self.images.get(&local.id) else { return false };
        let has_only_own_tags = !pulled.has_user_tag
            && local.tagged_ms <= pulled.pulled_ms
            && local.tags.iter().all(|tag| pulled.names.contains(&image::canonical(tag)));
        // The containerd image store also sets the time when an image loses its last tag.
        !pulled.is_claimed && (local.tags.is_empty() || has_only_own_tags)
    }
}

#[cfg(test)]
mod tests;
