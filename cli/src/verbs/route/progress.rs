//! Decides what a wait for routes prints, and when it ends.
//!
//! The cluster has judged the rollout already, so a route that does not work is a warning, unless its tasks were not probed.
//! A release also waits for its logins. A service's rollback is no release, so its unconfirmed login is an error here.

use crate::render::plain;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_proto::v1::{self, RouteState};

/// A task that is not probed counts as ready before it listens, and an edge node takes up to 10 seconds to retry a held port.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(30);
/// This limits the whole wait, also for a route that alternates between states.
const PENDING_TIMEOUT: Duration = Duration::from_secs(120);
const DEFAULT_HELP: &str = "the cluster keeps trying; `swarmctl doctor` shows what is still wrong";
const LOGIN_HELP: &str = "start or reconnect swarmd there, or stop its proxy with `swarmd --stop-proxies`; `swarmctl doctor` \
    shows what is still wrong";

#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// For standard output.
    Result(String),
    /// For standard error.
    Message(String),
}

#[derive(Default)]
pub struct Progress {
    /// True if only the order of a certificate is awaited, and no route is an error.
    only_reports: bool,
    /// The URLs whose certificate was being ordered during this wait.
    ordered: BTreeSet<String>,
    /// True if every edge node has to confirm the logins.
    requires_logins: bool,
    /// The last line of each route, by URL.
    last_lines: BTreeMap<String, String>,
    messages: BTreeSet<String>,
    /// The length of the wait when each unreachable route became so, by URL.
    unreachable_since: BTreeMap<String, Duration>,
}

impl Progress {
    pub fn without_wait() -> Self {
        Self { only_reports: true, ..Self::default() }
    }

    pub fn awaiting_logins() -> Self {
        Self { requires_logins: true, ..Self::default() }
    }

    fn awaits_login(&self, route: &v1::RouteCheck) -> bool {
        !route.unconfirmed_login.is_empty() && self.requires_logins
    }

    /// The lines that earlier responses have not produced.
    pub fn new_lines(&mut self, response: &v1::CheckRoutesResponse) -> Vec<Line> {
        let terms = (!response.terms.is_empty())
            .then(|| format!("note: ordering a certificate accepts the CA's terms: {}", response.terms));
        let warnings = response.routes.iter().flat_map(|route| &route.warnings);
        let mut lines = Vec::new();
        for message in terms.into_iter().chain(warnings.map(|warning| format!("warning: {warning}"))) {
            if self.messages.insert(message.clone()) {
                lines.push(Line::Message(message));
            }
        }
        for route in &response.routes {
            self.ordered.extend(route.is_ordering.then(|| route.url.clone()));
            let Some(text) = self.describe(route) else { continue };
            if self.last_lines.get(&route.url) != Some(&text) {
                self.last_lines.insert(route.url.clone(), text.clone());
                lines.push(Line::Result(text));
            }
        }
        lines
    }

    /// Notes the states of the routes, and returns true if none is worth a longer wait. `waited` is the time since the wait began.
    pub fn is_over(&mut self, routes: &[v1::RouteCheck], waited: Duration) -> bool {
        let unreachable = routes.iter().filter(|route| route.state() == RouteState::Unreachable);
        let since = |url: &String| self.unreachable_since.get(url).copied().unwrap_or(waited);
        self.unreachable_since = unreachable.map(|route| (route.url.clone(), since(&route.url))).collect();
        waited >= PENDING_TIMEOUT || routes.iter().all(|route| self.is_settled(route, waited))
    }

    /// A deploy retries failed orders, also those of services that it leaves unchanged.
    fn is_awaited(&self, route: &v1::RouteCheck) -> bool {
        !self.only_reports || self.ordered.contains(&route.url)
    }

    fn is_settled(&self, route: &v1::RouteCheck, waited: Duration) -> bool {
        if self.awaits_login(route) && waited < UNREACHABLE_TIMEOUT {
            return false;
        }
        !self.is_awaited(route)
            || matches!(route.state(), RouteState::Works | RouteState::Failed)
            || self
                .unreachable_since
                .get(&route.url)
                .is_some_and(|since| waited >= *since + UNREACHABLE_TIMEOUT)
    }

    /// True if the route fails the command when the wait is over.
    pub fn is_error(&self, route: &v1::RouteCheck) -> bool {
        self.awaits_login(route)
            || (!self.only_reports && route.state() == RouteState::Unreachable && !route.is_probed)
    }

    /// The messages about a route when the wait is over.
    pub fn final_messages(&self, route: &v1::RouteCheck) -> Vec<String> {
        let mut messages = self.state_messages(route);
        let v1::RouteCheck { service_name, url, unconfirmed_login, .. } = route;
        if !unconfirmed_login.is_empty() {
            let severity = if self.awaits_login(route) { "error" } else { "warning" };
            messages.push(format!(
                "{severity}: service \"{service_name}\": the login of {url} is not confirmed: {unconfirmed_login}"
            ));
            messages.push(format!("help: {LOGIN_HELP}"));
        }
        messages
    }

