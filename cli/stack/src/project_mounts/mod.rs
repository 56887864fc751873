//! Finds the bind mounts that name a path of the client, and decides which of them travel with the release.

mod decide;

pub use crate::client_path::{Anchor, ClientPath};
pub use decide::{Circumstances, Decision, OnClient, OnNodes};

use crate::stack::{Stack, StackService};
use swarm_spec::{MountType, ServiceSpec};

/// One service's mount of a [`ClientPath`].
#[derive(Debug, Clone, Copy)]
pub struct ProjectMount<'s> {
    pub service: &'s StackService,
    pub path: &'s ClientPath,
    pub is_read_only: bool,
    /// True if any service of the stack mounts the same path without `:ro`.
    has_writer: bool,
}

impl ProjectMount<'_> {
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
                }));
            }
        }
        found.sort_by_key(|mount| mount.path.at);
        found
    }

    fn writes_to(&self, path: &ClientPath) -> bool {
        let mut mounts = self.services.iter().flat_map(|service| &service.spec.task.container.mounts);
        mounts.any(|mount| !mount.read_only && path.is_source_of(mount))
    }
}

#[cfg(test)]
mod tests;
