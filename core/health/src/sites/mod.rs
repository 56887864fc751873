//! Says why a site does not work. A manager gathers [`SiteFacts`]; a deploy gets the status of each route from them, the list of
//! problems one finding for each cause, and a dashboard whether each site is up.

mod certificate;
mod edge;
mod findings;
mod firewalls;
mod headline;
mod health;
mod login;
mod names;
mod outside;
mod problem;
mod server_errors;
mod target;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
pub use certificate::{CertificateFacts, HostFacts, Validity};
pub use edge::{EdgeFacts, EdgeReport};
pub use findings::Patience;
pub use firewalls::{Entrance, neighbor, outside_clients};
pub use headline::with_headlines;
pub(crate) use headline::{down_sentence, explanation};
pub use health::{SiteHealth, SiteState, unchecked_sites};
pub use login::LoginFacts;
pub use names::{NameCheck, NameChecks};
pub use outside::OutsideCheck;
use problem::Problem;
pub use problem::RouteState;
pub(crate) use problem::{is_about_service, is_fault_of_program};
pub use server_errors::RequestResult;
use swarm_model::{HttpRoute, HttpSettings, SiteName};
pub use target::{ConnectFailure, FIRST_START_MS, ReadyTask, RoutedService, may_serve};

/// A text names at most this many nodes or sites, and a finding gives at most this many reasons.
const MAX_NAMED: usize = 3;

#[derive(Debug, Clone, Default)]
pub struct SiteFacts {
    pub now_ms: u64,
    pub settings: HttpSettings,
    /// The ACME directory in effect.
    pub directory: String,
    pub edges: Vec<EdgeFacts>,
    /// How many edge nodes that serve have tried to connect to the tasks.
    pub callers: usize,
    pub services: Vec<RoutedService>,
    /// The hosts of the routes of `services`.
    pub hosts: BTreeMap<SiteName, HostFacts>,
    /// The last requests at all edge nodes, by `HttpRoute::name`. A deploy does not gather them.
    pub results: BTreeMap<String, Vec<RequestResult>>,
    pub logins: LoginFacts,
}

/// Whether a route works, and why not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteStatus {
    pub url: String,
    pub service: String,
    pub state: RouteState,
    /// Sentences about the problems that have led to `state`. Empty if the route works.
    pub reasons: Vec<String>,
    /// The next step. May be empty.
    pub help: String,
    pub warnings: Vec<String>,
    /// A ready task does not listen on the target port.
    pub is_refused: bool,
    /// The host has no valid certificate, and the result of an order is expected soon.
    pub is_ordering: bool,
    /// A sentence about the edge nodes that may not have the route's current login.
    pub unconfirmed_login: Option<String>,
}

impl SiteFacts {
    pub fn route_statuses(&self) -> Vec<RouteStatus> {
        let of_edges = self.edge_problems();
        let mut statuses = Vec::new();
        for (service, route) in self.routes() {
            let (of_host, of_target) = (self.host_problems(&route.host), service.problems(route));
            let is_ordering = of_host.iter().any(|problem| problem.state == RouteState::Pending);
            let of_login = self.logins.problems(route);
            let of_firewall = self.firewall_warning(route);
            let problems: Vec<&Problem> = of_edges
                .iter()
                .chain(&of_host)
                .chain(&of_target)
                .chain(&of_login)
                .chain(&of_firewall)
                .collect();
            let status = status(self.settings.url_of(route), service, &problems);
            statuses.push(RouteStatus {
                is_ordering,
                unconfirmed_login: self.unconfirmed_login(route).filter(|_| !service.has_confirmed_logins),
                ..status
            });
        }
        statuses
    }

    pub fn do_all_routes_work(&self) -> bool {
        self.route_statuses().iter().all(|status| status.state == RouteState::Works)
    }

    /// The hosts whose names a deploy has to check now. A check may take seconds, so those that can only add a warning wait until
    /// the deploy has nothing else to wait for.
    pub fn names_to_check(&self) -> Vec<SiteName> {
        let works = self.do_all_routes_work();
        let is_needed = |host: &HostFacts| match works {
            true => !matches!(host.certificate, CertificateFacts::Acme(_)) || self.count_blocked_ports() > 0,
            false => self.waits_for_name(host),
        };
        self.resolvable_hosts().filter(|(_, host)| is_needed(host)).map(|(name, _)| name.clone()).collect()
    }

    /// The hosts whose addresses [`Self::outside_check`] still lacks when a deploy has nothing else to wait for.
    pub fn names_to_resolve(&self) -> Vec<SiteName> {
        let works = self.do_all_routes_work();
        let unchecked = self.resolvable_hosts().filter(|(_, host)| works && host.name_faults.is_none());
        unchecked.map(|(name, _)| name.clone()).collect()
    }

    /// All hosts except wildcards, which have no address.
    pub fn resolvable_hosts(&self) -> impl Iterator<Item = (&SiteName, &HostFacts)> {
        self.hosts.iter().filter(|(name, _)| !name.is_wildcard())
    }

    /// True if a host waits for its first certificate from the CA.
    pub fn has_first_order(&self) -> bool {
        let mut certificates = self.hosts.values().map(|host| &host.certificate);
        certificates.any(|facts| matches!(facts, CertificateFacts::Acme(record) if record.issued.is_none()))
    }

    fn routes(&self) -> impl Iterator<Item = (&RoutedService, &HttpRoute)> {
        self.services.iter().flat_map(|service| service.routes.iter().map(move |route| (service, route)))
    }
}

fn status(url: String, service: &RoutedService, problems: &[&Problem]) -> RouteStatus {
    let state = problems.iter().map(|problem| problem.state).max().unwrap_or(RouteState::Works);
    let (mut reasons, mut warnings, mut steps) = (Vec::new(), Vec::new(), BTreeSet::new());
    for problem in problems {
        if problem.state == RouteState::Works {
            warnings.push(problem.reason.clone());
        } else if problem.state >= state.min(RouteState::Unreachable) {
            // An edge node that cannot serve may be the cause of a failed order, so a failure does not hide it.
            reasons.push(problem.reason.clone());
            steps.insert(problem.help.as_str());
        }
    }
    let help = steps.into_iter().filter(|step| !step.is_empty()).collect::<Vec<_>>().join(" ");
    let is_refused = problems.iter().any(|problem| problem.cause == Some(problem::Cause::TargetRefuses));
    RouteStatus {
        url,
        service: service.name.clone(),
        state,
        reasons: abridge(reasons),
        help,
        warnings,
        is_refused,
        is_ordering: false,
        unconfirmed_login: None,
    }
}

/// Keeps the first reasons, and counts the others.
fn abridge(mut reasons: Vec<String>) -> Vec<String> {
    let omitted = reasons.len().saturating_sub(MAX_NAMED);
    if omitted > 0 {
        reasons.truncate(MAX_NAMED);
        reasons.push(alloc::format!("({omitted} more not shown.)"));
    }
    reasons
}

#[cfg(test)]
mod tests;
