//! Finds the bind mounts that name a path of the client, and decides which of them travel with the release or become volumes.

mod copies;
mod decide;
mod plan;
mod volumes;

pub use crate::client_path::{Anchor, ClientPath, IfMissing};
pub use copies::{CopyRule, WrittenPaths};
pub use decide::{Circumstances, OnClient, OnNodes};
pub use plan::{MountPlan, Outcome};
pub use swarm_services::{InitialDirectory, Ownership};
pub use volumes::{ProjectVolumes, Subpaths};

use crate::backups::BackupSetting;
use crate::declared_volumes::DeclaredVolume;
use crate::stack::{Stack, StackService};
use swarm_spec::{MountType, ServiceSpec, is_within};

/// One service's mount of a [`ClientPath`].
#[derive(Debug, Clone, Copy)]
pub struct ProjectMount<'s> {
    pub service: &'s StackService,
    pub path: &'s ClientPath,
    pub is_read_only: bool,
    /// True if any service of the stack mounts the same path without `:ro`.
    has_writer: bool,
    backup: PathBackup,
}

/// What the stack's `x-backup` keys say about a path of the project.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PathBackup {
    /// It would be backed up as a volume.
    Covered,
    /// Only other data of the stack is backed up.
    Overlooked,
    Unwanted,
}

impl ProjectMount<'_> {
    fn key(&self) -> plan::MountKey {
        (self.service.name.clone(), self.path.target.clone())
    }

    fn has_volume_in(&self, spec: &ServiceSpec, volume: &str) -> bool {
        spec.task
            .container
            .mounts
            .iter()
            .any(|mount| mount.target == self.path.target && mount.source == volume)
    }

    fn is_bound_in(&self, spec: &ServiceSpec) -> bool {
        spec.task.container.mounts.iter().any(|mount| self.path.is_source_of(mount))
    }

    /// The path that a deploy from another directory or machine has bound to the same target.
    fn other_source_in<'d>(&self, spec: &'d ServiceSpec) -> Option<&'d str> {
        let mount = spec.task.container.mounts.iter().find(|mount| mount.target == self.path.target)?;
        let is_other = mount.kind == Some(MountType::Bind) && !self.path.is_source_of(mount);
        is_other.then_some(mount.source.as_str())
    }

    pub fn is_shipped_in(&self, spec: &ServiceSpec) -> bool {
        spec.task
            .project_files()
            .any(|(target, files)| target == self.path.target || files.path == self.path.name)
    }
}

impl Stack {
    /// In the order of the files.
    pub fn project_mounts(&self) -> Vec<ProjectMount<'_>> {
        let mut found = Vec::new();
        for service in &self.services {
            for mount in &service.spec.task.container.mounts {
                let path = service
                    .client_paths
                    .iter()
                    .rfind(|path| path.target == mount.target && path.is_source_of(mount));
                found.extend(path.map(|path| ProjectMount {
                    service,
                    path,
                    is_read_only: mount.read_only,
                    has_writer: self.writes_to(path),
                    backup: self.backup_of(&path.name),
                }));
            }
        }
        found.sort_by_key(|mount| mount.path.at);
        found
    }

    /// The service, and those that share data with it, also through others.
    pub fn sharing_with<'s>(&'s self, first: &'s StackService) -> Vec<&'s StackService> {
        let mut others = Vec::from_iter(self.services.iter().filter(|other| other.name != first.name));
        let mut pending = vec![first];
        let mut found = Vec::new();
        while let Some(service) = pending.pop() {
            pending.extend(
                others.extract_if(.., |other| writes_for(service, other) || writes_for(other, service)),
            );
            found.push(service);
        }
        found
    }

    fn backup_of(&self, path: &str) -> PathBackup {
        match setting_above(&self.project_volumes, path) {
            BackupSetting::On(_) => PathBackup::Covered,
            BackupSetting::Unset if self.backup.is_some() => PathBackup::Covered,
            BackupSetting::Unset if self.asks_for_backups() => PathBackup::Overlooked,
            BackupSetting::Unset | BackupSetting::Off => PathBackup::Unwanted,
        }
    }

    fn writes_to(&self, path: &ClientPath) -> bool {
        let mut mounts = self.services.iter().flat_map(|service| &service.spec.task.container.mounts);
        mounts.any(|mount| !mount.read_only && path.is_source_of(mount))
    }
}

/// The `x-backup` that is declared for the path itself, or else for the nearest directory above it.
fn setting_above<'d>(declared: &'d [DeclaredVolume], path: &str) -> &'d BackupSetting {
    let above = declared.iter().filter(|volume| path_below(&volume.path, path).is_some());
    let nearest =
        above.filter(|volume| volume.backup != BackupSetting::Unset).max_by_key(|volume| volume.path.len());
    nearest.map_or(&BackupSetting::Unset, |volume| &volume.backup)
}

/// True if `other` mounts some of the data of `service`.
fn writes_for(service: &StackService, other: &StackService) -> bool {
    let sources = || other.spec.task.container.mounts.iter().map(|mount| &mount.source);
    let data = service.spec.task.data(&[]).into_iter().filter(|data| !data.source.is_empty());
    data.into_iter().any(|data| sources().any(|source| is_within(source, &data.source)))
}

/// The way from `directory` to `path`, which is empty if they are the same. Both are names of [`ClientPath`]s.
fn path_below<'p>(directory: &str, path: &'p str) -> Option<&'p str> {
    let rest = path.strip_prefix(directory)?;
    let rest = if rest.is_empty() { rest } else { rest.strip_prefix('/')? };
    (rest.split('/').next() != Some("..")).then_some(rest)
}

#[cfg(test)]
mod plan_tests;
#[cfg(test)]
mod tests;
