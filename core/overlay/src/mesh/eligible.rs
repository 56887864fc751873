//! Decides which of a service's endpoints get new connections. Published ports, virtual IPs, routes and DNS all use [`choose`].

use alloc::vec::Vec;
use swarm_model::{Avoidance, AvoidedNodes, Endpoint, NodeAssignment, NodeId, Readiness};

/// The facts by which endpoints are ranked. Only the best-ranked endpoints get new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    pub node: NodeId,
    pub readiness: Readiness,
    pub is_drained: bool,
    /// The managers miss its node. That counts like a doubt of gossip.
    pub is_absent: bool,
    /// The endpoint is on a network that uses IPsec.
    pub is_encrypted: bool,
    pub is_fallback: bool,
}

/// Endpoints are compared by these fields, in this order. The lowest rank is the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    is_out_of_reach: bool,
    /// A ready endpoint on a doubted or silent node may work, and a starting one is known not to.
    readiness: u8,
    avoidance: Option<Avoidance>,
    is_fallback: bool,
    is_drained: bool,
}

impl Standing {
    pub fn of(endpoint: &Endpoint, assigned: &NodeAssignment) -> Self {
        let is_drained = assigned.peers.get(&endpoint.node).is_some_and(|peer| peer.is_drained);
        let is_absent = assigned.peers.get(&endpoint.node).is_some_and(|peer| peer.is_absent);
        let is_encrypted =
            assigned.networks.get(&endpoint.network).is_some_and(|network| assigned.uses_esp(network));
        let Endpoint { node, readiness, is_fallback, .. } = *endpoint;
        Self { node, readiness, is_drained, is_absent, is_encrypted, is_fallback }
    }

    /// The strongest reason that applies on the endpoint's network.
    pub(super) fn avoidance(&self, avoided: &AvoidedNodes) -> Option<Avoidance> {
        let applies = |reason: &Avoidance| !self.is_encrypted || *reason != Avoidance::Unreachable;
        let observed = avoided.get(&self.node).into_iter().flatten().copied().filter(applies);
        observed.chain(self.is_absent.then_some(Avoidance::Doubted)).max()
    }

    pub(crate) fn rank(&self, avoided: &AvoidedNodes) -> Rank {
        let avoidance = self.avoidance(avoided);
        Rank {
            is_out_of_reach: avoidance >= Some(Avoidance::Lost),
            readiness: self.readiness.rank(),
            avoidance,
            is_fallback: self.is_fallback,
            is_drained: self.is_drained,
        }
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
    /// DNS lists these: the endpoints of `new`, the readiest ones, and the readiest on hosts that respond. Programs find their peers
    /// through DNS. They must not lose one whose daemon is away, and the survivors of a lost host may need each other to become ready.
    pub listed: Vec<T>,
}

pub fn choose<T: Copy>(all: &[(Standing, T)], avoided: &AvoidedNodes) -> Eligible<T> {
    let is_at_least = |one: &Standing, reason: Avoidance| one.avoidance(avoided) >= Some(reason);
    let is_new = is_best(all, |one| one.rank(avoided));
    let keeps_flows = is_best(all, |one| (is_at_least(one, Avoidance::Silent), one.is_drained));
    // The task of a failed host stays ready until it has been replaced.
    let is_gone = |one: &Standing| {
        is_at_least(one, if one.is_absent { Avoidance::Silent } else { Avoidance::Unreachable })
    };
    let is_readiest = is_best(all, |one| (is_gone(one), one.readiness.rank()));
    let is_live = |one: &Standing| {
        !is_at_least(one, Avoidance::Silent) && one.readiness.rank() < Readiness::Stopping.rank()
    };
    let is_readiest_live = is_best(all, |one| (!is_live(one), one.readiness.rank()));
    let is_listed =
        |one: &Standing| is_new(one) || is_readiest(one) || (is_live(one) && is_readiest_live(one));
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
    use Avoidance::{Doubted, Lost, Silent, Unreachable};
    use Readiness::{Ready, Starting};

    /// Endpoint N is on node N.
    fn chosen(endpoints: &[(Readiness, Option<Avoidance>)]) -> Eligible<u8> {
        let mut all = Vec::new();
        let mut avoided = AvoidedNodes::new();
        for (&(readiness, avoidance), number) in endpoints.iter().zip(1u8..) {
            let node = NodeId::from_random([number; 16]);
            all.push((
                Standing {
                    node,
                    readiness,
                    is_drained: false,
                    is_absent: false,
                    is_encrypted: false,
                    is_fallback: false,
                },
                number,
            ));
            avoided.extend(avoidance.map(|reason| (node, [reason].into())));
        }
        choose(&all, &avoided)
    }

    #[test]
    fn absent_node_keeps_its_flows_and_names_while_its_host_responds() {
        let node = NodeId::from_random([1; 16]);
        let present = Standing {
            node,
            readiness: Ready,
            is_drained: false,
            is_absent: false,
            is_encrypted: false,
            is_fallback: false,
        };
        let chosen =
            choose(&[(present, 1), (Standing { is_absent: true, ..present }, 2)], &AvoidedNodes::new());
        assert_eq!(chosen, Eligible { new: [1].into(), kept: [1, 2].into(), listed: [1, 2].into() });

        let failed = Standing { node: NodeId::from_random([2; 16]), is_absent: true, ..present };
        let silent = AvoidedNodes::from([(failed.node, [Silent].into())]);
        assert_eq!(choose(&[(present, 1), (failed, 2)], &silent).listed, [1]);
    }

    #[test]
    fn ready_endpoint_outranks_a_starting_one_while_it_may_be_reached() {
        let beside_starting = |reason| chosen(&[(Ready, Some(reason)), (Starting, None)]);
        assert_eq!(beside_starting(Doubted).new, [1]);
        assert_eq!(beside_starting(Doubted).listed, [1]);
        assert_eq!(beside_starting(Silent).new, [1]);
        assert_eq!(beside_starting(Silent).listed, [1, 2]);
        assert_eq!(beside_starting(Lost).new, [2]);
        assert_eq!(beside_starting(Lost).listed, [1, 2]);
        assert_eq!(beside_starting(Unreachable).new, [2]);
        assert_eq!(beside_starting(Unreachable).listed, [2]);
    }

    #[test]
    fn vxlan_fault_does_not_count_on_an_encrypted_network() {
        let node = NodeId::from_random([1; 16]);
        let standing = Standing {
            node,
            readiness: Ready,
            is_drained: false,
            is_absent: false,
            is_encrypted: true,
            is_fallback: false,
        };
        let avoided = AvoidedNodes::from([(node, [Doubted, Unreachable].into())]);
        assert_eq!(standing.avoidance(&avoided), Some(Doubted));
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
