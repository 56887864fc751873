//! Looks up the images that the managers store, their users, and the room for more.

use crate::limits::{ADMIN_RESERVE_DIVISOR, STACK_QUOTA_DIVISOR};
use crate::{Refusal, Stage, State};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{Blob, ClusterImage, Digest, ImageRef, ImageSettings, NodeId, Purpose, Service};

/// How much of the image storage is in use, in compressed bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageUsage {
    pub bytes: u64,
    pub limit: u64,
}

impl ImageUsage {
    pub fn room(self) -> u64 {
        self.limit.saturating_sub(self.bytes)
    }

    /// Lowers the cluster's limit to the one that leaves admins their reserve.
    #[must_use]
    pub fn for_deployers(self) -> Self {
        Self { limit: self.limit - self.limit / ADMIN_RESERVE_DIVISOR as u64, ..self }
    }
}

impl State {
    /// Sorted by reference.
    pub fn images(&self) -> impl ExactSizeIterator<Item = &ClusterImage> {
        self.tables.images.values().map(|image| &**image)
    }

    pub fn image(&self, reference: &ImageRef) -> Option<&ClusterImage> {
        self.tables.images.get(reference).map(|image| &**image)
    }

    /// Finds the one image that a user names in order to remove it, among those of one stack or all.
    pub fn resolve_image(&self, text: &str, of_stack: Option<&str>) -> Result<&ClusterImage, Refusal> {
        let found: Vec<_> =
            self.images_of(of_stack).filter(|image| image.reference.is_named_by(text)).collect();
        match found.as_slice() {
            [] => Err(Refusal::ImageNotFound(text.into())),
            [image] if text.contains(image.reference.path()) => Ok(image),
            [image] => {
                Purpose::Change.check_prefix(text.trim_start_matches("sha256:"))?;
                Ok(image)
            }
            _ => Err(Refusal::AmbiguousImage { reference: text.into(), matches: found.len() }),
        }
    }

    pub(super) fn images_of<'s>(&'s self, stack: Option<&str>) -> impl Iterator<Item = &'s ClusterImage> {
        self.images().filter(move |image| stack.is_none() || image.stack.as_deref() == stack)
    }

    pub(crate) fn images_without<'s>(
        &'s self,
        stack: Option<&str>,
        removed: &[&ImageRef],
    ) -> impl Iterator<Item = &'s ClusterImage> {
        let removed: BTreeSet<_> = removed.iter().copied().collect();
        self.images_of(stack).filter(move |image| !removed.contains(&image.reference))
    }

    pub fn image_settings(&self) -> ImageSettings {
        self.cluster().map(|cluster| cluster.settings.images).unwrap_or_default()
    }

    /// The services that need each image, for their tasks or for a rollback. An image that only releases need has an empty list,
    /// and an unused image has no entry.
    pub fn image_users(&self) -> BTreeMap<&ImageRef, Vec<&Service>> {
        let mut users: BTreeMap<&ImageRef, Vec<&Service>> = BTreeMap::new();
        for service in self.services() {
            for reference in self.needed_images(service) {
                users.entry(reference).or_default().push(service);
            }
        }
        for release in self.histories().flat_map(|history| &history.releases) {
            for reference in release.images() {
                users.entry(reference).or_default();
            }
        }
        for reference in self.stages().flat_map(Stage::images) {
            users.entry(reference).or_default();
        }
        users
    }

    /// The images that the node's tasks need.
    pub fn images_of_node<'s>(&'s self, node: &'s NodeId) -> impl Iterator<Item = &'s ClusterImage> {
        let specs = self.tasks_on(node).filter_map(|task| self.service(&task.service)?.spec_of(task.version));
        specs.flat_map(|spec| &spec.images).filter_map(|reference| self.image(reference))
    }

    /// The blobs of one stack's images, or of all images.
    pub fn blobs(&self, of_stack: Option<&str>) -> BTreeMap<Digest, Blob> {
        self.blobs_without(of_stack, &[])
    }

    pub(crate) fn blobs_without(
        &self,
        of_stack: Option<&str>,
        removed: &[&ImageRef],
    ) -> BTreeMap<Digest, Blob> {
        self.images_without(of_stack, removed)
            .flat_map(ClusterImage::blobs)
            .map(|blob| (blob.digest, *blob))
            .collect()
    }

    /// The usage of the whole cluster, or of one stack with the quota of its deployers. A shared layer counts once.
    pub fn image_usage(&self, of_stack: Option<&str>) -> ImageUsage {
        self.image_usage_without(of_stack, &[])
    }

    /// The usage after the removal of some images.
    pub fn image_usage_without(&self, of_stack: Option<&str>, removed: &[&ImageRef]) -> ImageUsage {
        let blobs = self.blobs_without(of_stack, removed);
        let bytes = blobs.values().map(|blob| blob.stored_size).fold(0, u64::saturating_add);
        let divisor = if of_stack.is_some() { STACK_QUOTA_DIVISOR } else { 1 };
        ImageUsage { bytes, limit: self.image_settings().storage_bytes.div_ceil(divisor as u64) }
    }

    /// True if the cluster, or a stack with the quota of its deployers, uses more than half of its bytes or of its number of images.
    pub fn is_image_storage_half_full(&self, of_stack: Option<&str>) -> bool {
        let count = self.images_of(of_stack).count();
        let divisor = if of_stack.is_some() { STACK_QUOTA_DIVISOR } else { 1 };
        let usage = self.image_usage(of_stack);
        count > crate::limits::MAX_IMAGES / divisor / 2 || usage.bytes > usage.limit / 2
    }
}
