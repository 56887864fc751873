//! Decides whether a service with both `build` and `image` must be built, from what the cluster runs and the registry says.

use std::collections::BTreeMap;
use swarm_model::ImageRef;
use swarm_spec::{Registry, image};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BuildReason {
    PullPolicy,
    /// The registry's image may be older than the code that runs.
    RunsBuiltImage,
    ExistsNowhere,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BuildNeed {
    None,
    RunsBuiltImage,
    /// The nodes and the registry must be asked.
    IfMissing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryFailure {
    Missing,
    Denied,
    Unreachable,
}

/// An image that a service names beside its `build`.
pub struct OptionalBuild {
    /// Canonical.
    pub image: String,
    /// The current images of the services that name it, by their full names.
    pub running: BTreeMap<String, String>,
}

impl OptionalBuild {
    pub fn need(&self) -> BuildNeed {
        // A digest asks for exactly one image, and an invalid name often comes from an unset variable.
        if image::digest(&self.image).is_some() || !image::is_valid(&self.image) {
            BuildNeed::None
        } else if self.running.values().any(|running| ImageRef::is_meant_by(running)) {
            BuildNeed::RunsBuiltImage
        } else if self.pulled().any(|pulled| image::has_same_tag(pulled, &self.image)) {
            BuildNeed::None
        } else {
            BuildNeed::IfMissing
        }
    }

    /// An outage or a forgotten login must not turn a deploy from a registry into one of the working directory.
    pub fn is_missing_after(&self, failure: RegistryFailure) -> bool {
        let has_repository =
            self.pulled().any(|pulled| image::repository(pulled) == image::repository(&self.image));
        match failure {
            RegistryFailure::Missing => true,
            // Docker Hub does not tell an unknown repository from a private one.
            RegistryFailure::Denied => !has_repository && Registry::of_image(&self.image).is_docker_hub(),
            // Nobody can push to a name without a registry or an account.
            RegistryFailure::Unreachable => !has_repository && !self.image.contains('/'),
        }
    }

    fn pulled(&self) -> impl Iterator<Item = &String> {
        self.running.values().filter(|running| image::digest(running).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(image: &str, running: &str) -> OptionalBuild {
        OptionalBuild { image: image.into(), running: [("shop_web".into(), running.into())].into() }
    }

    #[test]
    fn only_a_digest_replaces_a_built_image() {
        let built = "cluster.invalid/shop/web@sha256:ab";
        assert_eq!(build("app:1", built).need(), BuildNeed::RunsBuiltImage);
        assert_eq!(build("app:1@sha256:cd", built).need(), BuildNeed::None);
        assert_eq!(build("app:1", "app:1@sha256:cd").need(), BuildNeed::None);
        assert_eq!(build("app:2", "app:1@sha256:cd").need(), BuildNeed::IfMissing);
    }

    #[test]
    fn outage_or_missing_login_does_not_cause_a_build() {
        let failures = [RegistryFailure::Missing, RegistryFailure::Denied, RegistryFailure::Unreachable];
        for (image, running, expected) in [
            ("app:2", "", [true, true, true]),
            ("team/app:2", "", [true, true, false]),
            ("team/app:2", "team/app:1@sha256:ab", [true, false, false]),
            ("registry.test/app:2", "", [true, false, false]),
        ] {
            assert_eq!(
                failures.map(|failure| build(image, running).is_missing_after(failure)),
                expected,
                "{image}"
            );
        }
    }
}
