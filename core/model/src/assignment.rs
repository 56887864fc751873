//! The assignment that a manager sends to a worker: first complete, then as changes.
//!
//! A worker's first session begins with `Complete`. Each `Incremental` message that follows names the revision it applies to and
//! the revision it results in. A revision is a Raft log index, so it means the same on every manager, and the next session can
//! continue from there.

use crate::{
    AssignedTask, DnsName, EdgeAssignment, Encryption, Endpoint, EndpointId, GossipKey, Lineage,
    MemberTunnel, Network, NetworkId, NodeId, Pair, RetiredAddress, Revision, Role, ServiceId, StackService,
    TaskId,
};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

/// One node's assignment: its networks, every endpoint on them, and the nodes of those endpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAssignment {
    pub revision: Revision,
    pub settings: WorkerSettings,
    /// The role that the node should have. `None` if the manager is too old to send it.
    #[serde(default)]
    pub role: Option<Role>,
    pub managers: Vec<ManagerPeer>,
    /// The networks on which the node has endpoints, and the predefined ones. A predefined network without endpoints of this
    /// node is only listed; it needs nothing in the kernel.
    pub networks: BTreeMap<NetworkId, Network>,
    pub endpoints: BTreeMap<EndpointId, Endpoint>,
    pub peers: BTreeMap<NodeId, Peer>,
    /// Every node that takes part in gossip, including this one. Empty if the manager is too old to send it.
    #[serde(default)]
    pub members: BTreeMap<NodeId, Member>,
    /// The nodes with which this node shares an encrypted network. Never written to a worker's disk: see [`crate::PairSecret`].
    #[serde(default)]
    pub pairs: BTreeMap<NodeId, Pair>,
    /// The node's tasks, with the last ones that have ended. Since `SERVICES_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tasks: BTreeMap<TaskId, AssignedTask>,
    /// The [`RetiredAddress`]es of each network, with the names of their services. No empty maps. Since `HAND_OVER_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retired: BTreeMap<NetworkId, BTreeMap<Ipv4Addr, DnsName>>,
    /// The services of stacks on each network. No empty maps. Since `STACK_NAMES_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stack_services: BTreeMap<NetworkId, BTreeMap<ServiceId, StackService>>,
    /// Only for an edge node, while the cluster has HTTP routes. Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edge: Option<Arc<EdgeAssignment>>,
}

impl NodeAssignment {
    /// The addresses at which the nodes reach each other, outside of any tunnel.
    pub fn node_addresses(&self) -> BTreeSet<IpAddr> {
        let of_member = |member: &Member| match &member.tunnel {
            Some(tunnel) => [tunnel.control_addr, tunnel.outer_addr],
            None => [
                member.addr.ip(),
                member.path_target.as_ref().map_or(member.addr.ip(), |target| target.data_path_addr),
            ],
        };
        self.members
            .values()
            .flat_map(of_member)
            .chain(self.managers.iter().map(|manager| manager.addr.ip()))
            .collect()
    }
}

/// Cluster settings that a worker needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerSettings {
    pub data_path_port: u16,
    /// For workers of older releases. Newer ones take the interval from the managers' heartbeats.
    pub heartbeat_ms: u64,
    /// The cluster's epoch and those before it. The worker rejects managers of an earlier epoch or of another branch.
    #[serde(default)]
    pub lineage: Lineage,
    /// PEM: the valid root CAs; the last one issues certificates. Empty if the manager is too old to send it.
    ///
    /// Every node, managers too, learns of a new root this way. If its certificate was not issued by the last root, it renews the
    /// certificate.
    #[serde(default)]
    pub roots: String,
    /// The keys that encrypt gossip, newest first. Empty if the manager is too old to send it.
    #[serde(default)]
    pub gossip_keys: Vec<GossipKey>,
    /// The cluster's feature level. 0 below `SLOTS_LEVEL`.
    #[serde(default)]
    pub feature_level: u32,
    /// The pools that subnets are allocated from. Empty below `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub address_pools: Vec<Ipv4Net>,
    /// Since `TUNNELS_LEVEL`.
    #[serde(default, skip_serializing_if = "Encryption::is_default")]
    pub encryption: Encryption,
}

/// The address of a manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerPeer {
    pub node: NodeId,
    pub addr: SocketAddr,
}

/// Another node, with the data needed to send packets to its endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub node: NodeId,
    pub hostname: String,
    /// The address of its VXLAN tunnel endpoint.
    pub data_path_addr: IpAddr,
    /// If true, new connections go to endpoints on other nodes, if there are any.
    #[serde(default)]
    pub is_drained: bool,
    /// The node answers when others check the data path to it. Since `DATA_PATH_LEVEL`.
    #[serde(default)]
    pub answers_checks: bool,
    /// See [`crate::Node::is_absent`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_absent: bool,
}

/// The port for gossip, with both UDP and TCP.
pub const GOSSIP_PORT: u16 = 7946;

/// The maximum number of unreachable nodes that a node reports to its manager at a time. Further nodes are not reported, so they
/// keep the usual grace period.
pub const MAX_REPORTED_SUSPECTS: usize = 64;

/// A node and its gossip address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: NodeId,
    pub addr: SocketAddr,
    /// Set if the node answers data path checks of nodes that share no network with it. Since `REACHABILITY_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_target: Option<PathTarget>,
    /// The leader has recorded that other nodes cannot reach it. Since `REACHABILITY_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_cut_off: bool,
    /// Since `TUNNELS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Box<MemberTunnel>>,
}

