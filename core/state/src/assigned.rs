//! Derives a node's assignment from the state: complete, or as the changes that a range of events caused.
//!
//! A node is assigned the networks on which it has endpoints, the endpoints, retired addresses and services of stacks on these
//! networks, and the nodes of those endpoints. It is also assigned the predefined networks, which every node lists, and its own tasks.

use crate::pairs::{may_be_encrypted, pair, partners};
use crate::{Event, State};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use swarm_model::{
    Change, Endpoint, EndpointId, NetworkId, NodeAssignment, NodeId, ROUTES_LEVEL, RetiredAddress, ServiceId,
    TaskId, WorkerSettings,
};

/// The nodes whose assignment a range of events may change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AffectedNodes {
    All,
    /// Only these.
    Nodes(BTreeSet<NodeId>),
}

impl State {
    /// The complete assignment of `node` at this state's revision.
    pub fn assigned(&self, node: &NodeId) -> NodeAssignment {
        let members = self.nodes().filter_map(|node| Some((node.id, self.member(node)?))).collect();
        NodeAssignment { members, ..self.assigned_without_members(node) }
    }

    /// The members are the same for all nodes, and most of an assignment in a large cluster.
    pub fn assigned_without_members(&self, node: &NodeId) -> NodeAssignment {
        let networks: BTreeSet<NetworkId> = self.assigned_networks(node).collect();
        let endpoints = || networks.iter().flat_map(|id| self.endpoints_on(id));
        let peers: BTreeSet<NodeId> = endpoints().map(|endpoint| endpoint.node).collect();
        let retired = |network: &NetworkId| {
            let addresses: BTreeMap<_, _> =
                self.retired_on(network).map(|(ip, name)| (ip, name.clone())).collect();
            (!addresses.is_empty()).then_some((*network, addresses))
        };
        let stack_services = |network: &NetworkId| {
            let services: BTreeMap<_, _> =
                self.stack_services_on(*network).map(|service| (service.id, service)).collect();
            (!services.is_empty()).then_some((*network, services))
        };
        NodeAssignment {
            edge: self.edge_of(node),
            stack_services: networks.iter().filter_map(stack_services).collect(),
            retired: networks.iter().filter_map(retired).collect(),
            revision: self.revision(),
            settings: self.settings(),
            role: self.node(node).map(|node| node.role),
            managers: self.managers(),
            networks: networks.iter().filter_map(|id| Some((*id, self.network(id)?.clone()))).collect(),
            endpoints: endpoints().map(|endpoint| (endpoint.id, endpoint.clone())).collect(),
            peers: peers.iter().filter_map(|id| Some((*id, self.peer(id)?))).collect(),
            members: BTreeMap::new(),
            pairs: peers.iter().filter_map(|id| Some((*id, pair(self, node, id)?))).collect(),
            tasks: self
                .task_ids_on(node)
                .into_iter()
                .filter_map(|id| Some((id, self.assigned_task(node, &id)?)))
                .collect(),
        }
    }

    /// The changes that lead from `node`'s assignment at an earlier revision to the one at this state's revision. Empty if
    /// nothing concerns the node.
    ///
    /// `events` must contain the events of every entry in between; further events do no harm. Each change carries the current
    /// state of its object, so their order does not matter.
    pub fn changes_for(&self, node: &NodeId, events: &[Event]) -> Vec<Change> {
        let mut affected = AffectedObjects::default();
        // Networks come first, because `note_objects` needs to know which ones the node has left.
        events.iter().for_each(|event| affected.note_networks(self, node, event));
        events.iter().for_each(|event| affected.note_objects(self, node, event));
        affected.changes(self, node)
    }

    /// The change that gives any node the current state of this member.
    pub fn member_change(&self, id: NodeId) -> Change {
        self.node(&id).and_then(|node| self.member(node)).map_or(Change::DropMember(id), Change::PutMember)
    }

