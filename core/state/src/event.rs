//! Events: applying an entry returns one for each object it has changed. The current value of the object is in the state.
//!
//! So events of several entries can be passed to `State::changes_for` together, as long as they begin at the revision that the
//! receiver has and end at the state's own.

use core::net::Ipv4Addr;
use serde::{Deserialize, Serialize};
use swarm_model::{EndpointId, NetworkId, NodeId, SecretOrConfigId, ServiceId, TaskId};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A cluster setting that workers need.
    SettingsChanged,
    /// A manager's membership in Raft, or the address it advertises.
    ManagersChanged,
    /// A node's record has changed, or the node has renewed its certificate for a new root CA. If the change concerns workers,
    /// there is another event for it too.
    NodeChanged(NodeId),
    /// A node's host name, data-path address, or whether it is drained, is absent or answers checks. Concerns the nodes that share a
    /// network with it.
    PeerChanged(NodeId),
    /// The incarnation of a node. Concerns the nodes that share an encrypted network with it.
    IncarnationChanged(NodeId),
    /// A node joined, left or changed its address. Concerns every node that gossips.
    MemberChanged(NodeId),
    /// The role a node should have. Concerns only the node itself.
    RoleChanged(NodeId),
    /// The node is no longer a member. Its session must end.
    NodeRemoved(NodeId),
    /// The managers' files were locked or unlocked. Concerns only managers.
    LockChanged,
    /// A new key generation, or the newest was marked as exposed.
    KeyGenerationsChanged,
    NetworkCreated(NetworkId),
    /// The network has another subnet.
    NetworkGrown(NetworkId),
    /// The network is closing, or has been opened again. Its nodes keep it either way.
    NetworkClosingChanged(NetworkId),
    NetworkRemoved {
        network: NetworkId,
        /// Every node was assigned the network, also those without an endpoint on it.
        was_predefined: bool,
    },
    EndpointCreated {
        endpoint: EndpointId,
        network: NetworkId,
        node: NodeId,
    },
    /// The endpoint has other names or labels.
    EndpointNamed {
        endpoint: EndpointId,
        network: NetworkId,
        node: NodeId,
    },
    EndpointReadinessChanged {
        endpoint: EndpointId,
        network: NetworkId,
        node: NodeId,
    },
    EndpointReleased {
        endpoint: EndpointId,
        network: NetworkId,
        node: NodeId,
    },
    /// A service was created, changed or removed. Its nodes learn of it by their tasks.
    ServiceChanged(ServiceId),
    /// A task was placed, changed or removed. Concerns only its node.
    TaskChanged {
        task: TaskId,
        node: NodeId,
    },
    /// The record of a local volume was written or removed.
    VolumesChanged,
    /// A volume move or a restore has begun, ended or reached another phase.
    MovePhaseChanged,
    /// A secret or config was created, changed or removed.
    FileChanged(SecretOrConfigId),
    /// A node has its first endpoint on a network, or no longer has one.
    PresenceChanged {
        network: NetworkId,
        node: NodeId,
    },
    /// A service of a stack was attached to the network or detached from it, or has other aliases there.
    StackServiceChanged {
        network: NetworkId,
        service: ServiceId,
    },
    /// The address was retired, or its retirement has ended.
    RetirementChanged {
        network: NetworkId,
        ip: Ipv4Addr,
    },
    /// The assignment of the edge nodes has changed.
    EdgeChanged,
    /// The node has become an edge node, or no longer is one.
    EdgeNodeChanged(NodeId),
    /// The record of a site's certificate, the ACME account or the HTTP settings have changed. Concerns only managers.
    CertificatesChanged,
    /// The record of an image or the image settings have changed. Concerns only managers.
    ImagesChanged,
    /// A command has changed the history of a stack, or the progress of its release. Concerns only managers.
    ReleasesChanged,
}
