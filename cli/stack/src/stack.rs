//! A stack as its files describe it.

use crate::At;
use crate::backups::VolumeBackup;
use crate::build::{Build, ImageSource, OptionalBuild};
use crate::client_path::ClientPath;
use crate::declared_volumes::DeclaredVolume;
use crate::gate_labels::{replace_step_images, step_images};
use crate::origins::Origins;
use crate::problem::Problem;
use std::collections::BTreeMap;
use swarm_model::{BACKUP_LABEL_PREFIX, CANARY_LABEL, NetworkSpec, PRE_START_LABEL, SecretOrConfigKind};
use swarm_spec::{MountType, ServiceSpec, image};

#[derive(Debug, Clone, PartialEq)]
pub struct StackService {
    pub at: At,
    /// As in the file.
    pub key: String,
    /// With the stack's name.
    pub name: String,
    /// Empty for a service that has only `build`, until [`Self::set_image`] is called.
    pub image: String,
    pub source: ImageSource,
    /// Networks, secrets and configs are named, and have no IDs yet.
    pub spec: ServiceSpec,
    pub depends_on: Vec<Dependency>,
    pub client_paths: Vec<ClientPath>,
}

impl StackService {
    pub fn set_image(&mut self, image: String) {
        self.spec.labels.insert(IMAGE.to_owned(), image.clone());
        self.spec.task.container.image.clone_from(&image);
        self.image = image;
    }

    /// The images that its steps and mounts name.
    pub fn extra_images(&self) -> Vec<String> {
        let mounts = self.spec.task.container.mounts.iter().filter(|mount| mount.is_engine_image());
        mounts.map(|mount| mount.source.clone()).chain(step_images(&self.spec.labels)).collect()
    }

    /// Replaces one of the [`Self::extra_images`].
    pub fn replace_extra_image(&mut self, old: &str, new: &str) {
        replace_step_images(&mut self.spec.labels, |image| (image == old).then(|| new.to_owned()));
        for mount in &mut self.spec.task.container.mounts {
            if mount.kind == Some(MountType::Image) && mount.source == old {
                new.clone_into(&mut mount.source);
            }
        }
    }

    /// True if it has HTTP routes, under `x-ports` or as labels.
    pub fn has_routes(&self) -> bool {
        crate::route_labels::of_labels(&self.spec.labels).next().is_some()
    }

