//! Finds routes that respond mostly with 5xx. Clients choose the requests, so these must not decide a deploy.

use super::SiteFacts;
use super::problem::{Cause, Problem, RouteState};
use crate::commands::show_failed_requests;
use alloc::format;
use swarm_model::HttpRoute;

/// Only the newest results count, so that a long outage does not outweigh the requests after its fix.
const JUDGED_RESULTS: usize = 20;
const MIN_RESULTS: usize = 10;
/// A quiet site gets a warning once it has this many results, and all are errors.
const MIN_RESULTS_IF_ALL_FAIL: usize = 3;
const MAX_AGE_MS: u64 = 5 * 60_000;

/// A request that began after the route and its tasks last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestResult {
    pub age_ms: u64,
    pub is_server_error: bool,
}

impl SiteFacts {
    pub(super) fn server_errors(&self, route: &HttpRoute) -> Option<Problem> {
        let name = route.name();
        let mut results = self.results.get(&name)?.clone();
        results.retain(|result| result.age_ms <= MAX_AGE_MS);
        results.sort_unstable();
        results.truncate(JUDGED_RESULTS);
        let total = results.len();
        let errors = results.iter().filter(|result| result.is_server_error).count();
        let state = match total {
            MIN_RESULTS.. if errors * 2 > total => RouteState::Failed,
            MIN_RESULTS_IF_ALL_FAIL.. if errors == total => RouteState::Works,
            _ => return None,
        };
        let reason =
            format!("{errors} of the last {total} requests for {name} got a 5xx status or no response.");
        let help = format!("`{}` shows their tasks and causes.", show_failed_requests(route.host.as_str()));
        Some(Problem::new(Cause::ServerErrors, state, reason, &help))
    }
}
