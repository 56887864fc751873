//! The ports, routes and mounts that only one service can have at a time. They decide the order of a deploy.

use super::Deployed;
use crate::route_labels;
use std::collections::BTreeSet;
use swarm_model::HttpRoute;
use swarm_spec::{Port, PortProtocol, ServiceSpec};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    Port {
        published: u16,
        is_udp: bool,
    },
    /// The route's host and path.
    Route(String),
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
    let names = route_labels::of_labels(&spec.labels).map(|route| Claim::Route(route.name()));
    spec.endpoint.ports.iter().filter_map(Claim::of_port).chain(names).collect()
}

/// The claims that others must give up before a manager accepts the service's routes, although the service does not take them: the
/// proxy's ports, and the routes of its hosts that have another protocol.
pub fn blocking_routes_of(spec: &ServiceSpec, deployed: &Deployed) -> Vec<Claim> {
    if route_labels::of_labels(&spec.labels).next().is_none() {
        return Vec::new();
    }
    let ports = deployed.proxy_ports.iter().map(|&published| Claim::Port { published, is_udp: false });
    let existing =
        deployed.services.values().flat_map(|service| route_labels::of_labels(&service.spec.labels));
    ports.chain(incompatible(existing, spec)).collect()
}

/// The claims that an update gives up. A route whose host gets another protocol counts too.
pub fn given_up(before: &ServiceSpec, now: &ServiceSpec) -> BTreeSet<Claim> {
    let mut claims = &ports_and_routes(before) - &ports_and_routes(now);
    claims.extend(incompatible(route_labels::of_labels(&before.labels), now));
    claims
}

fn incompatible(routes: impl Iterator<Item = HttpRoute>, spec: &ServiceSpec) -> Vec<Claim> {
    let wanted: Vec<HttpRoute> = route_labels::of_labels(&spec.labels).collect();
    let found = routes.filter(|route| wanted.iter().any(|other| disagree(route, other)));
    found.map(|route| Claim::Route(route.name())).collect()
}

fn disagree(one: &HttpRoute, other: &HttpRoute) -> bool {
    one.host == other.host && one.scheme != other.scheme
}
