//! Finds the bind mounts that name a path of the client, and decides which of them travel with the release.

mod decide;

pub use decide::{Circumstances, Decision, OnClient, OnNodes};

use crate::At;
use crate::clean_path::clean;
use crate::stack::{Stack, StackService};
use swarm_spec::{Mount, MountType, ServiceSpec};

/// The source of a bind mount that depends on where the client runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientPath {
    pub at: At,
    pub anchor: Anchor,
    /// The same in each checkout, as in `./nginx.conf`.
    pub name: String,
    /// As in the mount.
    pub absolute: String,
    pub target: String,
    /// No symbolic link may lead out of this directory: the project's, or the parent that the path names with `..`.
    pub boundary: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Anchor {
    /// `./nginx.conf`
    Project,
    /// `${PWD}/nginx.conf`
    Absolute,
    /// `~/.cache`
    Home,
}

impl ClientPath {
    /// `written`: the source as the file has it. `project`: the absolute path of the first file's directory.
    pub(crate) fn of(mount: &Mount, at: At, written: &str, project: &str) -> Option<Self> {
        // Only a node can expand placeholders.
        if written.contains("{{") || mount.target.contains("{{") {
            return None;
        }
        let project = clean(project);
        let (boundary, name) = relative_to(&project, &clean(&mount.source));
        let (anchor, name) = match written.chars().next() {
            Some('/') if boundary == project && project != "/" => (Anchor::Absolute, name),
            Some('/') => return None,
            Some('~') => (Anchor::Home, written.to_owned()),
            _ => (Anchor::Project, name),
        };
        Some(Self {
            at,
            anchor,
            name,
            absolute: mount.source.clone(),
            target: mount.target.clone(),
            boundary,
        })
    }

    fn is_source_of(&self, mount: &Mount) -> bool {
        mount.kind == Some(MountType::Bind) && clean(&mount.source) == clean(&self.absolute)
    }
}

/// Returns the deepest directory that contains both paths, and the way from `project` to `path`.
fn relative_to(project: &str, path: &str) -> (String, String) {
    let [project, path] =
        [project, path].map(|path| Vec::from_iter(path.split('/').filter(|part| !part.is_empty())));
    let shared: Vec<&str> =
        project.iter().zip(&path).take_while(|(a, b)| a == b).map(|(part, _)| *part).collect();
    let mut way = match project.len() - shared.len() {
        0 => vec!["."],
        levels => vec![".."; levels],
    };
    way.extend(path.iter().skip(shared.len()));
    (format!("/{}", shared.join("/")), way.join("/"))
}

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
