//! Chooses the tasks to which the proxy of an edge node sends the requests of each HTTP route.

use super::eligible::{Standing, choose};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::SocketAddrV4;
use swarm_model::{
    AssignedRoute, Avoidance, AvoidedNodes, Endpoint, EndpointId, NodeAssignment, Readiness, Revision,
    ServiceId,
};

/// An endpoint on `ingress` that serves a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RouteCandidate {
    pub endpoint: EndpointId,
    pub standing: Standing,
    pub address: SocketAddrV4,
}

/// Each route with its candidates. Empty unless this is an edge node.
pub fn route_candidates(assigned: &NodeAssignment) -> Vec<(&AssignedRoute, Vec<RouteCandidate>)> {
    let Some(edge) = &assigned.edge else { return Vec::new() };
    let mut by_service: BTreeMap<ServiceId, Vec<&Endpoint>> = BTreeMap::new();
    for endpoint in assigned.endpoints.values() {
        if let Some(target) = &endpoint.route_target {
            by_service.entry(target.service).or_default().push(endpoint);
        }
    }
    let candidates_of = |route: &AssignedRoute| -> Vec<RouteCandidate> {
        let endpoints = by_service.get(&route.service).into_iter().flatten();
        endpoints.filter_map(|endpoint| candidate(assigned, route, endpoint)).collect()
    };
    edge.routes.iter().map(|route| (route, candidates_of(route))).collect()
}

fn candidate(
    assigned: &NodeAssignment,
    route: &AssignedRoute,
    endpoint: &Endpoint,
) -> Option<RouteCandidate> {
    let ip = endpoint.ipv4()?;
    let address = SocketAddrV4::new(ip, route.port_at(endpoint)?);
    Some(RouteCandidate { endpoint: endpoint.id, standing: Standing::of(endpoint, assigned), address })
}

/// The choice for one route.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RouteChoice {
    /// These tasks get new requests.
    pub targets: Vec<SocketAddrV4>,
    /// The tasks on avoided nodes, if a task elsewhere can take their requests. They may still work, as during a restart of their daemon.
    pub doubted: Vec<SocketAddrV4>,
    /// If there is no target: the tasks that are finishing their requests. New requests wait longer for their successors.
    pub stopping: Vec<SocketAddrV4>,
}

impl RouteChoice {
    /// Unlike a published port, a route has no starting, paused or stopping target, because the proxy can hold requests.
    pub fn of(candidates: &[RouteCandidate], avoided: &AvoidedNodes) -> Self {
        let may_respond =
            |one: &&RouteCandidate| matches!(one.standing.readiness, Readiness::Ready | Readiness::Unhealthy);
        // Such a task stays ready until it has been replaced.
        let has_failed = |one: &RouteCandidate| {
            one.standing.is_absent && one.standing.avoidance(avoided) >= Some(Avoidance::Lost)
        };
        let usable: Vec<_> = candidates
            .iter()
            .filter(may_respond)
            .filter(|one| !has_failed(one))
            .map(|one| (one.standing, one))
            .collect();
        let chosen = choose(&usable, avoided).new;
        let least_avoided = chosen.first().map(|one| one.standing.avoidance(avoided));
        let is_replaceable = |one: &&RouteCandidate| {
            least_avoided.is_some_and(|least| one.standing.avoidance(avoided) > least)
        };
        let stopping = candidates
            .iter()
            .filter(|one| chosen.is_empty() && one.standing.readiness == Readiness::Stopping)
            .filter(|one| one.standing.avoidance(avoided) < Some(Avoidance::Silent));
        Self {
            stopping: stopping.map(|one| one.address).collect(),
            targets: chosen.iter().map(|one| one.address).collect(),
            doubted: candidates.iter().filter(is_replaceable).map(|one| one.address).collect(),
        }
    }
}

/// Remembers the revision at which each candidate appeared. The kernel cannot reach it before it matches that revision.
#[derive(Debug, Default)]
pub struct CandidateArrivals {
    by_endpoint: BTreeMap<EndpointId, Revision>,
    /// The revision of the first update. Its candidates can be much older.
    first: Option<Revision>,
}

impl CandidateArrivals {
    /// `present`: all candidates at `revision`.
    pub fn update(&mut self, present: &BTreeSet<EndpointId>, revision: Revision) {
        // Revisions start lower again after a restore from a backup.
        let arrival =
            |id: &EndpointId| self.by_endpoint.get(id).map_or(revision, |first| revision.min(*first));
        self.by_endpoint = present.iter().map(|id| (*id, arrival(id))).collect();
        self.first = Some(self.first.map_or(revision, |first| revision.min(first)));
    }

