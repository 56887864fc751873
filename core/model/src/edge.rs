//! The part of the assignment that only edge nodes get, while the cluster has HTTP routes.

use crate::{
    ClusterId, Endpoint, HostPort, HttpChallenge, HttpRoute, KeyText, Protocol, ServiceId, SiteName,
    routes_needing_login_checks,
};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The longest time for which open requests delay a task's stop signal.
pub const OPEN_REQUESTS_WAIT: Duration = Duration::from_secs(30);
/// A proxy sends reads to a stopping task for this long after the leader has allowed it.
pub const LATE_READS_LEASE: Duration = Duration::from_secs(2);

/// The same for all edge nodes. A change replaces all of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeAssignment {
    pub http_port: u16,
    pub https_port: u16,
    pub trusted_proxies: Vec<IpNet>,
    /// Sorted by host and path. Not empty.
    pub routes: Vec<AssignedRoute>,
    pub challenges: Vec<HttpChallenge>,
    /// PEM: the chain and key of each host that has them. They are never serialized, so they stay off a node's disk: an assignment that
    /// was loaded from there has `None`.
    #[serde(skip)]
    pub certificates: Option<BTreeMap<SiteName, KeyText>>,
    /// The htpasswd files of the routes, by the name of the secret. They stay off the disk, like `certificates`.
    #[serde(skip)]
    pub user_files: Option<BTreeMap<String, KeyText>>,
}

impl EdgeAssignment {
    pub fn listens_on(&self, port: HostPort) -> bool {
        port.protocol == Protocol::Tcp && [self.http_port, self.https_port].contains(&port.port)
    }

    /// The assignment of a node below `LOGIN_LEVEL`. Routes that need a check lead to a service that does not exist. If they were left
    /// out, a shorter path or a wildcard would get their requests.
    pub fn with_logins_closed(&self) -> Self {
        let closed = routes_needing_login_checks(self.routes.iter().map(|one| &one.route));
        let mut edge = Self { user_files: Some(BTreeMap::new()), ..self.clone() };
        for one in edge.routes.iter_mut().filter(|one| closed.contains(&one.route.name())) {
            one.route.basic_auth = None;
            one.service = ServiceId::from_random([0; 16]);
        }
        edge
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedRoute {
    pub route: HttpRoute,
    pub service: ServiceId,
    /// The target ports that the route had before. Tasks of earlier versions listen there during a rollout.
    pub earlier_targets: Vec<u16>,
}

impl AssignedRoute {
    /// The port at which an endpoint on `ingress` serves this route; `None` if it does not.
    pub fn port_at(&self, endpoint: &Endpoint) -> Option<u16> {
        let target = endpoint.route_target.as_ref().filter(|target| target.service == self.service)?;
        let mut ports = core::iter::once(self.route.target()?).chain(self.earlier_targets.iter().copied());
        ports.find(|port| target.ports.contains(port))
    }
}

impl HttpChallenge {
    /// A challenge that edge nodes always have. A manager fetches it to learn whether a name resolves to this cluster.
    pub fn of_cluster(cluster: ClusterId) -> Self {
        Self { token: format!("swarmd-{}", cluster.short()), response: "swarmd".into() }
    }
}
