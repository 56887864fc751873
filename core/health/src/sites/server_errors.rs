//! Finds routes that respond mostly with 5xx. Clients choose the requests, so these must not decide a deploy.

use super::problem::{Cause, Problem, RouteState};
use super::{RoutedService, SiteFacts};
use crate::commands::show_failed_requests;
use alloc::format;
use alloc::vec::Vec;
use swarm_model::HttpRoute;

/// Only the newest results count, so that a long outage does not outweigh the requests after its fix.
const JUDGED_RESULTS: usize = 20;
const MIN_RESULTS: usize = 10;
/// A quiet site gets a warning once it has this many results, and all are errors.
const MIN_RESULTS_IF_ALL_FAIL: usize = 3;
const MAX_AGE_MS: u64 = 5 * 60_000;
/// A quiet site works again once this many requests in a row have succeeded, and its last error is this old.
const RESULTS_OF_RECOVERY: usize = 3;
const RECOVERY_MS: u64 = 20_000;

/// A request that began after the route and its tasks last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestResult {
    pub age_ms: u64,
    pub is_server_error: bool,
}

impl SiteFacts {
    /// The newest comes first.
    pub(super) fn recent_results(&self, service: &RoutedService, route: &HttpRoute) -> Vec<RequestResult> {
        let mut results = self.results.get(&route.name()).cloned().unwrap_or_default();
        let max_error_age_ms = service.backend_age_ms.unwrap_or(MAX_AGE_MS);
        results.retain(|result| {
            result.age_ms <= MAX_AGE_MS && !(result.is_server_error && result.age_ms > max_error_age_ms)
        });
        results.sort_unstable();
        results.truncate(JUDGED_RESULTS);
        results
    }

    pub(super) fn server_errors(&self, service: &RoutedService, route: &HttpRoute) -> Option<Problem> {
        let name = route.name();
        let results = self.recent_results(service, route);
        let (successes, last_error) =
            results.iter().enumerate().find(|(_, result)| result.is_server_error)?;
        if successes >= RESULTS_OF_RECOVERY && last_error.age_ms >= RECOVERY_MS {
            return None;
        }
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
