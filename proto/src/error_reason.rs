//! Names the cause of a failed call in its metadata, for callers that must tell causes with the same status code apart. Messages are only
//! for people. Managers before feature level 10 send no reason.

use tonic::Status;
use tonic::metadata::MetadataValue;

const KEY: &str = "swarm-error-reason";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorReason {
    /// The calling node has left the cluster or was removed from it.
    NotAMember,
    /// A node has forwarded a change, and is no longer a manager.
    NotAManager,
    /// The object has changed since the caller read it.
    OutOfSequence,
    /// The node must be demoted first.
    NodeIsManager,
    /// The last manager cannot be demoted.
    LastManager,
    /// A service cannot be attached to the ingress network.
    ServiceOnIngress,
    /// A service without a virtual IP cannot use the routing mesh.
    IngressPortWithDnsrr,
    DuplicatePort,
    /// A removed network is in the way until its last tasks have exited.
    NetworkClosing,
    /// Another host has just responded as the calling node, so the caller runs on a copy of its files.
    Copy,
}

/// The names on the wire.
const NAMES: [(ErrorReason, &str); 10] = [
    (ErrorReason::NotAMember, "not-a-member"),
    (ErrorReason::NotAManager, "not-a-manager"),
    (ErrorReason::OutOfSequence, "out-of-sequence"),
    (ErrorReason::NodeIsManager, "node-is-manager"),
    (ErrorReason::LastManager, "last-manager"),
    (ErrorReason::ServiceOnIngress, "service-on-ingress"),
    (ErrorReason::IngressPortWithDnsrr, "ingress-port-with-dnsrr"),
    (ErrorReason::DuplicatePort, "duplicate-port"),
    (ErrorReason::NetworkClosing, "network-closing"),
    (ErrorReason::Copy, "copy"),
];

impl ErrorReason {
    /// `None` if the status has no reason, or one of a later release.
    pub fn of(status: &Status) -> Option<Self> {
        let given = status.metadata().get(KEY)?;
        NAMES.into_iter().find_map(|(reason, name)| (given == name).then_some(reason))
    }

    pub fn attach(self, mut status: Status) -> Status {
        if let Some((_, name)) = NAMES.into_iter().find(|(reason, _)| *reason == self) {
            status.metadata_mut().insert(KEY, MetadataValue::from_static(name));
        }
        status
    }
}
