//! The table that a daemon sends to its proxy.

use crate::Owners;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::{HttpChallenge, HttpRoute, KeyText, routes_needing_login_checks};

/// A proxy of one release can get this from a daemon of the next, so a new field needs a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTable {
    /// For redirects.
    pub http_port: u16,
    pub https_port: u16,
    pub trusted_proxies: Vec<IpNet>,
    /// The htpasswd files, by the name of the secret. `None` until a manager has sent them; the proxy then keeps those that it has.
    #[serde(default)]
    pub user_files: Option<BTreeMap<String, KeyText>>,
    pub challenges: Vec<HttpChallenge>,
    pub routes: Vec<RouteEntry>,
    /// The stopping tasks of routes that have no target, by `HttpRoute::name`. A successor may start only after they have exited.
    #[serde(default)]
    pub stopping: BTreeMap<String, Vec<SocketAddrV4>>,
    /// The addresses of tasks on nodes that may be down, if other tasks can take their requests. The proxy closes its connections to
    /// them. Requests to any other task that is no longer a target can finish.
    pub lost: BTreeSet<Ipv4Addr>,
    #[serde(default)]
    pub owners: Owners,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteEntry {
    pub route: HttpRoute,
    /// The tasks that get new requests. While there is none, requests wait.
    pub targets: Vec<SocketAddrV4>,
}

impl RouteTable {
    pub fn has_logins(&self) -> bool {
        self.routes.iter().any(|entry| entry.route.basic_auth.is_some())
    }

    /// The table for a proxy that would ignore `basic_auth`.
    pub fn with_logins_closed(mut self) -> Self {
        let closed = routes_needing_login_checks(self.routes.iter().map(|entry| &entry.route));
        for entry in self.routes.iter_mut().filter(|entry| closed.contains(&entry.route.name())) {
            entry.targets.clear();
        }
        Self { user_files: None, ..self }
    }
}
