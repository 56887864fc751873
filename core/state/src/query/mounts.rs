//! Reads which storage services and nodes have in common.

use crate::State;
use swarm_model::Service;
use swarm_spec::{SharedMounts, is_within};

impl State {
    /// The services that these mounts of a service in `stack` may link it to. May repeat a service.
    pub fn link_candidates<'s>(
        &'s self,
        mounts: &SharedMounts,
        stack: Option<&str>,
    ) -> impl Iterator<Item = &'s Service> + use<'s> {
        self.indices.mounts.candidates(mounts, stack).filter_map(|id| self.service(id))
    }

    /// The services of a stack that list containers through the Docker socket.
    pub fn peer_finders<'s>(&'s self, stack: &str) -> impl Iterator<Item = &'s Service> + use<'s> {
        self.indices.mounts.peer_finders(stack).filter_map(|id| self.service(id))
    }

    /// True if the path lies on a shared file system. One that only a single node has mounted does not count, because all others would
    /// create the directory on their own disks.
    pub fn is_on_share(&self, path: &str) -> bool {
        let engines = self.nodes().filter_map(|node| node.engine.as_ref());
        engines.filter(|engine| engine.shares.iter().any(|share| is_within(path, share))).nth(1).is_some()
    }
}
