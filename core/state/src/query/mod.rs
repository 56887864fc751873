//! Reads the state: objects by id, by name or by the reference that a user types.

pub mod address_usage;
mod backups;
pub mod encryption;
mod hand_overs;
mod hooks;
mod image_turnover;
pub mod images;
mod logins;
pub(crate) mod migrations;
mod mounts;
mod notifications;
mod releases;
mod room;
pub mod root;
pub mod secrets_and_configs;
pub mod services;
pub mod sites;
mod slots;
mod visitors;
mod volume_moves;
mod volumes;

use crate::pool::find_address;
use crate::tables::Session;
use crate::{Refusal, Reply, State, Verb};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::str::FromStr;
use swarm_model::{
    Cluster, DATA_PATH_LEVEL, DnsName, Endpoint, EndpointId, Id, IssuedToken, ManagerPeer, MemberState,
    Network, NetworkId, Node, NodeId, NodeState, Peer, Purpose, RequestId, Revision, User, UserId,
};

/// How many nodes a rejection lists when a reference is ambiguous.
const MAX_LISTED_MATCHES: usize = 4;

impl State {
    /// Raft index of the last entry applied.
    pub fn revision(&self) -> Revision {
        self.tables.applied
    }

    /// The reply that this request got, while it is remembered. Check this before resolving a name for a repeated request: the
    /// first request may have removed the object.
    pub fn answered(&self, request: &RequestId, verb: Verb) -> Option<Reply> {
        self.tables.requests.recall(request, verb)
    }

    pub fn cluster(&self) -> Option<&Cluster> {
        self.tables.cluster.as_deref()
    }

    /// The level that all managers know; 0 without a cluster.
    pub fn feature_level(&self) -> u32 {
        self.cluster().map_or(0, |cluster| cluster.feature_level)
    }

    pub fn node(&self, id: &NodeId) -> Option<&Node> {
        self.tables.nodes.get(id).map(|node| &**node)
    }

    /// Like [`Self::node`], for a caller that keeps the record.
    pub fn shared_node(&self, id: &NodeId) -> Option<Arc<Node>> {
        self.tables.nodes.get(id).cloned()
    }

