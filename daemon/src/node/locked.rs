//! A manager whose files are locked runs only its worker.
//!
//! The worker uses the last assignment, which is on disk. So sandboxes keep their networks, and their DNS queries are still
//! answered. The worker cannot connect to any manager, because the node's private key is locked too.

use crate::state_dir::node_json::Membership;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_worker::{Dial, WorkerHandle};
use tonic::transport::Channel;

pub const LOCKED_MESSAGE: &str = "this manager is locked; unlock it with `swarmctl unlock` and the unlock key, which \
    `swarmctl unlock-key` shows on an unlocked manager";

pub struct LockedManager {
    pub member: Membership,
    pub worker: WorkerHandle,
}

/// Rejects each connection to a manager.
pub struct UnreachableManagers;

impl Dial for UnreachableManagers {
    fn manager<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Channel, String>> {
        async { Err(LOCKED_MESSAGE.to_owned()) }.boxed()
    }
}
