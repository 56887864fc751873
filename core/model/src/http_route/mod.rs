//! HTTP routes: which service gets the requests for a host and path. A service declares them in its labels `swarm.route.N`.

mod htpasswd;
mod label;
mod login;

pub use htpasswd::{Htpasswd, HtpasswdError, PasswordHash};
pub use label::{ROUTE_KEYS, ROUTE_LABEL_PREFIX, RouteError, routes_of_labels};
pub use login::{routes_needing_login_checks, significant_segments};

use crate::node::text_enum;
use crate::{ServiceId, SiteName, UnknownValue};
use alloc::collections::BTreeSet;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

pub const MAX_ROUTES_PER_SERVICE: usize = 100;
/// The routes of all services count toward this limit.
pub const MAX_ROUTES: usize = 1_000;

/// `FromStr` and `Display` use the form of a label's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRoute {
    pub host: SiteName,
    /// A prefix of whole segments: `/`, or `/api` without a trailing slash.
    pub path: String,
    pub scheme: Scheme,
    pub action: RouteAction,
    /// The name of the secret with the host's certificate chain and key. If no route of the host names one, the cluster orders one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// The name of the secret with an htpasswd file. Only its users reach the task. Since `LOGIN_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basic_auth: Option<String>,
}

text_enum! {
    /// With `https`, requests without TLS are redirected.
    Scheme { Http = "http", Https = "https" } expected "http or https"
}

text_enum! {
    /// The protocol between the proxy and a task.
    BackendProtocol { Http1 = "http", H2c = "h2c" } expected "http or h2c"
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteAction {
    Forward {
        /// The port in the container.
        target: u16,
        backend: BackendProtocol,
        /// The task gets the path without the route's prefix.
        strip_path: bool,
    },
    /// A permanent redirect to the same path and query on another host.
    Redirect { to: SiteName },
}

impl HttpRoute {
    /// `None` for a redirect.
    pub fn target(&self) -> Option<u16> {
        match self.action {
            RouteAction::Forward { target, .. } => Some(target),
            RouteAction::Redirect { .. } => None,
        }
    }

    /// The names of the secrets that edge nodes need for it.
    pub fn secrets(&self) -> impl Iterator<Item = &String> {
        self.certificate.iter().chain(&self.basic_auth)
    }

    pub fn secrets_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.certificate.iter_mut().chain(&mut self.basic_auth)
    }

    /// True if both are for the same requests.
    pub fn has_same_match(&self, other: &Self) -> bool {
        self.host == other.host && self.path == other.path
    }

    /// `shop.example.com` or `shop.example.com/api`.
    pub fn name(&self) -> String {
        alloc::format!("{}{}", self.host, self.path.trim_end_matches('/'))
    }
}

/// Marks a task's endpoint on `ingress` as a target of its service's routes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTarget {
    pub service: ServiceId,
    /// The target ports of the task's own version. Not empty.
    pub ports: BTreeSet<u16>,
}
