//! Finds the pairs of nodes that encrypt traffic between each other: those that share an encrypted network.
//!
//! The pairs have no secrets here. The dispatcher adds them when it sends an assignment.

use crate::State;
use alloc::collections::{BTreeMap, BTreeSet};
use swarm_model::{NetworkId, NodeId, Pair, PairRing};

/// Also true for a network that was removed, because it may have been encrypted.
pub fn may_be_encrypted(state: &State, network: &NetworkId) -> bool {
    state.network(network).is_none_or(|network| network.spec.encrypted)
}

/// The encrypted networks on which a node has endpoints.
fn encrypted(state: &State, node: &NodeId) -> impl Iterator<Item = NetworkId> {
    let own = state.indices.networks_of.get(node).into_iter().flatten();
    own.copied().filter(|id| state.network(id).is_some_and(|network| network.spec.encrypted))
}

/// The nodes with which a node encrypts traffic.
pub fn partners(state: &State, node: &NodeId) -> BTreeSet<NodeId> {
    let nodes_on =
        |network| state.indices.presence.get(&network).into_iter().flat_map(BTreeMap::keys).copied();
    encrypted(state, node).flat_map(nodes_on).filter(|other| other != node).collect()
}

/// The pair that `node` forms with `other`. `None` if they share no encrypted network.
pub fn pair(state: &State, node: &NodeId, other: &NodeId) -> Option<Pair> {
    let has_other = |network: &NetworkId| {
        state.indices.presence.get(network).is_some_and(|nodes| nodes.contains_key(other))
    };
    if node == other || !encrypted(state, node).any(|network| has_other(&network)) {
        return None;
    }
    let incarnation = state.node(other)?.incarnation;
    Some(Pair { node: *other, incarnation, ring: PairRing::default() })
}
