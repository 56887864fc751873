//! Decides which of a service's endpoints get new connections.

use alloc::vec::Vec;
use swarm_model::{Endpoint, NodeAssignment, NodeId, Readiness};

/// The facts by which endpoints are ranked. Only the best-ranked endpoints get new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    pub node: NodeId,
    pub readiness: Readiness,
    pub is_drained: bool,
}

impl Standing {
    pub fn of(endpoint: &Endpoint, assigned: &NodeAssignment) -> Self {
        let is_drained = assigned.peers.get(&endpoint.node).is_some_and(|peer| peer.is_drained);
        Self { node: endpoint.node, readiness: endpoint.readiness, is_drained }
    }
}

/// The endpoints that are used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Eligible<T> {
    /// These endpoints get new connections.
    pub new: Vec<T>,
    /// Flows of datagrams that go to one of these stay there. So a flow does not leave an endpoint that is no longer ready, just as an open
    /// connection does not.
    pub kept: Vec<T>,
}

/// Chooses endpoints. `doubted`: nodes that may be down; they are still better than none.
pub fn choose<T: Copy>(all: &[(Standing, T)], doubted: &dyn Fn(&NodeId) -> bool) -> Eligible<T> {
    // Lower is better. Compares first whether the node may be down, then the readiness, then whether the node is drained.
    let rank =
        |candidate: &Standing| (doubted(&candidate.node), candidate.readiness.rank(), candidate.is_drained);
    let rank_if_ready = |candidate: &Standing| (doubted(&candidate.node), candidate.is_drained);
    let best_rank = all.iter().map(|(candidate, _)| rank(candidate)).min();
    let best_rank_if_ready = all.iter().map(|(candidate, _)| rank_if_ready(candidate)).min();
    let is_new = |candidate: &Standing| Some(rank(candidate)) == best_rank;
    let is_kept =
        |candidate: &Standing| is_new(candidate) || Some(rank_if_ready(candidate)) == best_rank_if_ready;
    let targets_where = |is_wanted: &dyn Fn(&Standing) -> bool| {
        all.iter().filter(|(candidate, _)| is_wanted(candidate)).map(|(_, target)| *target).collect()
    };
    Eligible { new: targets_where(&is_new), kept: targets_where(&is_kept) }
}
