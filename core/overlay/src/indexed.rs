//! An assignment with an index of its endpoints by network.
//!
//! Every endpoint on a host's networks has entries in the host's kernel. The index has them ready, and follows
//! each change. So a change of one endpoint takes the same time on a small and on a large network.

use crate::host_facts::is_host;
use crate::policy::{AllowedCallers, PolicyIndex};
use crate::{FdbEntry, SharedMap};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::Deref;
use swarm_model::{
    Assignment, Change, Endpoint, EndpointId, MacAddr, NetworkId, NodeAssignment, NodeId, Peer,
    RevisionGapError,
};

/// An assignment and its index. It can be read like the assignment. Only [`Self::apply`] changes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexedAssignment {
    /// This host.
    node: NodeId,
    assigned: NodeAssignment,
    /// The networks with endpoints.
    by_network: BTreeMap<NetworkId, NetworkIndex>,
}

impl Deref for IndexedAssignment {
    type Target = NodeAssignment;

    fn deref(&self) -> &NodeAssignment {
        &self.assigned
    }
}

/// The endpoints on one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct NetworkIndex {
    /// The endpoints of this host.
    own: BTreeSet<EndpointId>,
    /// The endpoints with published ports or virtual IPs, of any host.
    balanced: BTreeSet<EndpointId>,
    /// The routers of other hosts. Only meaningful on `ingress`.
    routers: BTreeSet<EndpointId>,
    policies: PolicyIndex,
    /// The other nodes, each with the number of its endpoints.
    others: BTreeMap<NodeId, usize>,
    /// The entries for nodes with an IPv4 address. A host sends VXLAN packets only to addresses of its own
    /// family.
    ipv4: RemoteEntries,
    ipv6: RemoteEntries,
}

/// The entries of a network's tables for endpoints of other hosts. An endpoint is left out if its node is unknown
/// (yet) or has an impossible address: an entry that the kernel refuses would prevent all others from being written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RemoteEntries {
    pub(crate) fdb: SharedMap<MacAddr, FdbEntry>,
    pub(crate) neighbours: SharedMap<IpAddr, MacAddr>,
    /// How many MACs the endpoints have, including duplicates.
    mac_count: usize,
    /// How many addresses the endpoints have, including duplicates.
    address_count: usize,
}

/// Where an endpoint is.
enum Location {
    Here,
    /// On another host, with that host's data-path address. `None` if the address is unknown or impossible.
    Elsewhere(Option<IpAddr>),
}

impl IndexedAssignment {
    /// `node`: this host.
    pub fn new(node: NodeId, assigned: NodeAssignment) -> Self {
        let mut indexed = Self { node, assigned, by_network: BTreeMap::new() };
        indexed.by_network = indexed.index(|_| true);
        indexed
    }

    /// Applies the next message. On a gap nothing is changed.
    pub fn apply(&mut self, assignment: Assignment) -> Result<(), RevisionGapError> {
        let changes = match assignment {
            Assignment::Complete(complete) => {
                *self = Self::new(self.node, complete);
                return Ok(());
            }
            Assignment::Incremental { ref changes, .. } => changes,
        };
        let dropped_network =
            |change: &Change| if let Change::DropNetwork(id) = change { Some(*id) } else { None };
        let dropped: Vec<NetworkId> = changes.iter().filter_map(dropped_network).collect();
        // The affected endpoints are removed from the index, and added again from the updated assignment. That also
        // restores them if a gap has left the assignment unchanged.
        let affected = self.remove_affected(changes);
        let applied = self.assigned.apply(assignment);
        if applied.is_ok() {
            for network in &dropped {
                self.by_network.remove(network);
            }
        }
        affected.iter().for_each(|endpoint| self.add(endpoint));
        self.reindex_conflicts();
        applied
    }