/// The name and address with which other nodes check the data path to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathTarget {
    pub hostname: String,
    pub data_path_addr: IpAddr,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    PutNetwork(Network),
    /// Also removes the endpoints, retired addresses and services on it.
    DropNetwork(NetworkId),
    PutEndpoint(Endpoint),
    DropEndpoint(EndpointId),
    PutPeer(Peer),
    DropPeer(NodeId),
    Managers(Vec<ManagerPeer>),
    Settings(WorkerSettings),
    Role(Role),
    PutMember(Member),
    DropMember(NodeId),
    PutPair(Pair),
    DropPair(NodeId),
    /// This variant and the next exist since `SERVICES_LEVEL`.
    PutTask(Box<AssignedTask>),
    DropTask(TaskId),
    /// This variant and the next exist since `HAND_OVER_LEVEL`.
    PutRetired(RetiredAddress),
    DropRetired(NetworkId, Ipv4Addr),
    /// This variant and the next exist since `STACK_NAMES_LEVEL`.
    PutStackService(StackService),
    DropStackService(NetworkId, ServiceId),
    /// Since `ROUTES_LEVEL`.
    Edge(Option<Arc<EdgeAssignment>>),
}

#[expect(clippy::large_enum_variant, reason = "only a few of these messages exist at a time")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assignment {
    Complete(NodeAssignment),
    Incremental { applies_to: Revision, results_in: Revision, changes: Vec<Change> },
}

/// An incremental message that does not apply to the revision that the worker has. The session must start again with `Complete`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("assignment {applies_to} → {results_in} does not follow revision {held}")]
pub struct RevisionGapError {
    pub held: Revision,
    pub applies_to: Revision,
    pub results_in: Revision,
}

impl NodeAssignment {
    /// An encrypted network needs no IPsec while all traffic uses the tunnels.
    pub fn uses_esp(&self, network: &Network) -> bool {
        network.spec.encrypted && !self.settings.encryption.phase.uses_tunnels()
    }

    pub fn tunnel_of(&self, node: &NodeId) -> Option<&MemberTunnel> {
        self.members.get(node)?.tunnel.as_deref()
    }

    /// Applies the next message. On a gap nothing is changed.
    pub fn apply(&mut self, assignment: Assignment) -> Result<(), RevisionGapError> {
        match assignment {
            Assignment::Complete(complete) => *self = complete,
            Assignment::Incremental { applies_to, results_in, changes } => {
                if applies_to != self.revision || results_in <= applies_to {
                    return Err(RevisionGapError { held: self.revision, applies_to, results_in });
                }
                changes.into_iter().for_each(|change| self.apply_change(change));
                self.revision = results_in;
            }
        }
        Ok(())
    }

    fn apply_change(&mut self, change: Change) {
        match change {
            Change::PutNetwork(network) => drop(self.networks.insert(network.id, network)),
            Change::DropNetwork(id) => self.drop_network(id),
            Change::PutEndpoint(endpoint) => drop(self.endpoints.insert(endpoint.id, endpoint)),
            Change::DropEndpoint(id) => drop(self.endpoints.remove(&id)),
            Change::PutPeer(peer) => drop(self.peers.insert(peer.node, peer)),
            Change::DropPeer(id) => drop(self.peers.remove(&id)),
            Change::Managers(managers) => self.managers = managers,
            Change::Settings(settings) => self.settings = settings,
            Change::Role(role) => self.role = Some(role),
            Change::PutMember(member) => drop(self.members.insert(member.node, member)),
            Change::DropMember(id) => drop(self.members.remove(&id)),
            Change::PutPair(pair) => drop(self.pairs.insert(pair.node, pair)),
            Change::DropPair(id) => drop(self.pairs.remove(&id)),
            Change::PutTask(task) => drop(self.tasks.insert(task.id, *task)),
            Change::DropTask(id) => drop(self.tasks.remove(&id)),
            Change::PutRetired(retired) => self.put_retired(retired),
            Change::DropRetired(network, ip) => self.drop_retired(network, ip),
            Change::PutStackService(service) => self.put_stack_service(service),
            Change::DropStackService(network, id) => self.drop_stack_service(network, id),
            Change::Edge(edge) => self.edge = edge,
        }
    }

    pub fn put_stack_service(&mut self, service: StackService) {
        self.stack_services.entry(service.network).or_default().insert(service.id, service);
    }

    fn drop_stack_service(&mut self, network: NetworkId, id: ServiceId) {
        let Some(services) = self.stack_services.get_mut(&network) else { return };
        services.remove(&id);
        if services.is_empty() {
            self.stack_services.remove(&network);
        }
    }

    pub fn put_retired(&mut self, RetiredAddress { network, ip, service }: RetiredAddress) {
        self.retired.entry(network).or_default().insert(ip, service);
    }

    fn drop_retired(&mut self, network: NetworkId, ip: Ipv4Addr) {
        let Some(retired) = self.retired.get_mut(&network) else { return };
        retired.remove(&ip);
        if retired.is_empty() {
            self.retired.remove(&network);
        }
    }

    fn drop_network(&mut self, id: NetworkId) {
        self.networks.remove(&id);
        self.retired.remove(&id);
        self.stack_services.remove(&id);
        self.endpoints.retain(|_, endpoint| endpoint.network != id);
    }
}