    /// The nodes for which `changes_for` needs to be called. The cost grows with the number of nodes on the networks concerned.
    pub fn affected_nodes(&self, events: &[Event]) -> AffectedNodes {
        let (mut nodes, mut networks) = (BTreeSet::new(), BTreeSet::new());
        for event in events {
            match event {
                Event::SettingsChanged
                | Event::ManagersChanged
                | Event::KeyGenerationsChanged
                | Event::EdgeChanged
                | Event::NetworkRemoved { was_predefined: true, .. }
                | Event::MemberChanged(_) => return AffectedNodes::All,
                Event::NetworkCreated(network) | Event::NetworkGrown(network)
                    if self.indices.predefined.contains(network) =>
                {
                    return AffectedNodes::All;
                }
                Event::LockChanged
                | Event::CertificatesChanged
                | Event::ImagesChanged
                | Event::ReleasesChanged
                | Event::ServiceChanged(_)
                | Event::FileChanged(_)
                | Event::VolumesChanged
                | Event::MovePhaseChanged
                | Event::NodeChanged(_)
                | Event::NodeRemoved(_)
                | Event::NetworkCreated(_)
                | Event::NetworkClosingChanged(_)
                | Event::NetworkRemoved { was_predefined: false, .. } => {}
                Event::NetworkGrown(network) => {
                    networks.insert(*network);
                }
                Event::RoleChanged(node) | Event::EdgeNodeChanged(node) | Event::TaskChanged { node, .. } => {
                    nodes.insert(*node);
                }
                Event::PeerChanged(peer) | Event::IncarnationChanged(peer) => {
                    let of_peer = self.indices.networks_of.get(peer).into_iter().flatten();
                    if of_peer.clone().any(|network| self.indices.predefined.contains(network)) {
                        return AffectedNodes::All;
                    }
                    networks.extend(of_peer.copied());
                }
                Event::EndpointCreated { network, node, .. }
                | Event::EndpointNamed { network, node, .. }
                | Event::EndpointReadinessChanged { network, node, .. }
                | Event::EndpointReleased { network, node, .. }
                | Event::PresenceChanged { network, node } => {
                    if self.indices.predefined.contains(network) {
                        return AffectedNodes::All;
                    }
                    nodes.insert(*node);
                    networks.insert(*network);
                }
                Event::RetirementChanged { network, .. } | Event::StackServiceChanged { network, .. } => {
                    if self.indices.predefined.contains(network) {
                        return AffectedNodes::All;
                    }
                    networks.insert(*network);
                }
            }
        }
        nodes.extend(networks.iter().flat_map(|network| self.nodes_on(network)));
        AffectedNodes::Nodes(nodes)
    }

    fn settings(&self) -> WorkerSettings {
        self.cluster().map_or_else(WorkerSettings::default, |cluster| WorkerSettings {
            data_path_port: cluster.settings.data_path_port,
            heartbeat_ms: cluster.settings.heartbeat_ms,
            lineage: cluster.lineage(),
            roots: cluster.roots(),
            gossip_keys: cluster.ring.gossip_keys(),
            encryption: cluster.settings.encryption,
            // Managers below `SLOTS_LEVEL` do not send these fields, and managers of all releases must send the same assignment.
            feature_level: if self.has_slots() { cluster.feature_level } else { 0 },
            address_pools: if self.has_slots() {
                cluster.settings.default_addr_pools.clone()
            } else {
                Vec::new()
            },
        })
    }

    /// The networks that `node` is assigned.
    fn assigned_networks(&self, node: &NodeId) -> impl Iterator<Item = NetworkId> {
        let own = self.indices.networks_of.get(node).into_iter().flatten();
        own.chain(&self.indices.predefined).copied()
    }

    fn is_assigned(&self, node: &NodeId, network: &NetworkId) -> bool {
        self.has_endpoint_on(node, network) || self.indices.predefined.contains(network)
    }

    pub(crate) fn has_endpoint_on(&self, node: &NodeId, network: &NetworkId) -> bool {
        self.indices.presence.get(network).is_some_and(|nodes| nodes.contains_key(node))
    }