    /// False while even the candidates that are older than the first update count as unreachable.
    pub fn can_judge(&self, in_kernel: Revision) -> bool {
        self.first.is_some_and(|first| first <= in_kernel)
    }

    pub fn is_reachable(&self, endpoint: &EndpointId, in_kernel: Revision) -> bool {
        self.by_endpoint.get(endpoint).is_some_and(|arrival| *arrival <= in_kernel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::net::Ipv4Addr;
    use swarm_model::NodeId;

    /// Task N runs on node N and listens on port N.
    fn choose_among(tasks: &[Readiness], avoided: &[u8], reason: Avoidance) -> RouteChoice {
        let node = |number: u8| NodeId::from_random([number; 16]);
        let task = |(readiness, number): (&Readiness, u8)| RouteCandidate {
            endpoint: EndpointId::from_random([number; 16]),
            standing: Standing {
                node: node(number),
                readiness: *readiness,
                is_drained: false,
                is_absent: false,
                is_encrypted: false,
                is_fallback: false,
            },
            address: SocketAddrV4::new(Ipv4Addr::LOCALHOST, number.into()),
        };
        let candidates: Vec<_> = tasks.iter().zip(1..).map(task).collect();
        let avoided: AvoidedNodes = avoided.iter().map(|number| (node(*number), [reason].into())).collect();
        RouteChoice::of(&candidates, &avoided)
    }

    /// Returns the numbers of the targets and of the doubted tasks.
    fn choice(tasks: &[Readiness], doubted: &[u8]) -> (Vec<u16>, Vec<u16>) {
        let choice = choose_among(tasks, doubted, Avoidance::Doubted);
        let ports = |all: &[SocketAddrV4]| -> Vec<u16> { all.iter().map(SocketAddrV4::port).collect() };
        (ports(&choice.targets), ports(&choice.doubted))
    }

    #[test]
    fn only_ready_tasks_or_else_unhealthy_ones_are_targets() {
        assert_eq!(choice(&[Readiness::Unhealthy, Readiness::Ready], &[]).0, [2]);
        assert_eq!(choice(&[Readiness::Starting, Readiness::Unhealthy], &[]).0, [2]);
        assert!(choice(&[Readiness::Starting, Readiness::Paused, Readiness::Stopping], &[]).0.is_empty());
    }

    #[test]
    fn requests_are_held_while_the_only_task_is_on_a_failed_host() {
        let node = NodeId::from_random([1; 16]);
        let targets = [false, true].map(|is_absent| {
            let readiness = Readiness::Ready;
            let standing = Standing {
                node,
                readiness,
                is_drained: false,
                is_absent,
                is_encrypted: false,
                is_fallback: false,
            };
            let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1);
            let task = RouteCandidate { endpoint: EndpointId::from_random([1; 16]), standing, address };
            RouteChoice::of(&[task], &[(node, [Avoidance::Lost].into())].into()).targets.len()
        });
        assert_eq!(targets, [1, 0]);
    }

    #[test]
    fn reachable_stopping_task_is_listed_only_without_a_target() {
        let stopping = |other, silent: &[u8]| {
            choose_among(&[Readiness::Stopping, other], silent, Avoidance::Silent).stopping.len()
        };
        assert_eq!(stopping(Readiness::Starting, &[]), 1);
        assert_eq!(stopping(Readiness::Ready, &[]), 0);
        assert_eq!(stopping(Readiness::Starting, &[1]), 0);
    }

    #[test]
    fn task_on_doubted_node_is_given_up_only_for_another_target() {
        assert_eq!(choice(&[Readiness::Ready, Readiness::Ready], &[1]), ([2].into(), [1].into()));
        assert_eq!(choice(&[Readiness::Ready, Readiness::Starting], &[1]), ([1].into(), Vec::new()));
        assert_eq!(choice(&[Readiness::Ready, Readiness::Unhealthy], &[1]), ([1].into(), Vec::new()));
    }

    #[test]
    fn new_candidate_is_unreachable_until_the_kernel_has_its_revision() {
        let [old, new] = [1, 2].map(|number| EndpointId::from_random([number; 16]));
        let mut arrivals = CandidateArrivals::default();
        arrivals.update(&[old].into(), 5);
        arrivals.update(&[old, new].into(), 6);
        assert!(arrivals.is_reachable(&old, 5) && !arrivals.is_reachable(&new, 5));
        assert!(arrivals.can_judge(5) && !arrivals.can_judge(4));
        arrivals.update(&[old, new].into(), 2);
        assert!(arrivals.is_reachable(&new, 2), "a restored cluster has lower revisions");
        assert!(arrivals.can_judge(2));
    }
}
