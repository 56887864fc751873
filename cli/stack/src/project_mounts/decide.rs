//! Decides whether a mount of a client's path is shipped, stays a bind mount, or is rejected.

use super::{Anchor, ProjectMount};
use swarm_spec::ServiceSpec;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnClient {
    Missing,
    File,
    Directory,
}

/// How many of the nodes that may run the service have the path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OnNodes {
    pub present: usize,
    pub absent: usize,
    /// These are down or too old to tell.
    pub unknown: usize,
}

#[derive(Debug, Clone, Copy)]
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
pub enum Decision {
    Ship,
    /// Each task gets that path of its node.
    Bind,
    /// The text has the cause and the fix.
    Reject(String),
}

impl ProjectMount<'_> {
    pub fn decide(&self, circumstances: &Circumstances<'_>) -> Decision {
        let Circumstances { on_client, on_nodes, deployed, is_remote } = *circumstances;
        let OnNodes { present, unknown, .. } = on_nodes;
        // A mount keeps its meaning when nodes come and go. Only one that cannot work anywhere is decided again.
        if deployed.is_some_and(|spec| self.is_bound_in(spec)) && (present + unknown > 0 || !is_remote) {
            return Decision::Bind;
        }
        // A copy would never get what the writer adds, such as renewed certificates.
        if self.has_writer && on_client == OnClient::Directory && present > 0 {
            return Decision::Bind;
        }
        match self.obstacle(on_client) {
            None => self.decide_shippable(circumstances),
            Some(obstacle) => self.decide_unshippable(circumstances, obstacle),
        }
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
            Some(source) => self.reject(&format!(
                "would replace {source} of its node with a read-only copy; add `:ro` to ship the file, or mount that absolute path"
            )),
            None => Decision::Ship,
        }
    }

    fn decide_unshippable(&self, circumstances: &Circumstances<'_>, obstacle: &str) -> Decision {
        let Circumstances { on_client, on_nodes, deployed, is_remote } = *circumstances;
        let is_missing = on_client == OnClient::Missing;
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
        match deployed.and_then(|spec| self.other_source_in(spec)) {
            Some(source) => self.reject(&format!(
                "cannot be shipped, and the service now has {source} of its node there; to keep those files, mount that absolute path"
            )),
            None => self.reject(obstacle),
        }
    }

    fn reject(&self, reason: &str) -> Decision {
        Decision::Reject(format!(
            "the bind mount {} of service \"{}\" {reason}",
            self.path.name, self.service.key
        ))
    }

    /// Why the path cannot be shipped, and what to do about it.
    fn obstacle(&self, on_client: OnClient) -> Option<&'static str> {
        match on_client {
            _ if self.path.anchor == Anchor::Home => Some(
                "is outside the project, and was not found on the nodes; remove the mount, move the files into the project, or use a \
                 named volume",
            ),
            OnClient::Missing if self.is_read_only => {
                Some("does not exist in the project; create it, correct the path, or remove the mount")
            }
            OnClient::Missing => Some(
                "was not found in the project or on the nodes; use a named volume for data, create the file, or remove the mount",
            ),
            OnClient::Directory if !self.is_read_only => Some(
                "is a writable directory, which cannot be shipped to the nodes; remove the mount if the image has the files, add \
                 `:ro` to ship them, or use a named volume for data",
            ),
            OnClient::Directory | OnClient::File => None,
        }
    }
}
