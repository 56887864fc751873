//! Assembles the proxy's table from the assignment. `swarm_overlay::mesh::RouteChoice` chooses the targets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use swarm_http::{Owners, RouteEntry, RouteTable};
use swarm_model::{AvoidedNodes, EdgeAssignment, NodeAssignment, Revision, Scheme};
use swarm_overlay::mesh::{CandidateArrivals, RouteChoice, route_candidates};

pub(super) struct WantedRoutes {
    pub(super) edge: Arc<EdgeAssignment>,
    pub(super) table: RouteTable,
    /// The tasks that are lost if they respond to no probe.
    pub(super) doubted: BTreeSet<SocketAddrV4>,
}

/// The inputs of the table besides the assignment.
pub(super) struct Reachability {
    pub(super) in_kernel: Revision,
    pub(super) avoided: AvoidedNodes,
    /// The addresses that have responded to no probe.
    pub(super) silent: BTreeSet<Ipv4Addr>,
}

impl WantedRoutes {
    /// `None` unless this is an edge node.
    pub(super) fn derive(
        assigned: &NodeAssignment,
        reachability: &Reachability,
        arrivals: &mut CandidateArrivals,
    ) -> Option<Self> {
        let all = route_candidates(assigned);
        let present = all.iter().flat_map(|(_, candidates)| candidates).map(|one| one.endpoint).collect();
        arrivals.update(&present, assigned.revision);
        let edge = assigned.edge.clone()?;
        let (mut routes, mut doubted) = (Vec::new(), BTreeSet::<SocketAddrV4>::new());
        let mut stopping = BTreeMap::new();
        for (assigned_route, mut candidates) in all {
            candidates.retain(|one| arrivals.is_reachable(&one.endpoint, reachability.in_kernel));
            let choice = RouteChoice::of(&candidates, &reachability.avoided);
            if !choice.stopping.is_empty() {
                stopping.insert(assigned_route.route.name(), choice.stopping);
            }
            doubted.extend(choice.doubted);
            routes.push(RouteEntry { route: assigned_route.route.clone(), targets: choice.targets });
        }
        let table = RouteTable {
            http_port: edge.http_port,
            https_port: edge.https_port,
            trusted_proxies: edge.trusted_proxies.clone(),
            user_files: edge.user_files.clone(),
            challenges: edge.challenges.clone(),
            routes,
            stopping,
            owners: Owners::of(assigned),
            lost: doubted
                .iter()
                .map(|task| *task.ip())
                .filter(|ip| reachability.silent.contains(ip))
                .collect(),
        };
        Some(Self { edge, table, doubted })
    }

    /// True if a manager has sent the certificates and users, or no route needs them.
    pub(super) fn has_keys(&self) -> bool {
        self.edge.certificates.is_some()
            || self
                .edge
                .routes
                .iter()
                .all(|one| one.route.scheme == Scheme::Http && one.route.basic_auth.is_none())
    }
}
