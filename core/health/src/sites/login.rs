//! Finds the reasons why a login closes a route, or may not be in effect yet.

use super::problem::{Cause, Problem, RouteState, sentence};
use super::{EdgeReport, MAX_NAMED, SiteFacts};
use crate::name_some;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::HttpRoute;

const UPGRADE: &str = "Upgrade swarmd there, or exclude the node with the cluster's --edge-constraint.";
const RECONNECT: &str = "Start or reconnect swarmd there, or shut the host down.";
const FIX_SECRET: &str = "Update the secret with an htpasswd file that has only bcrypt hashes.";

#[derive(Debug, Clone, Default)]
pub struct LoginFacts {
    /// The edge nodes that cannot check logins.
    pub older_edges: Vec<String>,
    /// The names of the routes that such nodes close.
    pub checked_routes: BTreeSet<String>,
    /// The reason for each secret that is no valid htpasswd file.
    pub unusable_secrets: BTreeMap<String, String>,
}

impl LoginFacts {
    pub(super) fn problems(&self, route: &HttpRoute) -> Vec<Problem> {
        let mut problems = Vec::new();
        if !self.older_edges.is_empty() && self.checked_routes.contains(&route.name()) {
            let nodes = name_some(self.older_edges.iter().map(String::as_str), MAX_NAMED);
            let reason = format!("swarmd on {nodes} is too old to check the logins of {}.", route.host);
            problems.push(Problem::new(Cause::LoginUnavailable, RouteState::Failed, reason, UPGRADE));
        }
        if let Some(secret) = &route.basic_auth
            && let Some(why) = self.unusable_secrets.get(secret)
        {
            let reason = format!("Secret {secret:?} is no valid htpasswd file: {}", sentence(why));
            problems.push(Problem::new(Cause::LoginUnavailable, RouteState::Failed, reason, FIX_SECRET));
        }
        problems
    }
}

impl SiteFacts {
    /// For `doctor`, which omits the nodes that are about to catch up.
    pub(super) fn outdated_login(&self, route: &HttpRoute) -> Option<Problem> {
        route.basic_auth.as_ref()?;
        let absent =
            self.edges.iter().filter(|edge| matches!(edge.report, EdgeReport::Down | EdgeReport::Silent));
        let nodes = name_some(absent.map(|edge| edge.node.hostname.as_str()), MAX_NAMED);
        let reason = format!("Changes of logins and passwords do not reach {nodes}.");
        (!nodes.is_empty())
            .then(|| Problem::new(Cause::LoginUnconfirmed, RouteState::Works, reason, RECONNECT))
    }

    /// A node that is down counts too, because its proxy outlives its daemon.
    pub(super) fn unconfirmed_login(&self, route: &HttpRoute) -> Option<String> {
        route.basic_auth.as_ref()?;
        let edges = self.edges.iter().filter(|edge| edge.report != EdgeReport::Serves);
        let nodes = name_some(edges.map(|edge| edge.node.hostname.as_str()), MAX_NAMED);
        (!nodes.is_empty()).then(|| {
            format!("The proxy on {nodes} may still serve it without the login, or with earlier passwords.")
        })
    }
}
