//! Recognizes the bind mounts whose source is a path of the client.

use crate::At;
use swarm_spec::path::clean;
use swarm_spec::{Mount, MountType};

const FILE_SUFFIXES: &str = "cfg cnf conf crt db env hcl htaccess htpasswd html ini js json key log pem php properties py rb sh sock \
                             sql sqlite sqlite3 toml txt xml yaml yml";
const FILE_NAMES: [&str; 3] = ["caddyfile", "corefile", "htpasswd"];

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
    pub if_missing: IfMissing,
}

/// The meaning of a source that does not exist on the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    /// It is to be created as a directory.
    Directory,
    /// The mount has `create_host_path: false`, or its names are those of a file.
    Mistake,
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
            if_missing: if names_file(written, &mount.target) {
                IfMissing::Mistake
            } else {
                IfMissing::Directory
            },
        })
    }

    pub(crate) fn is_source_of(&self, mount: &Mount) -> bool {
        mount.kind == Some(MountType::Bind) && clean(&mount.source) == clean(&self.absolute)
    }
}

/// Compose creates a directory in place of a forgotten file. As a volume, that mistake would be permanent.
fn names_file(source: &str, target: &str) -> bool {
    let is_file_name = |path: &str| {
        let name = path.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
        name.rsplit_once('.').is_some_and(|(_, suffix)| FILE_SUFFIXES.split(' ').any(|known| known == suffix))
            || FILE_NAMES.contains(&name.as_str())
    };
    !source.ends_with('/') && (is_file_name(source) || is_file_name(target))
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