    fn state_messages(&self, route: &v1::RouteCheck) -> Vec<String> {
        let problem = match route.state() {
            RouteState::Works => return Vec::new(),
            RouteState::Failed | RouteState::Unreachable => "does not work",
            RouteState::Pending | RouteState::Unspecified => "does not work yet",
        };
        let v1::RouteCheck { service_name, url, help, .. } = route;
        let severity = if self.is_error(route) { "error" } else { "warning" };
        let help = if help.is_empty() { DEFAULT_HELP } else { help.as_str() };
        vec![
            format!("{severity}: service \"{service_name}\": {url} {problem}{}", reasons(route)),
            format!("help: {help}"),
        ]
    }

    /// `None` for a route that gets only its final messages.
    fn describe(&self, route: &v1::RouteCheck) -> Option<String> {
        let text = match route.state() {
            RouteState::Works if self.awaits_login(route) => {
                format!("waiting for the login of {}", route.url)
            }
            RouteState::Works => route.url.clone(),
            state if state == RouteState::Failed || !self.is_awaited(route) => return None,
            _ => format!("waiting for {}{}", route.url, reasons(route)),
        };
        Some(plain::line(&format!("{}   {text}", route.service_name)))
    }
}

fn reasons(route: &v1::RouteCheck) -> String {
    if route.reasons.is_empty() { String::new() } else { format!(": {}", route.reasons.join("; ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RouteState::{Failed, Pending, Unreachable, Works};

    fn route(state: RouteState) -> v1::RouteCheck {
        v1::RouteCheck { url: "https://a.test".into(), state: state.into(), ..Default::default() }
    }

    #[test]
    fn unchanged_route_is_awaited_from_its_order_until_it_works() {
        let mut progress = Progress::without_wait();
        let ordering = v1::RouteCheck { is_ordering: true, ..route(Pending) };
        for (check, is_over) in
            [(route(Pending), true), (ordering, false), (route(Pending), false), (route(Works), true)]
        {
            let response = v1::CheckRoutesResponse { routes: vec![check], ..Default::default() };
            progress.new_lines(&response);
            assert_eq!(progress.is_over(&response.routes, Duration::ZERO), is_over);
        }
    }

    #[test]
    fn unconfirmed_login_is_awaited_and_an_error_only_if_it_became_stricter() {
        let routes =
            [v1::RouteCheck { service_name: "web".into(), unconfirmed_login: "h2".into(), ..route(Works) }];
        for (is_error, start) in [(true, "error: "), (false, "warning: ")] {
            let mut progress = Progress { requires_logins: is_error, ..Progress::default() };
            assert_eq!(progress.is_over(&routes, Duration::ZERO), !is_error);
            assert!(progress.is_over(&routes, UNREACHABLE_TIMEOUT));
            assert_eq!(progress.is_error(&routes[0]), is_error);
            assert!(progress.final_messages(&routes[0])[0].starts_with(start));
        }
    }

    #[test]
    fn wait_ends_only_when_a_state_outlasts_its_timeout() {
        let cases: [(&[(RouteState, u64)], bool); 7] = [
            (&[(Failed, 0)], true),
            (&[(Pending, 119)], false),
            (&[(Pending, 120)], true),
            (&[(Works, 0)], true),
            (&[(Unreachable, 60), (Unreachable, 89)], false),
            (&[(Unreachable, 60), (Unreachable, 90)], true),
            (&[(Unreachable, 0), (Pending, 20), (Unreachable, 40)], false),
        ];
        for (checks, expected) in cases {
            let mut progress = Progress::default();
            let mut is_over = false;
            for (state, seconds) in checks {
                is_over = progress.is_over(&[route(*state)], Duration::from_secs(*seconds));
            }
            assert_eq!(is_over, expected, "{checks:?}");
        }
    }

    #[test]
    fn each_line_is_printed_once() {
        let mut progress = Progress::default();
        let warned = |state| v1::RouteCheck { warnings: vec!["not encrypted".into()], ..route(state) };
        let response = |state| v1::CheckRoutesResponse {
            routes: vec![warned(state)],
            terms: "ca.test".into(),
            outside_check: None,
        };
        assert_eq!(
            [Pending, Pending, Works].map(|state| progress.new_lines(&response(state)).len()),
            [3, 0, 1]
        );
    }

    #[test]
    fn only_an_unreachable_route_without_probes_is_an_error() {
        let probed = v1::RouteCheck { is_probed: true, ..route(Unreachable) };
        let routes = [route(Unreachable), probed, route(Failed), route(Pending)];
        assert_eq!(routes.map(|route| Progress::default().is_error(&route)), [true, false, false, false]);
    }

    #[test]
    fn route_of_an_unchanged_service_neither_delays_nor_fails() {
        let mut progress = Progress::without_wait();
        assert!(progress.is_over(&[route(Unreachable)], Duration::ZERO));
        assert!(!progress.is_error(&route(Unreachable)));
    }
}
