//! Decides whether a deploy copies the files of a mount that stays a bind mount, so that a restore has them.

use super::{Anchor, OnClient, ProjectMount};
use swarm_spec::path::clean;
use swarm_spec::{HostDirectory, ServiceSpec, is_within};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyRule {
    Copy,
    /// A service can write to this file. Compose files often omit `:ro` for settings, but any other file may be a database.
    CopyIfText,
    /// The client does not have the node's files, so the service keeps the copy that it has.
    Keep,
    /// A copy of data would be outdated, and still pass for a restore.
    Never,
}

/// The paths of nodes that services write to.
pub struct WrittenPaths(Vec<String>);

impl WrittenPaths {
    pub fn of<'s>(specs: impl Iterator<Item = &'s ServiceSpec>) -> Self {
        let directories = specs.flat_map(|spec| &spec.task.container.mounts).filter_map(HostDirectory::of);
        let written = directories.filter(|directory| directory.is_writable);
        Self(written.map(|directory| directory.path).collect())
    }

    fn overlap(&self, path: &str) -> bool {
        self.0.iter().any(|written| is_within(written, path) || is_within(path, written))
    }
}

impl ProjectMount<'_> {
    pub fn copy_rule(&self, on_client: &OnClient, is_remote: bool, written: &WrittenPaths) -> CopyRule {
        let is_written = self.has_writer || written.overlap(&clean(&self.path.absolute));
        match on_client {
            // Like a shipped mount, a copy stays within the project.
            _ if self.path.anchor == Anchor::Home => CopyRule::Never,
            OnClient::Directory | OnClient::Empty(_) if is_written => CopyRule::Never,
            _ if is_remote => CopyRule::Keep,
            // After a restore, the copy may be all that is left.
            OnClient::Missing | OnClient::Empty(_) => CopyRule::Keep,
            OnClient::File if is_written => CopyRule::CopyIfText,
            OnClient::File | OnClient::Directory => CopyRule::Copy,
        }
    }
}

#[cfg(test)]
#[test]
fn only_files_that_hold_no_data_are_copied() {
    use OnClient::{Directory, File, Missing};
    for (mounts, on_client, is_remote, expected) in [
        ("'./a:/a:ro'", File, false, CopyRule::Copy),
        ("'./a:/a:ro', './ab:/b'", Directory, false, CopyRule::Copy),
        ("'./a:/a'", File, false, CopyRule::CopyIfText),
        ("'./a/db:/a:ro', './a:/b'", File, false, CopyRule::CopyIfText),
        ("'./a:/a'", Directory, false, CopyRule::Never),
        ("'./a:/a:ro', './a/db:/b'", Directory, false, CopyRule::Never),
        ("'./a/db:/a:ro', './a:/b'", Directory, false, CopyRule::Never),
        ("'~/.ssh:/a:ro'", Directory, false, CopyRule::Never),
        ("'./a:/a:ro'", File, true, CopyRule::Keep),
        ("'./a:/a:ro'", Missing, false, CopyRule::Keep),
        ("'./a:/a:ro'", OnClient::Empty(Vec::new()), false, CopyRule::Keep),
    ] {
        let stack = crate::tests::one(&format!("services: {{web: {{image: a, volumes: [{mounts}]}}}}"));
        let written = WrittenPaths::of(stack.services.iter().map(|service| &service.spec));
        assert_eq!(
            stack.project_mounts()[0].copy_rule(&on_client, is_remote, &written),
            expected,
            "{mounts}"
        );
    }
}
