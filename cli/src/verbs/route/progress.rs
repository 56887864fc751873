//! Decides what a wait for routes prints, and when it ends.

use crate::error::CliError;
use crate::render::plain;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_proto::v1::{self, RouteState};

/// A task without a health check counts as ready before it listens, and an edge node takes up to 10 seconds to retry a held port.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(30);
/// This limits the whole wait, also for a route that alternates between states.
const PENDING_TIMEOUT: Duration = Duration::from_secs(180);
const DEFAULT_HELP: &str = "the cluster keeps trying; `swarmctl doctor` shows what is still wrong";

#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// For standard output.
    Result(String),
    /// For standard error.
    Message(String),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Status {
    Working,
    Waiting,
    Failed(Vec<CliError>),
}

#[derive(Default)]
pub struct Progress {
    /// The last line of each route, by URL.
    last_lines: BTreeMap<String, String>,
    messages: BTreeSet<String>,
    /// The length of the wait when each unreachable route became so, by URL.
    unreachable_since: BTreeMap<String, Duration>,
}

impl Progress {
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
            let Some(text) = describe(route) else { continue };
            if self.last_lines.get(&route.url) != Some(&text) {
                self.last_lines.insert(route.url.clone(), text.clone());
                lines.push(Line::Result(text));
            }
        }
        lines
    }

    /// `waited` is the time since the wait began.
    pub fn status(&mut self, routes: &[v1::RouteCheck], waited: Duration) -> Status {
        let errors: Vec<CliError> = routes.iter().filter_map(|route| self.failure(route, waited)).collect();
        if !errors.is_empty() {
            Status::Failed(errors)
        } else if routes.iter().all(|route| route.state() == RouteState::Works) {
            Status::Working
        } else {
            Status::Waiting
        }
    }

    fn failure(&mut self, route: &v1::RouteCheck, waited: Duration) -> Option<CliError> {
        let unreachable_for = if route.state() == RouteState::Unreachable {
            waited.saturating_sub(*self.unreachable_since.entry(route.url.clone()).or_insert(waited))
        } else {
            self.unreachable_since.remove(&route.url);
            Duration::ZERO
        };
        let problem = match route.state() {
            RouteState::Works => return None,
            RouteState::Failed => "does not work".to_owned(),
            _ if unreachable_for >= UNREACHABLE_TIMEOUT => "does not work".to_owned(),
            _ if waited >= PENDING_TIMEOUT => {
                format!("does not work after {} min", PENDING_TIMEOUT.as_secs() / 60)
            }
            _ => return None,
        };
        let v1::RouteCheck { service_name, url, help, .. } = route;
        let error =
            CliError::Failed(format!("service \"{service_name}\": {url} {problem}{}", reasons(route)));
        Some(error.with_help(if help.is_empty() { DEFAULT_HELP } else { help.as_str() }))
    }
}

/// `None` for a failed route, which gets an error instead.
fn describe(route: &v1::RouteCheck) -> Option<String> {
    let text = match route.state() {
        RouteState::Works => route.url.clone(),
        RouteState::Failed => return None,
        _ => format!("waiting for {}{}", route.url, reasons(route)),
    };
    Some(plain::line(&format!("{}   {text}", route.service_name)))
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
    fn wait_fails_only_when_a_state_outlasts_its_timeout() {
        let cases: [(&[(RouteState, u64)], bool); 7] = [
            (&[(Failed, 0)], true),
            (&[(Pending, 179)], false),
            (&[(Pending, 180)], true),
            (&[(Works, 180)], false),
            (&[(Unreachable, 60), (Unreachable, 89)], false),
            (&[(Unreachable, 60), (Unreachable, 90)], true),
            (&[(Unreachable, 0), (Pending, 20), (Unreachable, 40)], false),
        ];
        for (checks, has_failed) in cases {
            let (mut progress, mut status) = (Progress::default(), Status::Waiting);
            for (state, seconds) in checks {
                status = progress.status(&[route(*state)], Duration::from_secs(*seconds));
            }
            assert_eq!(matches!(status, Status::Failed(_)), has_failed, "{checks:?}");
        }
    }
}
