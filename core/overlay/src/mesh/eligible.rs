//! Decides which of a service's endpoints get new connections. Published ports, virtual IPs, routes and DNS all use [`choose`].

use alloc::vec::Vec;
use swarm_model::{Avoidance, AvoidedNodes, Endpoint, NodeAssignment, NodeId, Readiness};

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

    pub(super) fn avoidance(&self, avoided: &AvoidedNodes) -> Option<Avoidance> {
        avoided.get(&self.node).copied()
    }
}

/// The endpoints that are used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Eligible<T> {
    /// These endpoints get new connections.
    pub new: Vec<T>,
    /// Flows of datagrams that go to one of these stay there. Like an open connection, a flow does not leave an endpoint that is no longer
    /// ready, or whose daemon is away.
    pub kept: Vec<T>,
    /// DNS lists these: the endpoints of `new`, and equally ready ones that may still work. Programs find their peers through DNS, and
    /// must not lose one whose daemon is away.
    pub listed: Vec<T>,
}

/// Ranks endpoints by their readiness, then by the reason to avoid their node, then by whether it is drained.
///
/// Readiness comes first, because a ready endpoint on an avoided node may work, and a starting one is known not to.
pub fn choose<T: Copy>(all: &[(Standing, T)], avoided: &AvoidedNodes) -> Eligible<T> {
    let is_at_least = |one: &Standing, reason: Avoidance| one.avoidance(avoided) >= Some(reason);
    let is_new = is_best(all, |one| (one.readiness.rank(), one.avoidance(avoided), one.is_drained));
    let keeps_flows = is_best(all, |one| (is_at_least(one, Avoidance::Silent), one.is_drained));
    let is_listed = is_best(all, |one| (one.readiness.rank(), is_at_least(one, Avoidance::Unreachable)));
    Eligible {
        new: targets_where(all, &is_new),
        kept: targets_where(all, |one| is_new(one) || keeps_flows(one)),
        listed: targets_where(all, is_listed),
    }
}

/// Returns a test for the lowest rank among `all`.
fn is_best<T, R: Ord>(all: &[(Standing, T)], rank: impl Fn(&Standing) -> R) -> impl Fn(&Standing) -> bool {
    let best = all.iter().map(|(one, _)| rank(one)).min();
    move |one: &Standing| Some(rank(one)) == best
}

fn targets_where<T: Copy>(all: &[(Standing, T)], is_wanted: impl Fn(&Standing) -> bool) -> Vec<T> {
    all.iter().filter(|(one, _)| is_wanted(one)).map(|(_, target)| *target).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Avoidance::{Doubted, Silent, Unreachable};
    use Readiness::{Ready, Starting};

    /// Endpoint N is on node N.
    fn chosen(endpoints: &[(Readiness, Option<Avoidance>)]) -> Eligible<u8> {
        let mut all = Vec::new();
        let mut avoided = AvoidedNodes::new();
        for (&(readiness, avoidance), number) in endpoints.iter().zip(1u8..) {
            let node = NodeId::from_random([number; 16]);
            all.push((Standing { node, readiness, is_drained: false }, number));
            avoided.extend(avoidance.map(|reason| (node, reason)));
        }
        choose(&all, &avoided)
    }

    #[test]
    fn ready_endpoint_on_an_avoided_node_outranks_a_starting_one() {
        for reason in [Doubted, Silent, Unreachable] {
            let eligible = chosen(&[(Ready, Some(reason)), (Starting, None)]);
            assert_eq!(eligible.new, [1]);
            assert_eq!(eligible.listed, [1]);
        }
    }

    #[test]
    fn each_stronger_reason_takes_more_traffic_away() {
        let all = [None, Some(Doubted), Some(Silent), Some(Unreachable)].map(|reason| (Ready, reason));
        assert_eq!(chosen(&all), Eligible { new: [1].into(), kept: [1, 2].into(), listed: [1, 2, 3].into() });
    }

    #[test]
    fn node_without_its_daemon_outranks_an_unreachable_one() {
        assert_eq!(chosen(&[(Ready, Some(Unreachable)), (Ready, Some(Doubted))]).new, [2]);
    }
}