    /// Sorted by id.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.tables.nodes.values().map(|node| &**node)
    }

    /// The node's current session. `None` before its first one and after the node has left.
    pub fn session(&self, node: &NodeId) -> Option<&Session> {
        self.tables.sessions.get(node)
    }

    pub fn network(&self, id: &NetworkId) -> Option<&Network> {
        self.tables.networks.get(id).map(|network| &**network)
    }

    /// Sorted by id.
    pub fn networks(&self) -> impl ExactSizeIterator<Item = &Network> {
        self.tables.networks.values().map(|network| &**network)
    }

    /// True if the network has no free IPv4 address. Addresses that were released recently (`resting`) count as free, because they
    /// can soon be allocated again.
    pub fn is_full(&self, network: &Network) -> bool {
        let taken = |ip| self.indices.holder(network.id, ip).is_some();
        let Some(leases) = self.tables.leases.get(&network.id) else { return false };
        let ipv4 = true;
        let found = find_address(network, leases, ipv4, self.tables.clock.ms, &taken);
        found.is_err_and(|none_free| none_free.resting == 0)
    }

    /// The node's hostname, or its id if it has been removed.
    pub fn hostname(&self, node: NodeId) -> String {
        self.node(&node).map_or_else(|| node.to_string(), |node| node.hostname.clone())
    }

    /// The network for published ports, which is the only predefined one.
    pub fn ingress(&self) -> Option<&Network> {
        self.network(self.indices.predefined.first()?)
    }

    /// The network, unless it has been removed and only waits for its last tasks to exit.
    pub fn open_network(&self, id: &NetworkId) -> Option<&Network> {
        if self.tables.closing_networks.contains(id) { None } else { self.network(id) }
    }

    /// The networks that users see.
    pub fn open_networks(&self) -> impl Iterator<Item = &Network> {
        self.networks().filter(|network| !self.tables.closing_networks.contains(&network.id))
    }

    pub fn network_named(&self, name: &DnsName) -> Option<&Network> {
        self.indices.network_names.get(name).and_then(|id| self.network(id))
    }

    pub fn endpoint(&self, id: &EndpointId) -> Option<&Endpoint> {
        self.tables.endpoints.get(id).map(|row| &*row.endpoint)
    }

    /// Sorted by id.
    pub fn endpoints(&self) -> impl ExactSizeIterator<Item = &Endpoint> {
        self.tables.endpoints.values().map(|row| &*row.endpoint)
    }

    /// The endpoints on one network, sorted by node.
    pub fn endpoints_on(&self, network: &NetworkId) -> impl Iterator<Item = &Endpoint> {
        let nodes = self.indices.presence.get(network).into_iter().flat_map(BTreeMap::values);
        nodes.flatten().filter_map(|id| self.endpoint(id))
    }

    /// The endpoints of one node, sorted by network.
    pub fn endpoints_of(&self, node: &NodeId) -> impl Iterator<Item = &Endpoint> {
        let networks = self.indices.networks_of.get(node).into_iter().flatten();
        let node = *node;
        let per_network = networks.filter_map(move |network| self.indices.presence.get(network)?.get(&node));
        per_network.flatten().filter_map(|id| self.endpoint(id))
    }

    pub(crate) fn endpoint_ids_of_node(&self, node: &NodeId) -> Vec<EndpointId> {
        self.endpoints_of(node).map(|endpoint| endpoint.id).collect()
    }

    /// The endpoints of a node that are not in `held` and already existed at revision `existed_at`. A manager releases them
    /// after the node has registered. Endpoints of tasks stay until the task has ended.
    ///
    /// `existed_at` must be a revision from before the worker wrote its list. Otherwise endpoints created since would be
    /// released.
    pub fn endpoints_not_held(
        &self,
        node: &NodeId,
        held: &BTreeSet<EndpointId>,
        existed_at: Revision,
    ) -> Vec<EndpointId> {
        let is_old =
            |id: &EndpointId| self.tables.endpoints.get(id).is_some_and(|row| row.revision <= existed_at);
        let is_of_task =
            |id: &EndpointId| self.endpoint(id).is_some_and(|endpoint| self.task_with(endpoint).is_some());
        let released = |id: &EndpointId| !held.contains(id) && is_old(id) && !is_of_task(id);
        self.endpoint_ids_of_node(node).into_iter().filter(released).collect()
    }

    /// The nodes that have endpoints on a network.
    pub fn peers_on(&self, network: &NetworkId) -> impl Iterator<Item = Peer> {
        let nodes = self.indices.presence.get(network).into_iter().flat_map(BTreeMap::keys);
        nodes.filter_map(|id| self.peer(id))
    }

    pub(crate) fn peer(&self, id: &NodeId) -> Option<Peer> {
        let node = self.node(id)?;
        Some(Peer {
            node: node.id,
            hostname: node.hostname.clone(),
            data_path_addr: self.vtep(node),
            is_drained: node.is_vacated(),
            is_absent: node.is_absent(),
            // A node answers checks only if the manager of its session has sent it this field. Managers of an older release do not
            // send it, so the cluster's level counts too.
            answers_checks: node.features.min(self.feature_level()) >= DATA_PATH_LEVEL,
        })
    }

    /// The managers that vote. Requests can be sent to any of them.
    pub fn managers(&self) -> Vec<ManagerPeer> {
        let voter = |node: &Node| {
            let manager = node.manager.as_ref().filter(|manager| manager.member == MemberState::Voter)?;
            Some(ManagerPeer { node: node.id, addr: manager.addr })
        };
        self.nodes().filter_map(voter).collect()
    }

    /// Finds the node that takes over from another. A host that has rejoined shares its hostname with its old record, so a hostname means
    /// the node that is ready.
    pub fn resolve_successor(&self, reference: &str) -> Result<&Node, Refusal> {
        let named = self.nodes().filter(|node| node.hostname.eq_ignore_ascii_case(reference));
        match named.filter(|node| node.status.state == NodeState::Ready).collect::<Vec<_>>().as_slice() {
            [node] => Ok(node),
            _ => self.resolve_node(reference, Purpose::Change),
        }
    }

    /// Finds a node by full id, host name or unique prefix of its id. A host name that matches exactly is preferred to one that
    /// differs in letter case.
    pub fn resolve_node(&self, reference: &str, purpose: Purpose) -> Result<&Node, Refusal> {
        if let Some(node) = reference.parse().ok().and_then(|id| self.node(&id)) {
            return Ok(node);
        }
        let mut found: Vec<&Node> = self.nodes().filter(|node| node.hostname == reference).collect();
        if found.is_empty() {
            found.extend(self.nodes().filter(|node| node.hostname.eq_ignore_ascii_case(reference)));
        }
        if found.is_empty() {
            found.extend(with_id_prefix(&self.tables.nodes, &reference.to_ascii_lowercase()));
            if !found.is_empty() {
                purpose.check_prefix(reference)?;
            }
        }
        match found.as_slice() {
            [] => Err(Refusal::NodeNotFound(reference.into())),
            [node] => Ok(node),
            several => Err(Refusal::AmbiguousNode {
                reference: reference.into(),
                matches: several.len(),
                some: several
                    .iter()
                    .take(MAX_LISTED_MATCHES)
                    .map(|node| (node.id, node.status.state))
                    .collect(),
            }),
        }
    }

    /// The join tokens made by `CreateToken`, by id. Includes tokens that have ended, until they are removed.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = &IssuedToken> {
        self.tables.tokens.values().map(|token| &**token)
    }

    /// Sorted by id.
    pub fn users(&self) -> impl ExactSizeIterator<Item = &User> {
        self.tables.users.values().map(|user| &**user)
    }

    pub fn user(&self, id: &UserId) -> Option<&User> {
        self.tables.users.get(id).map(|user| &**user)
    }

    /// Finds a join token by full id or unique prefix of it.
    pub fn resolve_token(&self, reference: &str, purpose: Purpose) -> Result<&IssuedToken, Refusal> {
        let found = only_prefix_match("join token", &self.tables.tokens, reference, purpose)?;
        found.ok_or_else(|| Refusal::TokenNotFound(reference.into()))
    }

    /// Finds a user by full id or name. A name in other letter case is found if only one user has it.
    pub fn resolve_user(&self, reference: &str) -> Result<&User, Refusal> {
        let id = reference.parse().ok();
        if let Some(user) = self.users().find(|user| user.name == reference || Some(user.id) == id) {
            return Ok(user);
        }
        let alike = self.users().filter(|user| user.name.eq_ignore_ascii_case(reference));
        only_match("user", reference, alike)?.ok_or_else(|| Refusal::UserNotFound(reference.into()))
    }

    /// Finds a network by full id, name, or unique prefix of its id.
    pub fn resolve_network(&self, reference: &str, purpose: Purpose) -> Result<&Network, Refusal> {
        let found = self.resolve_stored_network(reference, purpose)?;
        self.open_network(&found.id).ok_or_else(|| Refusal::NetworkNotFound(reference.into()))
    }

    fn resolve_stored_network(&self, reference: &str, purpose: Purpose) -> Result<&Network, Refusal> {
        if let Some(network) = reference.parse().ok().and_then(|id| self.network(&id)) {
            return Ok(network);
        }
        if let Some(network) = reference.parse().ok().and_then(|name| self.network_named(&name)) {
            return Ok(network);
        }
        // Nodes know the network for published ports by this name, whatever name it has.
        if reference == "ingress"
            && let Some(ingress) = self.ingress()
        {
            return Ok(ingress);
        }
        let found = only_prefix_match("network", &self.tables.networks, reference, purpose)?;
        found.ok_or_else(|| Refusal::NetworkNotFound(reference.into()))
    }
}

