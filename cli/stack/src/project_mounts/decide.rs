//! Decides what one mount of a client's path becomes, if no volume has that path yet.

use super::{Anchor, IfMissing, PathBackup, ProjectMount};
use swarm_services::{InitialDirectory, can_have_backups};
use swarm_spec::{DataKind, DataMount, ServiceSpec, is_scratch};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OnClient {
    Missing,
    File,
    /// A directory without files: itself, and then the directories in it.
    Empty(Vec<InitialDirectory>),
    /// A directory with files.
    Directory,
}

impl OnClient {
    pub(super) fn is_directory(&self) -> bool {
        matches!(self, Self::Empty(_) | Self::Directory)
    }
}

/// How many of the nodes that may run the service have the path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OnNodes {
    pub present: usize,
    pub absent: usize,
    /// These are down or too old to tell.
    pub unknown: usize,
}

#[derive(Debug, Clone)]
pub struct Circumstances<'c> {
    pub on_client: OnClient,
    pub on_nodes: OnNodes,
    /// The service as it runs now.
    pub deployed: Option<&'c ServiceSpec>,
    pub is_remote: bool,
}

impl Circumstances<'_> {
    /// A client on a manager needs no node to confirm it.
    fn is_on_all_nodes(&self) -> bool {
        self.on_nodes.absent == 0 && (self.on_nodes.present > 0 || !self.is_remote)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    Ship,
    /// Each task gets that path of its node.
    Bind,
    Volume,
    /// It could be a volume, which would lack the client's files.
    Import,
    /// It could be a volume, which would lack the files that the service has there now.
    Displace(DataMount),
    /// The text follows the mount's name, and has the cause and the fix.
    Reject(String),
}

impl ProjectMount<'_> {
    pub(super) fn decide(&self, circumstances: &Circumstances<'_>) -> Decision {
        let Circumstances { on_client, on_nodes, deployed, is_remote } = circumstances;
        let OnNodes { present, unknown, .. } = *on_nodes;
        // A mount keeps its meaning when nodes come and go. Only one that cannot work anywhere is decided again.
        if deployed.is_some_and(|spec| self.is_bound_in(spec)) && (present + unknown > 0 || !is_remote) {
            return Decision::Bind;
        }
        // A copy would never get what the writer adds, such as renewed certificates.
        if self.has_writer && on_client.is_directory() && present > 0 {
            return Decision::Bind;
        }
        let is_shippable = *on_client == OnClient::File || (on_client.is_directory() && self.is_read_only);
        if is_shippable && self.path.anchor != Anchor::Home {
            self.decide_shippable(circumstances)
        } else {
            self.decide_unshippable(circumstances)
        }
    }

    /// True for a directory that would be created on the server, where its `x-backup` could not reach it. A volume hides no files there.
    pub(super) fn is_better_as_volume(&self, circumstances: &Circumstances<'_>) -> bool {
        let Circumstances { on_client, on_nodes, deployed, .. } = circumstances;
        let is_nowhere = *on_client == OnClient::Missing && on_nodes.present + on_nodes.unknown == 0;
        let mut mounts = deployed.iter().flat_map(|spec| &spec.task.container.mounts);
        let is_new = is_nowhere && mounts.all(|mount| mount.target != self.path.target);
        let is_directory =
            self.path.anchor == Anchor::Project && self.path.if_missing == IfMissing::Directory;
        let holds_data = is_directory && self.has_writer && !is_scratch(&self.path.target);
        is_new && holds_data && self.backup == PathBackup::Covered && can_have_backups(&self.service.spec)
    }

    fn decide_shippable(&self, circumstances: &Circumstances<'_>) -> Decision {
        let Circumstances { on_nodes, deployed, .. } = *circumstances;
        // If the constraints match no node yet, nothing says that a later one has the path.
        let has_nodes = on_nodes.present + on_nodes.unknown > 0;
        if has_nodes
            && circumstances.is_on_all_nodes()
            && !deployed.is_some_and(|spec| self.is_shipped_in(spec))
        {
            return Decision::Bind;
        }
        // The node's file may be a database.
        match deployed.and_then(|spec| self.other_source_in(spec)).filter(|_| !self.is_read_only) {
            Some(source) => Decision::Reject(format!(
                "would replace {source} of its node with a read-only copy; add `:ro` to ship the file, or mount that absolute path"
            )),
            None => Decision::Ship,
        }
    }

    fn decide_unshippable(&self, circumstances: &Circumstances<'_>) -> Decision {
        let Circumstances { on_nodes, deployed, is_remote, .. } = *circumstances;
        let is_missing = circumstances.on_client == OnClient::Missing;
        let is_created = match self.path.anchor {
            Anchor::Project => is_missing && !is_remote,
            Anchor::Absolute => is_missing || !is_remote,
            Anchor::Home => !is_remote,
        };
        let has_vanished = is_missing && deployed.is_some_and(|spec| self.is_shipped_in(spec));
        if !has_vanished && (on_nodes.present > 0 || circumstances.is_on_all_nodes() || is_created) {
            return Decision::Bind;
        }
        // Following the usual advice would leave the data behind.
        if let Some(source) = deployed.and_then(|spec| self.other_source_in(spec)) {
            return Decision::Reject(format!(
                "cannot be shipped, and the service now has {source} of its node there; to keep those files, mount that absolute path"
            ));
        }
        if self.path.anchor == Anchor::Home {
            return Decision::Reject(
                "is outside the project, and was not found on the nodes; remove the mount, move the files into the project, or use a \
                 named volume"
                    .into(),
            );
        }
        if is_missing && (self.is_read_only || has_vanished || self.path.if_missing == IfMissing::Mistake) {
            return Decision::Reject(
                "does not exist in the project; create it, correct the path, or remove the mount".into(),
            );
        }
        self.decide_writable_directory(circumstances)
    }

    fn decide_writable_directory(&self, circumstances: &Circumstances<'_>) -> Decision {
        let deployed = circumstances.deployed.map(|spec| spec.task.data(&[])).unwrap_or_default();
        let earlier = deployed.into_iter().find(|data| data.target == self.path.target);
        match earlier.filter(|data| data.kind != DataKind::AnonymousVolume) {
            Some(data) => Decision::Displace(data),
            None if circumstances.on_client == OnClient::Directory => Decision::Import,
            None => Decision::Volume,
        }
    }
}
