//! The volumes that stand in for directories of the project, and the mounts that put them into the services.

use super::plan::{MountPlan, Outcome};
use super::{OnClient, ProjectMount, path_below, setting_above};
use crate::Problem;
use crate::backups::{self, BackupSetting, VolumeBackup};
use crate::declared_volumes::{DeclaredVolume, is_mounted};
use crate::fields::Findings;
use crate::objects::with_namespace;
use crate::stack::Stack;
use crate::stack_backup::cover;
use std::collections::{BTreeMap, BTreeSet};
use swarm_services::{InitialDirectory, PROJECT_VOLUME_LABEL, project_volume_name, project_volume_path};
use swarm_spec::path::from_root;
use swarm_spec::{Mount, MountType, ServiceSpec, VolumeOptions, is_within};

/// The first release of Docker that can mount a directory of a volume.
const DOCKER_WITH_SUBPATHS: u32 = 26;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subpaths {
    OnAllNodes,
    /// Or nothing is known about the engines.
    OnSomeNodes,
    OnNoNode,
}

impl Subpaths {
    pub fn of_engines<'v>(versions: impl Iterator<Item = &'v str>) -> Self {
        let major = |version: &str| version.split('.').next()?.parse::<u32>().ok();
        let found: BTreeSet<bool> =
            versions.map(|version| major(version) >= Some(DOCKER_WITH_SUBPATHS)).collect();
        match (found.contains(&true), found.contains(&false)) {
            (true, false) => Self::OnAllNodes,
            (false, true) => Self::OnNoNode,
            (true, true) | (false, false) => Self::OnSomeNodes,
        }
    }
}

#[derive(Debug, Clone)]
pub struct ProjectVolumes {
    stack: String,
    /// The value of `PROJECT_VOLUME_LABEL`, by the volume's path in the project.
    labels: BTreeMap<String, String>,
    pub(super) subpaths: Subpaths,
    /// False if the managers are too old.
    pub(super) are_supported: bool,
}

impl ProjectVolumes {
    pub fn unsupported(stack: &str) -> Self {
        Self {
            stack: stack.into(),
            labels: BTreeMap::new(),
            subpaths: Subpaths::OnNoNode,
            are_supported: false,
        }
    }

    /// `recorded`: the names of the cluster's volumes. `deployed`: the stack's services, whose volumes may have no record yet.
    pub fn existing<'e>(
        stack: &str,
        recorded: impl Iterator<Item = &'e str>,
        deployed: impl Iterator<Item = &'e ServiceSpec>,
        subpaths: Subpaths,
    ) -> Self {
        let paths = recorded.filter_map(|name| project_volume_path(stack, name));
        let mut labels: BTreeMap<_, _> = paths.map(|path| (path, InitialDirectory::to_label(&[]))).collect();
        // With the same label, a deploy from another machine replaces no task.
        for mount in deployed.flat_map(|spec| &spec.task.container.mounts) {
            let label = mount.volume.labels.get(PROJECT_VOLUME_LABEL).cloned();
            labels.extend(project_volume_path(stack, &mount.source).zip(label));
        }
        Self { stack: stack.into(), labels, subpaths, are_supported: true }
    }

    pub(super) fn add(&mut self, path: &str, on_client: &OnClient) {
        let initial = match on_client {
            OnClient::Empty(directories) => directories.as_slice(),
            OnClient::Missing | OnClient::File | OnClient::Directory => &[],
        };
        self.labels.insert(path.into(), InitialDirectory::to_label(initial));
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.labels.keys().map(String::as_str)
    }

    pub(super) fn name(&self, path: &str) -> String {
        project_volume_name(&self.stack, path)
    }

    /// The path of the innermost volume that has this path, and the rest of it.
    pub(super) fn holding<'p>(&self, path: &'p str) -> Option<(&str, &'p str)> {
        let holders = self.paths().filter_map(|root| Some((root, path_below(root, path)?)));
        holders.max_by_key(|(root, _)| root.len())
    }

    /// By the volume's name. A backup covers the whole path for which it is `declared`, however that is divided into volumes.
    fn backups<'b>(&self, declared: &'b [DeclaredVolume]) -> BTreeMap<String, &'b VolumeBackup> {
        let mut backups = BTreeMap::new();
        for root in self.paths() {
            let mut inside = declared
                .iter()
                .filter(|volume| self.holding(&volume.path).is_some_and(|(own, _)| own == root));
            let found = setting_above(declared, root)
                .backup()
                .or_else(|| inside.find_map(|volume| volume.backup.backup()));
            backups.extend(found.map(|backup| (self.name(root), backup)));
        }
        backups
    }

    /// As with a bind mount, the files of the image are hidden and not copied.
    fn mount(&self, path: &str, target: &str, read_only: bool) -> Option<Mount> {
        let (root, subpath) = self.holding(path)?;
        let label = (PROJECT_VOLUME_LABEL.to_owned(), self.labels.get(root)?.clone());
        let labels = with_namespace([label].into(), &self.stack);
        Some(Mount {
            kind: Some(MountType::Volume),
            source: self.name(root),
            target: target.into(),
            read_only,
            volume: VolumeOptions {
                no_copy: true,
                labels,
                subpath: subpath.into(),
                ..VolumeOptions::default()
            },
            ..Mount::default()
        })
    }
}

