//! Concludes whether each site is up.

use super::problem::{Cause, Problem, RouteState};
use super::{EdgeFacts, EdgeReport, MAX_NAMED, ReadyTask, RoutedService, SiteFacts, may_serve};
use crate::name_some;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::HttpRoute;

/// A site has the last of these states that one of its problems causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SiteState {
    Up,
    /// Some requests or clients may fail.
    Degraded,
    /// The certificate is being ordered, or the service is starting for the first time.
    Starting,
    /// It was not checked yet, or no edge node has responded.
    Unknown,
    Down,
    /// The service is scaled to zero.
    Stopped,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteHealth {
    pub url: String,
    /// As returned by [`HttpRoute::name`].
    pub route: String,
    pub service: String,
    pub state: SiteState,
    /// A sentence. Empty if the site is up.
    pub reason: String,
    pub certificate_expires_ms: Option<u64>,
    /// Its tasks accept connections, and fail most requests.
    pub has_server_errors: bool,
    /// `None` if it has had no request for some minutes.
    pub has_last_request_failed: Option<bool>,
}

impl SiteHealth {
    pub fn unchecked(url: String, route: &HttpRoute, service: &str) -> Self {
        Self {
            url,
            route: route.name(),
            service: service.into(),
            state: SiteState::Unknown,
            reason: "The route has not been checked yet.".into(),
            certificate_expires_ms: None,
            has_server_errors: false,
            has_last_request_failed: None,
        }
    }
}

/// Names what a list of problems cannot cover, as in `2 sites`.
pub fn unchecked_sites(sites: &[SiteHealth]) -> Option<String> {
    let mut unknown = sites.iter().filter(|site| site.state == SiteState::Unknown);
    let first = unknown.next()?;
    Some(match unknown.count() {
        0 => first.url.clone(),
        more => format!("{} sites", more + 1),
    })
}

/// A state, and the sentence that explains it.
type Symptom = (SiteState, String);

impl SiteFacts {
    pub fn site_health(&self) -> Vec<SiteHealth> {
        let of_edges = self.edge_symptom();
        self.routes().map(|(service, route)| self.health_of(service, route, of_edges.clone())).collect()
    }

    fn health_of(&self, service: &RoutedService, route: &HttpRoute, of_edges: Option<Symptom>) -> SiteHealth {
        let of_host = self.host_problems(&route.host).into_iter().filter_map(host_symptom);
        let of_logins =
            self.logins.problems(route).into_iter().map(|problem| self.login_symptom(route, problem));
        let of_target = target_symptom(service, route, self.callers);
        // Requests fail anyway while no task is ready.
        let errors = self
            .server_errors(service, route)
            .filter(|_| !service.ready.is_empty() || route.target().is_none());
        let has_server_errors = errors.is_some();
        let of_route = of_logins.chain(errors.map(error_symptom)).chain(of_host).chain(of_target);
        let symptoms = of_route.chain(self.firewall_symptom(route)).chain(of_edges);
        // `max_by_key` picks the last of equal states, so each cause is listed after its effects.
        let (state, reason) =
            symptoms.max_by_key(|(state, _)| *state).unwrap_or((SiteState::Up, String::new()));
        let validity = self.hosts.get(&route.host).and_then(|host| host.certificate.validity());
        SiteHealth {
            state,
            reason,
            certificate_expires_ms: validity.map(|validity| validity.not_after_ms),
            has_server_errors,
            has_last_request_failed: self
                .recent_results(service, route)
                .first()
                .map(|last| last.is_server_error),
            ..SiteHealth::unchecked(self.settings.url_of(route), route, &service.name)
        }
    }

    /// Names the checks without a result, other than those of whole sites.
    pub fn unchecked_parts(&self) -> Vec<String> {
        let is_unchecked = |edge: &&EdgeFacts| matches!(edge.report, EdgeReport::Behind | EdgeReport::Silent);
        let hosts = self.edges.iter().filter(is_unchecked).map(|edge| edge.node.hostname.as_str());
        let hosts = name_some(hosts, MAX_NAMED);
        let proxies = (!hosts.is_empty()).then(|| format!("the routes on {hosts}"));
        let starting = self
            .services
            .iter()
            .filter(|service| service.is_new && service.ready.is_empty() && service.wanted > 0);
        let starting = name_some(starting.map(|service| service.name.as_str()), MAX_NAMED);
        let starting = (!starting.is_empty()).then(|| format!("the sites of {starting} (still starting)"));
        proxies
            .into_iter()
            .chain(starting)
            .chain(self.unchecked_names())
            .chain(self.untried_firewalls())
            .collect()
    }

    fn login_symptom(&self, route: &HttpRoute, problem: Problem) -> Symptom {
        let secret = route.basic_auth.as_ref();
        let is_unusable = secret.is_some_and(|secret| self.logins.unusable_secrets.contains_key(secret));
        let is_closed_everywhere = is_unusable || self.logins.older_edges.len() >= self.edges.len();
        (if is_closed_everywhere { SiteState::Down } else { SiteState::Degraded }, problem.reason)
    }

    fn firewall_symptom(&self, route: &HttpRoute) -> Option<Symptom> {
        let port = self.settings.port_of(route.scheme);
        self.is_locked_out(route).then(|| (SiteState::Down, format!("A firewall blocks TCP {port}.")))
    }

    fn edge_symptom(&self) -> Option<Symptom> {
        let worst = self.edge_problems().into_iter().max_by_key(|problem| problem.state);
        let mut serving = self.edges.iter().filter(|edge| edge.report == EdgeReport::Serves).peekable();
        if serving.peek().is_none() {
            let might_be_up =
                self.edges.iter().any(|edge| matches!(edge.report, EdgeReport::Behind | EdgeReport::Silent));
            return Some((if might_be_up { SiteState::Unknown } else { SiteState::Down }, worst?.reason));
        }
        if let Some(edge) = serving.find(|edge| self.is_blocked(edge)) {
            let reason = format!("A firewall blocks the ports of edge node {}.", edge.node.hostname);
            return Some((SiteState::Degraded, reason));
        }
        // A proxy keeps serving while it catches up, and while its daemon restarts.
        let lasting = self.edge_problems().into_iter().rfind(|problem| problem.state != RouteState::Pending);
        lasting.map(|problem| (SiteState::Degraded, problem.reason))
    }
}

fn host_symptom(problem: Problem) -> Option<Symptom> {
    let state = match (problem.cause, problem.state) {
        (Some(Cause::Name), _) => SiteState::Degraded,
        (_, RouteState::Works) => return None,
        (Some(Cause::Expired), _) | (_, RouteState::Unreachable | RouteState::Failed) => SiteState::Down,
        (_, RouteState::Pending) => SiteState::Starting,
    };
    Some((state, problem.reason))
}

fn error_symptom(problem: Problem) -> Symptom {
    (if problem.state == RouteState::Works { SiteState::Degraded } else { SiteState::Down }, problem.reason)
}

fn target_symptom(service: &RoutedService, route: &HttpRoute, callers: usize) -> Option<Symptom> {
    let target = route.target()?;
    let problem = service.problems(route).into_iter().next()?;
    let fails = |task: &ReadyTask| {
        task.failures
            .iter()
            .any(|(port, failure)| may_serve(&service.routes, *port, target) && failure.affects_all(callers))
    };
    let state = match service.ready.iter().all(fails) {
        true if service.wanted == 0 => SiteState::Stopped,
        true if service.is_new && service.ready.is_empty() => SiteState::Starting,
        true => SiteState::Down,
        false => SiteState::Degraded,
    };
    Some((state, problem.reason))
}
