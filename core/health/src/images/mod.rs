//! Counts the managers' copies of images, decides whether a manager may depart, and finds problems of the image storage.

mod findings;
#[cfg(test)]
mod tests;

use crate::name_some;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
pub use findings::{ImageFacts, StorageFacts, image_findings};
use swarm_model::{ImageRef, NodeId, majority};

/// The maximum number of images or services that a sentence names.
const MAX_NAMED: usize = 5;

/// The responses of all voting managers.
#[derive(Debug, Clone, Default)]
pub struct ImageCopies {
    /// The images that had a record when the managers were asked.
    pub images: Vec<ImageRef>,
    /// Those of `images` that only await the cleanup. No departure waits for them.
    pub unused: BTreeSet<ImageRef>,
    pub managers: Vec<ManagerCopies>,
}

#[derive(Debug, Clone)]
pub struct ManagerCopies {
    pub node: NodeId,
    pub hostname: String,
    /// True if it was demoted, and is still a member of Raft.
    pub is_demoted: bool,
    /// `None` if it did not respond.
    pub missing: Option<BTreeSet<ImageRef>>,
    /// Why it cannot fetch the missing images. May be empty.
    pub obstacle: String,
}

impl ManagerCopies {
    fn has(&self, image: &ImageRef) -> bool {
        self.missing.as_ref().is_some_and(|missing| !missing.contains(image))
    }

    fn lacks(&self, image: &ImageRef) -> bool {
        self.missing.as_ref().is_some_and(|missing| missing.contains(image))
    }
}

impl ImageCopies {
    /// The number of responding managers that have all blobs of the image.
    pub fn copies(&self, image: &ImageRef) -> usize {
        self.managers.iter().filter(|manager| manager.has(image)).count()
    }

    /// Says why a manager must stay, as a clause: it has images that no majority of the remaining managers has. `None` if it may depart.
    ///
    /// `is_running`: the caller has other evidence that the manager runs. It then does not count as dead because of one late response.
    pub fn reason_to_stay(&self, node: NodeId, is_running: bool) -> Option<String> {
        let departing = self.managers.iter().find(|manager| manager.node == node)?;
        let is_dead = departing.missing.is_none() && !is_running;
        if is_dead || self.remaining(node).next().is_none() {
            return None;
        }
        let needed = self.images.iter().filter(|image| !self.unused.contains(*image));
        let held: Vec<&ImageRef> =
            needed.filter(|image| !departing.lacks(image) && self.is_scarce(image, node)).collect();
        if held.is_empty() {
            return None;
        }
        let mut reason = format!("no majority of the remaining managers has {} yet", name_images(&held));
        for other in self.remaining(node).filter(|other| !other.obstacle.is_empty()) {
            reason += &format!(" ({}: {})", other.hostname, other.obstacle);
        }
        Some(reason)
    }

    /// True if a majority of the managers that remain without this one has responded.
    pub fn has_majority_without(&self, node: NodeId) -> bool {
        let responding = self.remaining(node).filter(|other| other.missing.is_some()).count();
        responding >= majority(self.remaining(node).count())
    }

    /// True if a majority of the managers that remain without this one has confirmed every image.
    pub fn are_safe_without(&self, node: NodeId) -> bool {
        !self.images.iter().any(|image| self.is_scarce(image, node))
    }

    fn is_scarce(&self, image: &ImageRef, departing: NodeId) -> bool {
        let copies = self.remaining(departing).filter(|other| other.has(image)).count();
        copies < majority(self.remaining(departing).count())
    }

    fn remaining(&self, departing: NodeId) -> impl Iterator<Item = &ManagerCopies> {
        self.managers.iter().filter(move |manager| manager.node != departing && !manager.is_demoted)
    }
}

/// `image shop/web@0123456789ab`, or `images …`.
fn name_images(images: &[&ImageRef]) -> String {
    let short = |image: &&ImageRef| image.short();
    let names: Vec<String> = images.iter().map(short).collect();
    let noun = if names.len() == 1 { "image" } else { "images" };
    format!("{noun} {}", name_some(names.iter().map(String::as_str), MAX_NAMED))
}