    pub(crate) fn nodes_on(&self, network: &NetworkId) -> impl Iterator<Item = NodeId> {
        self.indices.presence.get(network).into_iter().flat_map(BTreeMap::keys).copied()
    }

    /// True if `peer` is on a network that `node` is assigned.
    fn shares_network(&self, node: &NodeId, peer: &NodeId) -> bool {
        let count = |of: &NodeId| self.indices.networks_of.get(of).map_or(0, BTreeSet::len);
        // Search the shorter of the two lists of networks.
        if count(peer) < count(node) {
            let mut networks = self.indices.networks_of.get(peer).into_iter().flatten();
            return networks.any(|network| self.is_assigned(node, network));
        }
        self.assigned_networks(node).any(|network| self.has_endpoint_on(peer, &network))
    }
}

/// The objects in a node's assignment that a range of events affects. Their current state comes from the replicated state.
#[derive(Default)]
struct AffectedObjects {
    settings: bool,
    role: bool,
    managers: bool,
    edge: bool,
    /// Networks that the node joined or left or that have grown, and predefined networks that were created or removed.
    networks: BTreeSet<NetworkId>,
    endpoints: BTreeSet<EndpointId>,
    peers: BTreeSet<NodeId>,
    members: BTreeSet<NodeId>,
    pairs: BTreeSet<NodeId>,
    tasks: BTreeSet<TaskId>,
    retired: BTreeSet<(NetworkId, Ipv4Addr)>,
    stack_services: BTreeSet<(NetworkId, ServiceId)>,
}

impl AffectedObjects {
    /// Notes a network that the event adds to the assignment, removes from it or changes, with everything on the network.
    fn note_networks(&mut self, state: &State, node: &NodeId, event: &Event) {
        let network = match event {
            Event::NetworkCreated(network) if state.indices.predefined.contains(network) => *network,
            Event::NetworkGrown(network) if state.is_assigned(node, network) => *network,
            Event::NetworkRemoved { network, was_predefined: true } => *network,
            Event::PresenceChanged { network, node: changed_node } if changed_node == node => *network,
            _ => return,
        };
        let is_new = self.networks.insert(network);
        if is_new {
            self.peers.extend(state.nodes_on(&network));
            if may_be_encrypted(state, &network) {
                self.pairs.extend(state.nodes_on(&network));
            }
            if state.is_assigned(node, &network) {
                self.endpoints.extend(state.endpoints_on(&network).map(|endpoint| endpoint.id));
                self.retired.extend(state.retired_on(&network).map(|(ip, _)| (network, ip)));
                self.stack_services
                    .extend(state.stack_services_on(network).map(|service| (network, service.id)));
            }
        }
    }