    /// The names of its networks.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &String> {
        self.spec.task.networks.iter().map(|attachment| &attachment.target)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dependency {
    /// The key of a service of the stack.
    pub service: String,
    pub condition: Condition,
    /// False for `required: false`: the service is deployed even if this one fails.
    pub is_required: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Started,
    Healthy,
    /// It is a job that completed successfully.
    Completed,
}

/// The label with the image as written in the file. The service itself may name a digest.
pub const IMAGE: &str = "com.docker.stack.image";

/// The label with the variables and optional env files that were missing, as a JSON list.
/// Older managers reject a deployer's unknown labels that begin with `swarm.`.
pub const DEFAULTS_LABEL: &str = "swarmd.defaults";
/// The label of a service whose files `COMPOSE_FILE` has chosen.
pub const FILES_LABEL: &str = "swarmd.files";
/// The label with the names of the variables from which the image was built, as a JSON list.
pub const BUILD_VARIABLES_LABEL: &str = "swarmd.build-variables";

#[derive(Debug, Clone, PartialEq)]
pub struct Stack {
    pub networks: Vec<StackNetwork>,
    pub files: Vec<StackSecretOrConfig>,
    /// Each service comes after those that it depends on.
    pub services: Vec<StackService>,
    /// The builds that the services need, by the key of the service that defines each.
    pub builds: BTreeMap<String, Build>,
    /// The canonical names of the images that `build` sections produce. The source is `Named` if this deploy ignores the section.
    pub build_names: BTreeMap<String, ImageSource>,
    /// The full names of the services that are left out because none of their profiles is active.
    pub inactive_services: Vec<String>,
    /// The top-level `volumes` that are named after a directory of the project, and that no service mounts by its key.
    pub project_volumes: Vec<DeclaredVolume>,
    /// For the volumes without an `x-backup` of their own.
    pub backup: Option<VolumeBackup>,
    /// By the key of the service.
    pub origins: BTreeMap<String, Origins>,
    /// The context that `x-context` names.
    pub context: Option<String>,
    /// Keys that have no effect, and variables without a value.
    pub notes: Vec<Problem>,
    /// The volumes that `backup` leaves out.
    pub warnings: Vec<Problem>,
    /// The names of the files, for the positions.
    pub sources: Vec<String>,
    /// The release that it comes from, for a rollback. Its specs are then complete, and it has no `sources`.
    pub restores: Option<u32>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct StackNetwork {
    pub at: At,
    pub name: String,
    /// `None` for an external network, which must exist already.
    pub spec: Option<NetworkSpec>,
}

/// A secret or config.
#[derive(Debug, Clone, PartialEq)]
pub struct StackSecretOrConfig {
    pub at: At,
    pub kind: SecretOrConfigKind,
    pub name: String,
    /// `None` for an external secret or config, which must exist already.
    pub contents: Option<Contents>,
}

#[derive(Clone, PartialEq)]
pub struct Contents {
    pub data: ContentData,
    pub labels: BTreeMap<String, String>,
    pub is_template: bool,
}

#[derive(Clone, PartialEq)]
pub enum ContentData {
    Bytes(Vec<u8>),
    /// The data that it had in a release, which only the managers have.
    Released {
        stack: String,
        number: u32,
        /// It has the same data now.
        is_current: bool,
    },
}

impl ContentData {
    /// `None` for the data of a release.
    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Released { .. } => None,
        }
    }
}

impl std::fmt::Debug for Contents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Contents(…)")
    }
}

impl Stack {
    /// `current` returns the image of the deployed service with a full name.
    pub fn optional_builds(&self, current: impl Fn(&str) -> Option<String>) -> Vec<OptionalBuild> {
        let mut builds = Vec::new();
        for (name, _) in self.build_names.iter().filter(|(_, source)| **source == ImageSource::Named) {
            let users = self.services.iter().filter(|service| image::canonical(&service.image) == *name);
            let running = users.filter_map(|user| Some((user.name.clone(), current(&user.name)?)));
            builds.push(OptionalBuild { image: name.clone(), running: running.collect() });
        }
        builds
    }

    /// The deploy neither changes nor prunes this service. Its key must be its name, as in a release.
    pub fn leave_out(&mut self, name: String) {
        self.services.retain(|service| service.name != name);
        self.services.iter_mut().for_each(|service| service.depends_on.retain(|other| other.service != name));
        self.inactive_services.push(name);
    }

    pub fn has_backups(&self) -> bool {
        self.services
            .iter()
            .flat_map(|service| service.spec.labels.keys())
            .any(|label| label.starts_with(BACKUP_LABEL_PREFIX))
    }

    /// True if the files have an `x-backup`, even if it covers no volume yet.
    pub fn asks_for_backups(&self) -> bool {
        let mut declared = self.project_volumes.iter();
        self.backup.is_some() || self.has_backups() || declared.any(|volume| volume.backup.backup().is_some())
    }

    /// True if a setting uses an unset variable or a missing env file.
    pub fn has_gaps(&self) -> bool {
        self.origins.values().any(|origins| !origins.gaps.is_empty())
    }

    /// True if a service has a hook or canaries.
    pub fn has_gates(&self) -> bool {
        let mut labels = self.services.iter().flat_map(|service| service.spec.labels.keys());
        labels.any(|label| [PRE_START_LABEL, CANARY_LABEL].contains(&label.as_str()))
    }

    /// For example, `compose.yml:3:5: unknown key replicas`.
    pub fn show(sources: &[String], problem: &Problem) -> String {
        let At { file, line, column } = problem.at;
        let Some(name) = sources.get(file) else { return problem.text.clone() };
        format!("{name}:{line}:{column}: {}", problem.text)
    }
}
