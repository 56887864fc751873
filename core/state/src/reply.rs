//! The result of applying an entry.

use crate::{Event, Refusal};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{
    DnsName, Endpoint, IssuedToken, Network, NetworkId, Node, Revision, SecretOrConfigId, ServiceId, TaskId,
    User,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// For the caller. A repeated request gets the same reply again.
    pub reply: Reply,
    /// For the dispatcher. Empty if nothing changed.
    pub events: Vec<Event>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Node(Arc<Node>),
    Network(Arc<Network>),
    Removed {
        network: NetworkId,
        name: DnsName,
    },
    /// The names of the removed networks, sorted.
    Pruned(Vec<DnsName>),
    Endpoints {
        /// In the order asked for.
        endpoints: Vec<Arc<Endpoint>>,
        /// From this revision on, the node's assignment contains all of them.
        revision: Revision,
    },
    Released {
        /// From this revision on, the node's assignment no longer contains them. 0 if there was nothing to release.
        revision: Revision,
    },
    /// Nothing was changed.
    Refused(Refusal),
    Token(Arc<IssuedToken>),
    User(Arc<User>),
    /// The service was created or updated and has this revision now.
    Service {
        service: ServiceId,
        revision: Revision,
    },
    /// The tasks that could not be placed or released.
    Placed {
        refused: Vec<(TaskId, Refusal)>,
    },
    /// The secret or config that was created or updated.
    File(SecretOrConfigId),
    /// The names of the volumes whose records were changed, sorted.
    Volumes(Vec<String>),
    /// The ID of the run that was started.
    Run(Revision),
    /// The number of the release that has begun.
    Release(u32),
}