/// The only match, or `None`. Rejected if there are several.
pub(crate) fn only_match<'a, T>(
    what: &str,
    reference: &str,
    mut matches: impl Iterator<Item = &'a T>,
) -> Result<Option<&'a T>, Refusal> {
    let Some(first) = matches.next() else { return Ok(None) };
    match matches.count() {
        0 => Ok(Some(first)),
        more => {
            let (what, reference) = (what.to_string(), reference.to_string());
            Err(Refusal::Ambiguous { what, reference, matches: more + 1 })
        }
    }
}

/// The only row whose id begins with `reference`, or `None`. Rejected if there are several, or if the reference is too short.
pub(crate) fn only_prefix_match<'a, K, T>(
    what: &'static str,
    table: &'a BTreeMap<Id<K>, Arc<T>>,
    reference: &str,
    purpose: Purpose,
) -> Result<Option<&'a T>, Refusal> {
    let prefix = reference.to_ascii_lowercase();
    let mut matches = with_id_prefix(table, &prefix).peekable();
    if matches.peek().is_some() {
        purpose.check_prefix(reference)?;
    }
    only_match(what, reference, matches)
}

/// The rows whose id begins with `prefix`. Returns no rows if `prefix` is empty or cannot begin an id.
pub(crate) fn with_id_prefix<'a, 'p, K, T>(
    table: &'a BTreeMap<Id<K>, Arc<T>>,
    prefix: &'p str,
) -> impl Iterator<Item = &'a T> + use<'a, 'p, K, T> {
    // Ids have 25 characters, so the prefix padded with zeros is the lowest id that can match.
    let lowest = if prefix.is_empty() { None } else { Id::from_str(&format!("{prefix:0<25}")).ok() };
    let rows = lowest.into_iter().flat_map(|lowest| table.range(lowest..));
    rows.take_while(move |(id, _)| id.as_str().starts_with(prefix)).map(|(_, row)| &**row)
}