    fn note_objects(&mut self, state: &State, node: &NodeId, event: &Event) {
        match event {
            Event::SettingsChanged => self.settings = true,
            Event::KeyGenerationsChanged => {
                self.settings = true;
                self.pairs.extend(partners(state, node));
            }
            Event::IncarnationChanged(changed_node) => {
                if pair(state, node, changed_node).is_some() {
                    self.pairs.insert(*changed_node);
                }
            }
            Event::MemberChanged(changed_node) => {
                self.members.insert(*changed_node);
            }
            Event::ManagersChanged => self.managers = true,
            Event::RoleChanged(changed_node) => {
                if changed_node == node {
                    self.role = true;
                }
            }
            Event::TaskChanged { task, node: changed_node } => {
                if changed_node == node {
                    self.tasks.insert(*task);
                }
            }
            // An older release cannot read this change.
            Event::EdgeChanged => {
                self.edge |= state.node(node).is_some_and(|own| own.features >= ROUTES_LEVEL)
            }
            Event::EdgeNodeChanged(changed_node) => self.edge |= changed_node == node,
            Event::LockChanged
            | Event::CertificatesChanged
            | Event::ImagesChanged
            | Event::ReleasesChanged
            | Event::ServiceChanged(_)
            | Event::FileChanged(_)
            | Event::VolumesChanged
            | Event::MovePhaseChanged
            | Event::NodeChanged(_)
            | Event::NodeRemoved(_)
            | Event::NetworkCreated(_)
            | Event::NetworkGrown(_)
            | Event::NetworkClosingChanged(_)
            | Event::NetworkRemoved { .. } => {}
            Event::PeerChanged(peer) => {
                if state.shares_network(node, peer) {
                    self.peers.insert(*peer);
                }
            }
            Event::EndpointCreated { endpoint, network, .. }
            | Event::EndpointNamed { endpoint, network, .. }
            | Event::EndpointReadinessChanged { endpoint, network, .. }
            | Event::EndpointReleased { endpoint, network, .. } => {
                // If the network is no longer in the assignment, the node drops it together with all endpoints on it.
                if state.is_assigned(node, network) {
                    self.endpoints.insert(*endpoint);
                }
            }
            Event::RetirementChanged { network, ip } => {
                if state.is_assigned(node, network) {
                    self.retired.insert((*network, *ip));
                }
            }
            Event::StackServiceChanged { network, service } => {
                if state.is_assigned(node, network) {
                    self.stack_services.insert((*network, *service));
                }
            }
            Event::PresenceChanged { network, node: changed_node } => {
                // Also for a network that the node has left, because the node may no longer share a network with `changed_node`.
                if state.is_assigned(node, network) || self.networks.contains(network) {
                    self.peers.insert(*changed_node);
                    if may_be_encrypted(state, network) {
                        self.pairs.insert(*changed_node);
                    }
                }
            }
        }
    }

    fn changes(self, state: &State, node: &NodeId) -> Vec<Change> {
        let mut changes = Vec::new();
        if self.settings {
            changes.push(Change::Settings(state.settings()));
        }
        if self.role
            && let Some(own) = state.node(node)
        {
            changes.push(Change::Role(own.role));
        }
        if self.managers {
            changes.push(Change::Managers(state.managers()));
        }
        if self.edge {
            changes.push(Change::Edge(state.edge_of(node)));
        }
        let assigned_network =
            |id: &NetworkId| if state.is_assigned(node, id) { state.network(id) } else { None };
        let dropped = self.networks.iter().filter(|id| assigned_network(id).is_none());
        changes.extend(dropped.map(|id| Change::DropNetwork(*id)));
        changes.extend(self.networks.iter().filter_map(assigned_network).cloned().map(Change::PutNetwork));
        changes.extend(self.peers.iter().map(|id| match state.peer(id) {
            Some(peer) if state.shares_network(node, id) => Change::PutPeer(peer),
            Some(_) | None => Change::DropPeer(*id),
        }));
        let is_assigned = |endpoint: &&Endpoint| state.is_assigned(node, &endpoint.network);
        changes.extend(self.endpoints.iter().map(|id| match state.endpoint(id).filter(is_assigned) {
            Some(endpoint) => Change::PutEndpoint(endpoint.clone()),
            None => Change::DropEndpoint(*id),
        }));
        changes.extend(self.retired.into_iter().map(|(network, ip)| {
            match state.service_of_retired(&network, ip).cloned() {
                Some(service) => Change::PutRetired(RetiredAddress { network, ip, service }),
                None => Change::DropRetired(network, ip),
            }
        }));
        changes.extend(self.stack_services.into_iter().map(|(network, id)| {
            state
                .stack_service(network, &id)
                .map_or(Change::DropStackService(network, id), Change::PutStackService)
        }));
        changes.extend(self.members.iter().map(|id| state.member_change(*id)));
        changes.extend(self.pairs.iter().filter(|id| *id != node).map(|id| match pair(state, node, id) {
            Some(pair) => Change::PutPair(pair),
            None => Change::DropPair(*id),
        }));
        changes.extend(self.tasks.iter().map(|id| match state.assigned_task(node, id) {
            Some(task) => Change::PutTask(Box::new(task)),
            None => Change::DropTask(*id),
        }));
        changes
    }
}