    /// Returns the endpoint if the changes only add or remove one endpoint of this host that matters to no
    /// other sandbox. Such changes affect the desired state only if a sandbox has an interface for it.
    pub fn own_endpoint_in(&self, changes: &[Change]) -> Option<EndpointId> {
        let [change] = changes else { return None };
        let endpoint = match change {
            Change::PutEndpoint(new) if !self.assigned.endpoints.contains_key(&new.id) => new,
            Change::DropEndpoint(id) => self.assigned.endpoints.get(id)?,
            _ => return None,
        };
        // This host needs the network's other nodes from when it gets its first endpoint there until it loses
        // its last one. Endpoints with published ports or virtual IPs concern all sandboxes, and a policy may name any endpoint.
        let network = self.by_network.get(&endpoint.network)?;
        let stays_on_network = network.own.iter().any(|other| *other != endpoint.id);
        let is_plain = !endpoint.is_ingress_target()
            && endpoint.virtuals.is_empty()
            && !network.policies.has_receivers();
        (endpoint.node == self.node && stays_on_network && is_plain).then_some(endpoint.id)
    }

    /// Removes the endpoints that the changes affect from the index, and returns them.
    fn remove_affected(&mut self, changes: &[Change]) -> BTreeSet<EndpointId> {
        let endpoint = |change: &Change| match change {
            Change::PutEndpoint(endpoint) => Some(endpoint.id),
            Change::DropEndpoint(id) => Some(*id),
            _ => None,
        };
        let mut affected: BTreeSet<EndpointId> = changes.iter().filter_map(endpoint).collect();
        affected.iter().for_each(|endpoint| self.remove(endpoint));
        let moved: BTreeSet<NodeId> = changes.iter().filter_map(|change| self.moved_node(change)).collect();
        if !moved.is_empty() {
            let on_moved_nodes =
                self.assigned.endpoints.values().filter(|endpoint| moved.contains(&endpoint.node));
            let on_moved_nodes: Vec<EndpointId> = on_moved_nodes.map(|endpoint| endpoint.id).collect();
            for endpoint in on_moved_nodes {
                if affected.insert(endpoint) {
                    self.remove(&endpoint);
                }
            }
        }
        affected
    }

    /// The node whose address changes, if the index has endpoints of it.
    fn moved_node(&self, change: &Change) -> Option<NodeId> {
        let (node, addr) = match change {
            Change::PutPeer(peer) => (peer.node, Some(peer.data_path_addr)),
            Change::DropPeer(node) => (*node, None),
            _ => return None,
        };
        let before = self.assigned.peers.get(&node).map(|peer| peer.data_path_addr);
        (before != addr && self.has_endpoints(&node)).then_some(node)
    }

    fn add(&mut self, id: &EndpointId) {
        let Some(endpoint) = self.assigned.endpoints.get(id) else { return };
        let location = self.location_of(endpoint);
        let network = self.by_network.entry(endpoint.network).or_default();
        network.policies.add(endpoint, endpoint.node == self.node, &self.assigned.endpoints);
        network.add(endpoint, location);
    }

    fn remove(&mut self, id: &EndpointId) {
        let Some(endpoint) = self.assigned.endpoints.get(id) else { return };
        let location = self.location_of(endpoint);
        let Some(network) = self.by_network.get_mut(&endpoint.network) else { return };
        network.policies.remove(endpoint);
        network.remove(endpoint, location);
        if network.own.is_empty() && network.others.is_empty() {
            self.by_network.remove(&endpoint.network);
        }
    }

    fn location_of(&self, endpoint: &Endpoint) -> Location {
        if endpoint.node == self.node {
            return Location::Here;
        }
        let peer = self.assigned.peers.get(&endpoint.node);
        Location::Elsewhere(peer.map(|peer| peer.data_path_addr).filter(is_host))
    }

