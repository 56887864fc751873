//! Finds networks of this host, and tells what is known of any network.

use std::collections::BTreeMap;
use swarm_model::{DnsName, LocalNetwork, MacvlanMode, NetworkId, NodeAssignment, Purpose};

pub(crate) type Networks = BTreeMap<NetworkId, LocalNetwork>;

/// Finds a network of this host by id, name, or id prefix. A short prefix is not accepted, because it may be the name of a cluster network.
///
/// A network of the cluster may get the same name later. On this host the name then still means the local network, so that a change
/// elsewhere does not affect what runs here. The cluster's network must be referred to by its id.
pub(crate) fn find_network<'a>(networks: &'a Networks, reference: &str) -> Option<&'a LocalNetwork> {
    let exact =
        |n: &&LocalNetwork| n.id.as_str() == reference || n.name().as_str().eq_ignore_ascii_case(reference);
    let is_long_enough = Purpose::Change.check_prefix(reference).is_ok();
    let has_prefix = |n: &&LocalNetwork| is_long_enough && n.id.as_str().starts_with(reference);
    networks.values().find(exact).or_else(|| networks.values().find(has_prefix))
}

/// The networks that this host knows: assigned ones and its own.
#[derive(Clone, Copy)]
pub(crate) struct KnownNetworks<'a> {
    pub(crate) assigned: &'a NodeAssignment,
    pub(crate) own: &'a Networks,
}

impl KnownNetworks<'_> {
    pub(crate) fn name(&self, id: NetworkId) -> Option<&DnsName> {
        let own = self.own.get(&id).map(LocalNetwork::name);
        own.or_else(|| self.assigned.networks.get(&id).map(swarm_model::Network::name))
    }

    /// True for a macvlan network in mode passthru. It can have only one interface, which has the parent to itself.
    pub(crate) fn is_passthru(&self, id: NetworkId) -> bool {
        let parent = self.own.get(&id).and_then(|network| network.parent.as_ref());
        parent.is_some_and(|parent| parent.mode == MacvlanMode::Passthru)
    }
}
