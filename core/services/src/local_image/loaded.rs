//! Tracks the images that a node has loaded from the managers.
//!
//! The node owns only its tag of such an image, and removes only that tag. The engine keeps the image while it has another name, so neither
//! a user's tags nor the engine's events need to be tracked.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{Digest, ImageRef};

/// The name under which a node's engine knows a spec's image.
pub fn engine_image_name(image: &str) -> String {
    image.parse::<ImageRef>().map_or_else(|_| image.into(), |reference| reference.local_tag())
}

/// By local tag.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedImages(BTreeMap<String, LoadedImage>);

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct LoadedImage {
    /// Set once the engine has created a container from the image, and that container is gone again.
    proven_id: Option<String>,
    /// Lowest first. Empty if the node has found the tag without a record.
    layers: Vec<Digest>,
    /// True if a user had the image without any name, so that removing the tag would remove the user's image.
    is_claimed: bool,
    /// True if no task needed the image at the last regular cleanup.
    #[serde(skip)]
    was_unneeded: bool,
}

impl LoadedImages {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn proven_id(&self, tag: &str) -> Option<&str> {
        self.0.get(tag)?.proven_id.as_deref()
    }

    /// The tag of the proven image that has most of the lowest `layers`, and how many it has.
    pub fn best_base(&self, layers: &[Digest]) -> Option<(String, usize)> {
        let shared =
            |image: &LoadedImage| image.layers.iter().zip(layers).take_while(|(a, b)| a == b).count();
        let proven = self.0.iter().filter(|(_, image)| image.proven_id.is_some());
        let (tag, count) = proven.map(|(tag, image)| (tag, shared(image))).max_by_key(|(_, count)| *count)?;
        (count > 0).then(|| (tag.clone(), count))
    }

    /// Call this, and save the record, before the engine loads the image.
    pub fn note_loading(&mut self, tag: &str, layers: Vec<Digest>, is_claimed: bool) {
        let image = self.0.entry(tag.into()).or_default();
        *image = LoadedImage { layers, is_claimed: is_claimed || image.is_claimed, ..LoadedImage::default() };
    }

    /// `None`: the image needs a proof.
    pub fn note_proof(&mut self, tag: &str, id: Option<String>) {
        self.0.entry(tag.into()).or_default().proven_id = id;
    }

    /// Call this when the host no longer has the tag.
    pub fn forget(&mut self, tag: &str) {
        self.0.remove(tag);
    }

    /// The tags that are not in `needed`, and that the node may remove.
    pub fn unneeded(&self, needed: &BTreeSet<String>) -> Vec<String> {
        let unneeded = self.0.iter().filter(|(tag, image)| !image.is_claimed && !needed.contains(*tag));
        unneeded.map(|(tag, _)| tag.clone()).collect()
    }

    /// Like [`Self::unneeded`], but only the tags that were also unneeded at the previous call.
    pub fn still_unneeded(&mut self, needed: &BTreeSet<String>) -> Vec<String> {
        let mut tags = self.unneeded(needed);
        tags.retain(|tag| self.0.get(tag).is_some_and(|image| image.was_unneeded));
        for (tag, image) in &mut self.0 {
            image.was_unneeded = !needed.contains(tag);
        }
        tags
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PulledImages;

    fn layers(letters: &str) -> Vec<Digest> {
        letters.bytes().map(|letter| Digest([letter; 32])).collect()
    }

    #[test]
    fn only_the_lowest_layers_of_a_proven_image_are_reused() {
        let mut loaded = LoadedImages::default();
        for (tag, is_proven) in [("a", true), ("abxd", true), ("abcd", false)] {
            loaded.note_loading(tag, layers(tag), false);
            loaded.note_proof(tag, is_proven.then(|| "id".into()));
        }
        assert_eq!(loaded.best_base(&layers("abcd")), Some(("abxd".into(), 2)));
        assert_eq!(loaded.best_base(&layers("xb")), None);
    }

    #[test]
    fn second_cleanup_removes_a_tag_unless_a_task_or_user_needs_it() {
        let mut loaded = LoadedImages::default();
        for (tag, is_claimed) in [("old", false), ("needed", false), ("user", true), ("user", false)] {
            loaded.note_loading(tag, Vec::new(), is_claimed);
        }
        let needed = BTreeSet::from(["needed".into()]);
        assert!(loaded.still_unneeded(&needed).is_empty());
        assert_eq!(loaded.still_unneeded(&needed), ["old"]);
    }

    #[test]
    fn record_without_loads_is_read() {
        assert!(PulledImages::parse(r#"{"images":{},"forced_updates":[]}"#, 0).unwrap().is_empty());
    }
}