    /// Each address and MAC belongs to one endpoint. If several endpoints of an assignment claim it, the one with
    /// the highest ID wins. Single additions and removals cannot keep that order, so a network with such a conflict is
    /// indexed again from all its endpoints.
    fn reindex_conflicts(&mut self) {
        let conflicting = self.by_network.iter().filter(|(_, index)| index.has_conflict());
        let conflicting: BTreeSet<NetworkId> = conflicting.map(|(network, _)| *network).collect();
        if !conflicting.is_empty() {
            let again = self.index(|network| conflicting.contains(network));
            self.by_network.extend(again);
        }
    }

    /// Makes the index of these networks from all endpoints.
    fn index(&self, is_wanted: impl Fn(&NetworkId) -> bool) -> BTreeMap<NetworkId, NetworkIndex> {
        let mut endpoints: BTreeMap<NetworkId, Vec<(&Endpoint, Location)>> = BTreeMap::new();
        for endpoint in self.assigned.endpoints.values().filter(|endpoint| is_wanted(&endpoint.network)) {
            endpoints.entry(endpoint.network).or_default().push((endpoint, self.location_of(endpoint)));
        }
        let index = |all: &[_]| NetworkIndex::of(all, &self.assigned.endpoints);
        endpoints.into_iter().map(|(network, all)| (network, index(&all))).collect()
    }

    /// This host's endpoints.
    pub fn own_endpoints(&self) -> impl Iterator<Item = EndpointId> {
        self.by_network.values().flat_map(|network| &network.own).copied()
    }

    /// Endpoints with published ports or virtual IPs, of any host.
    pub fn balanced_endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let all = self.by_network.values().flat_map(|network| &network.balanced);
        all.filter_map(|id| self.assigned.endpoints.get(id))
    }

    /// The networks on which this host has endpoints.
    pub(crate) fn own_networks(&self) -> impl Iterator<Item = &NetworkId> {
        self.by_network.iter().filter(|(_, network)| !network.own.is_empty()).map(|(id, _)| id)
    }

    /// True if this other node has endpoints on an assigned network.
    pub(crate) fn has_endpoints(&self, node: &NodeId) -> bool {
        self.by_network.values().any(|network| network.others.contains_key(node))
    }

    /// The other nodes with endpoints on a network.
    pub(crate) fn peers_on(&self, network: &NetworkId) -> impl Iterator<Item = &Peer> {
        let nodes = self.by_network.get(network).into_iter().flat_map(|network| network.others.keys());
        nodes.filter_map(|node| self.assigned.peers.get(node))
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// True if an endpoint of this host has a policy on the network.
    pub fn has_own_policy(&self, network: &NetworkId) -> bool {
        self.by_network.get(network).is_some_and(|network| network.policies.has_receivers())
    }

    /// Empty unless the receiver is an endpoint of this host with a policy.
    pub(crate) fn allowed_callers(&self, receiver: &Endpoint) -> AllowedCallers {
        let network = self.by_network.get(&receiver.network);
        network.and_then(|network| network.policies.callers_of(&receiver.id)).cloned().unwrap_or_default()
    }

    /// The routers of other hosts on the network `ingress`.
    pub(crate) fn remote_routers(&self, ingress: &NetworkId) -> impl Iterator<Item = &Endpoint> {
        let all = self.by_network.get(ingress).into_iter().flat_map(|network| &network.routers);
        all.filter_map(|id| self.assigned.endpoints.get(id))
    }

    /// `vtep`: this host's outer address.
    pub(crate) fn remote_entries(&self, network: &NetworkId, vtep: IpAddr) -> RemoteEntries {
        let entries = |network: &NetworkIndex| network.entries(vtep).clone();
        self.by_network.get(network).map(entries).unwrap_or_default()
    }
}

impl NetworkIndex {
    fn of(endpoints: &[(&Endpoint, Location)], assigned: &BTreeMap<EndpointId, Endpoint>) -> Self {
        let mut index = Self::default();
        let mut reachable = Vec::new();
        for (endpoint, location) in endpoints {
            index.add_without_entries(endpoint, location);
            index.policies.add(endpoint, matches!(location, Location::Here), assigned);
            if let Location::Elsewhere(Some(vtep)) = location {
                reachable.push((*endpoint, *vtep));
            }
        }
        let (ipv4, ipv6): (Vec<_>, Vec<_>) = reachable.into_iter().partition(|(_, vtep)| vtep.is_ipv4());
        index.ipv4 = RemoteEntries::of(&ipv4);
        index.ipv6 = RemoteEntries::of(&ipv6);
        index
    }

