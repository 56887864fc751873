//! The ports, routes and mounts that only one service can have at a time. They decide the order of a deploy.

use super::Deployed;
use crate::route_labels;
use std::collections::BTreeSet;
use swarm_model::RELEASE_RUNS_LEVEL;
use swarm_spec::{Port, PortProtocol, ServiceSpec};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    Port {
        published: u16,
        is_udp: bool,
    },
    /// The route's host and path.
    Route(String),
    /// A device or a socket of the host. `data` covers storage.
    Mount(String),
}

impl Claim {
    /// `None` if the cluster chooses the number.
    pub fn of_port(port: &Port) -> Option<Self> {
        let is_udp = port.protocol == PortProtocol::Udp;
        (port.published != 0).then_some(Self::Port { published: port.published, is_udp })
    }
}

/// The claims that managers enforce.
pub fn ports_and_routes(spec: &ServiceSpec) -> BTreeSet<Claim> {
    spec.endpoint.ports.iter().filter_map(Claim::of_port).chain(routes(spec)).collect()
}

fn routes(spec: &ServiceSpec) -> impl Iterator<Item = Claim> {
    route_labels::of_labels(&spec.labels).map(|route| Claim::Route(route.name()))
}

/// The claims that a holder must give up before another service can get them. For routes, see `route_transfers`.
pub fn exclusive(spec: &ServiceSpec, deployed: &Deployed) -> BTreeSet<Claim> {
    let mut claims = ports_and_routes(spec);
    claims.retain(|claim| !matches!(claim, Claim::Route(_)) || deployed.feature_level < RELEASE_RUNS_LEVEL);
    claims
}

/// The proxy's ports if the service has routes, and all routes if it publishes such a port. Others must give them up first, although the
/// service does not take them.
pub fn proxy_conflicts(spec: &ServiceSpec, deployed: &Deployed) -> Vec<Claim> {
    let ports = Vec::from_iter(
        deployed.proxy_ports.iter().map(|&published| Claim::Port { published, is_udp: false }),
    );
    if routes(spec).next().is_some() {
        ports
    } else if ports_and_routes(spec).iter().any(|claim| ports.contains(claim)) {
        deployed.services.values().flat_map(|other| routes(&other.spec)).collect()
    } else {
        Vec::new()
    }
}