impl MountPlan {
    /// Replaces bind mounts with volumes, and adds the backups of those. Further problems and notes join those of the plan.
    pub fn mount_volumes(&mut self, stack: &mut Stack) {
        let mounts = stack.project_mounts();
        let added: Vec<(String, Mount)> =
            mounts.iter().flat_map(|mount| self.mounts_for(mount, &mounts)).collect();
        let backups = self.volumes.backups(&stack.project_volumes);
        let findings = Findings::default();
        for service in &mut stack.services {
            for (_, mount) in added.iter().filter(|(name, _)| *name == service.name) {
                put(&mut service.spec.task.container.mounts, mount.clone());
            }
            backups::add_labels(
                &mut service.spec,
                backups.iter().map(|(name, backup)| (name.as_str(), *backup)),
                &findings,
            );
        }
        self.problems.extend(findings.errors.take());
        let specs = stack.services.iter().map(|service| &service.spec);
        for DeclaredVolume { path, backup, .. } in &stack.project_volumes {
            let Some(backup) = backup.backup() else { continue };
            if !backups.iter().any(|(name, used)| *used == backup && is_mounted(specs.clone(), name)) {
                self.notes.push(Problem::new(backup.at, self.why_unused(path)));
            }
        }
        self.add_stack_backup(stack);
    }

    /// The volumes that have a backup already keep it.
    fn add_stack_backup(&mut self, stack: &mut Stack) {
        let Some(backup) = &stack.backup else { return };
        let is_unset = |root: &&str| *setting_above(&stack.project_volumes, root) == BackupSetting::Unset;
        for root in self.volumes.paths().filter(is_unset) {
            let warning = cover(&self.volumes.name(root), backup, &mut stack.services);
            self.warnings.extend(warning.map(|text| Problem::new(backup.at, text)));
        }
    }

    /// The volume at the mount's target, and those that are mounted into it. Each has the name of the service.
    fn mounts_for(&self, mount: &ProjectMount<'_>, all: &[ProjectMount<'_>]) -> Vec<(String, Mount)> {
        let ProjectMount { service, path, is_read_only, .. } = *mount;
        let is_in_use = |root: &&str| all.iter().any(|other| path_below(root, &other.path.name).is_some());
        let (own, roots): (_, Vec<&str>) = match self.outcome(mount) {
            Some(Outcome::Volume) => {
                (self.volumes.mount(&path.name, &path.target, is_read_only), self.volumes.paths().collect())
            }
            Some(Outcome::Ship) => (None, self.volumes.paths().filter(is_in_use).collect()),
            Some(Outcome::Bind) | None => return Vec::new(),
        };
        let inner = roots.into_iter().filter_map(|root| self.inner_mount(mount, root));
        own.into_iter().chain(inner).map(|mount| (service.name.clone(), mount)).collect()
    }

    /// Shows a volume where its directory would be in the mount. `None` if it is not below the mount, or another mount covers it.
    fn inner_mount(&self, outer: &ProjectMount<'_>, root: &str) -> Option<Mount> {
        let outer_target = from_root(&outer.path.target);
        let rest = path_below(&outer.path.name, root).filter(|rest| !rest.is_empty())?;
        let target = from_root(&format!("{outer_target}/{rest}"));
        let others = outer.service.spec.task.container.mounts.iter().map(|mount| from_root(&mount.target));
        let is_covered =
            others.into_iter().any(|other| other.len() > outer_target.len() && is_within(&target, &other));
        self.volumes.mount(root, &target, outer.is_read_only).filter(|_| !is_covered)
    }

    fn why_unused(&self, path: &str) -> String {
        match self.volumes.holding(path).filter(|(_, rest)| !rest.is_empty()) {
            Some((root, _)) => {
                format!("this `x-backup` has no effect: {path} is backed up with the rest of {root}")
            }
            None => format!("`x-backup` has no effect: no service has {path} as a volume"),
        }
    }
}

fn put(mounts: &mut Vec<Mount>, mount: Mount) {
    match mounts.iter_mut().find(|other| other.target == mount.target) {
        Some(replaced) => *replaced = mount,
        None => mounts.push(mount),
    }
}
