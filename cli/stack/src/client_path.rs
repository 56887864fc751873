//! Recognizes the bind mounts whose source is a path of the client.

use crate::At;
use swarm_spec::path::clean;
use swarm_spec::{Mount, MountType};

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

    pub(crate) fn is_source_of(&self, mount: &Mount) -> bool {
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

#[cfg(test)]
#[test]
fn name_is_relative_and_the_boundary_includes_named_parents() {
    for (path, boundary, name) in
        [("/a/b", "/a/b", "."), ("/a/b/c", "/a/b", "./c"), ("/a/x/y", "/a", "../x/y")]
    {
        assert_eq!(relative_to("/a/b", path), (boundary.to_owned(), name.to_owned()));
    }
}
