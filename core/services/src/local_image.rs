//! Decides whether a node may replace or remove an image that it has.
//!
//! Pulling a tag overwrites the host's image of that name. An image that a user has built, loaded or tagged there may exist nowhere else.

use alloc::string::String;
use swarm_spec::image;

/// An image on the node, under the name that a service gives.
#[derive(Debug, Clone, Copy)]
pub struct LocalImage<'a> {
    pub name: &'a str,
    pub id: &'a str,
    /// From the engine. Each is `REPOSITORY@DIGEST`.
    pub repo_digests: &'a [String],
}

impl LocalImage<'_> {
    /// True if the name still refers to the image that the node pulled. `pulled_id` is empty if an older release pulled it.
    pub fn is_pulled(&self, pulled_id: &str) -> bool {
        if pulled_id.is_empty() { self.is_in_registry() } else { pulled_id == self.id }
    }

    /// True if the node should ask the registry for a newer image of this name. `is_forced`: the task is the first after an `update --force`.
    pub fn may_refresh(&self, pulled_id: Option<&str>, is_forced: bool) -> bool {
        let is_tag = image::digest(self.name).is_none() && !self.name.starts_with("sha256:");
        let was_pulled_by_node = pulled_id.is_some_and(|id| self.is_pulled(id));
        let may_be_replaced = was_pulled_by_node || (is_forced && self.is_in_registry());
        is_tag && may_be_replaced
    }

    /// True if the image is known to have been pulled from its repository, or pushed there. With containerd's image store, every image has
    /// its own ID as a digest, which proves nothing.
    fn is_in_registry(&self) -> bool {
        let is_proof = |known: &String| {
            image::repository(known) == image::repository(self.name) && image::digest(known) != Some(self.id)
        };
        image::digest(self.name).is_some() || self.repo_digests.iter().any(is_proof)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_is_refreshed_only_if_no_image_of_a_user_is_overwritten() {
        let (pushed, own_id, other_repository) = ("app@sha256:d", "app@sha256:1", "base@sha256:d");
        for (situation, repo_digest, pulled_id, expected) in [
            ("built here", None, None, [false, false]),
            ("built here, with containerd's store", Some(own_id), None, [false, false]),
            ("tagged here", Some(other_repository), None, [false, false]),
            ("built over a pulled image", None, Some("sha256:0"), [false, false]),
            ("built over an image that an older release pulled", None, Some(""), [false, false]),
            ("pulled or pushed by a user", Some(pushed), None, [false, true]),
            ("pulled by the node", Some(own_id), Some("sha256:1"), [true, true]),
            ("pulled by an older release", Some(pushed), Some(""), [true, true]),
        ] {
            let repo_digests = alloc::vec::Vec::from_iter(repo_digest.map(String::from));
            let local =
                LocalImage { name: "docker.io/library/app:1", id: "sha256:1", repo_digests: &repo_digests };
            assert_eq!(
                [false, true].map(|is_forced| local.may_refresh(pulled_id, is_forced)),
                expected,
                "{situation}"
            );
        }
    }

    #[test]
    fn digest_or_id_is_never_refreshed() {
        let names = ["nginx", "nginx:1.27", "nginx:1.27@sha256:0a1b", "sha256:0a1b"];
        let may_refresh = |name| LocalImage { name, id: "1", repo_digests: &[] }.may_refresh(Some("1"), true);
        assert_eq!(names.map(may_refresh), [true, true, false, false]);
    }
}