    /// Adds the endpoint to everything but the [`RemoteEntries`] and the policies.
    fn add_without_entries(&mut self, endpoint: &Endpoint, location: &Location) {
        if endpoint.is_ingress_target() || !endpoint.virtuals.is_empty() {
            self.balanced.insert(endpoint.id);
        }
        match location {
            Location::Here => {
                self.own.insert(endpoint.id);
            }
            Location::Elsewhere(_) => {
                *self.others.entry(endpoint.node).or_default() += 1;
                if endpoint.is_router() {
                    self.routers.insert(endpoint.id);
                }
            }
        }
    }

    fn add(&mut self, endpoint: &Endpoint, location: Location) {
        self.add_without_entries(endpoint, &location);
        if let Location::Elsewhere(Some(vtep)) = location {
            self.entries_mut(vtep).add(endpoint, vtep);
        }
    }

    fn remove(&mut self, endpoint: &Endpoint, location: Location) {
        self.balanced.remove(&endpoint.id);
        self.own.remove(&endpoint.id);
        self.routers.remove(&endpoint.id);
        let Location::Elsewhere(vtep) = location else { return };
        if let Some(count) = self.others.get_mut(&endpoint.node) {
            *count -= 1;
            if *count == 0 {
                self.others.remove(&endpoint.node);
            }
        }
        if let Some(vtep) = vtep {
            self.entries_mut(vtep).remove(endpoint);
        }
    }

    fn entries(&self, vtep: IpAddr) -> &RemoteEntries {
        if vtep.is_ipv4() { &self.ipv4 } else { &self.ipv6 }
    }

    fn entries_mut(&mut self, vtep: IpAddr) -> &mut RemoteEntries {
        if vtep.is_ipv4() { &mut self.ipv4 } else { &mut self.ipv6 }
    }

    fn has_conflict(&self) -> bool {
        [&self.ipv4, &self.ipv6].into_iter().any(RemoteEntries::has_conflict)
    }
}

impl RemoteEntries {
    /// Collects the entries at once instead of inserting one by one, because these tables are large.
    fn of(endpoints: &[(&Endpoint, IpAddr)]) -> Self {
        Self {
            fdb: endpoints.iter().map(|(endpoint, vtep)| (endpoint.mac, forward_to(*vtep))).collect(),
            neighbours: endpoints
                .iter()
                .flat_map(|(endpoint, _)| endpoint.ips().map(|ip| (ip, endpoint.mac)))
                .collect(),
            mac_count: endpoints.len(),
            address_count: endpoints.iter().map(|(endpoint, _)| endpoint.ips().count()).sum(),
        }
    }

    fn add(&mut self, endpoint: &Endpoint, vtep: IpAddr) {
        self.fdb.insert(endpoint.mac, forward_to(vtep));
        self.neighbours.extend(endpoint.ips().map(|ip| (ip, endpoint.mac)));
        self.mac_count += 1;
        self.address_count += endpoint.ips().count();
    }

    fn remove(&mut self, endpoint: &Endpoint) {
        self.fdb.remove(&endpoint.mac);
        endpoint.ips().for_each(|ip| self.neighbours.remove(&ip));
        self.mac_count -= 1;
        self.address_count -= endpoint.ips().count();
    }

    /// True if endpoints share a MAC or an address, or did so before one of them was removed.
    fn has_conflict(&self) -> bool {
        self.fdb.len() != self.mac_count || self.neighbours.len() != self.address_count
    }
}

fn forward_to(vtep: IpAddr) -> FdbEntry {
    FdbEntry { vtep: Some(vtep), bridged: true }
}
