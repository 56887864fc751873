//! Remembers why there is no session, and chooses the reason to show. This is the most serious one, so that the shown reason does not
//! change with each attempt.

use std::cmp::Reverse;
use std::time::{Duration, Instant};
use swarm_proto::ErrorReason;

/// How serious a failure is. A later failure at the same address replaces the earlier one, unless the earlier one is more serious.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Nobody answered, or the answer was not that of a manager of this cluster.
    Unreachable,
    /// A manager answered that it cannot hold a session now.
    NotNow,
    /// A manager has refused this node.
    Refused,
    /// A manager with up-to-date records has said that this node is not a member.
    Removed,
    /// A manager has just reached another host as this node.
    Copy,
}

/// Why a session has ended or could not begin. `reason` is a message for the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionFailure {
    pub(crate) severity: Severity,
    pub(crate) reason: String,
}

/// How long a reason is remembered. In this time each known address is tried again.
const RETENTION: Duration = Duration::from_secs(30);
/// The maximum number of addresses that are remembered.
const MAX_FAILURES: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct SessionFailures {
    /// One for each address.
    last: Vec<NotedFailure>,
}

#[derive(Debug)]
struct NotedFailure {
    addr: String,
    failure: SessionFailure,
    at: Instant,
}

impl SessionFailures {
    pub(crate) fn note(&mut self, addr: &str, failure: SessionFailure, now: Instant) {
        self.last.retain(|noted| now.saturating_duration_since(noted.at) < RETENTION);
        if let Some(before) = self.last.iter_mut().find(|noted| noted.addr == addr) {
            // After a refusal, the next answer is often that this node asks too often. Keep the refusal, because it says more.
            if before.failure.severity <= failure.severity {
                before.failure = failure;
                before.at = now;
            }
        } else if self.last.len() < MAX_FAILURES {
            self.last.push(NotedFailure { addr: addr.to_owned(), failure, at: now });
        }
    }

    pub(crate) fn clear(&mut self) {
        self.last.clear();
    }

    /// The most serious reason; if there are several, that of the first address in alphabetical order.
    pub(crate) fn most_serious(&self) -> Option<&SessionFailure> {
        let worst =
            self.last.iter().max_by_key(|noted| (noted.failure.severity, Reverse(noted.addr.as_str())));
        worst.map(|noted| &noted.failure)
    }
}

pub fn failure(severity: Severity, reason: impl Into<String>) -> SessionFailure {
    SessionFailure { severity, reason: reason.into() }
}

/// Converts a failed call to the reason why there is no session. A status with a source was made on this side of the connection, not by the
/// manager.
pub fn failure_of(status: &tonic::Status) -> SessionFailure {
    use tonic::Code::{Aborted, Cancelled, DeadlineExceeded, ResourceExhausted, Unavailable, Unknown};
    let severity = match status.code() {
        _ if std::error::Error::source(status).is_some() => Severity::Unreachable,
        _ if ErrorReason::of(status) == Some(ErrorReason::NotAMember) => Severity::Removed,
        _ if ErrorReason::of(status) == Some(ErrorReason::Copy) => Severity::Copy,
        Unavailable | DeadlineExceeded | Aborted | Cancelled | Unknown | ResourceExhausted => {
            Severity::NotNow
        }
        _ => Severity::Refused,
    };
    failure(severity, status.message())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(severity: Severity, reason: &str) -> SessionFailure {
        SessionFailure { severity, reason: reason.to_owned() }
    }

    #[test]
    fn refusal_is_shown_while_others_are_silent_or_busy() {
        let (mut failures, start) = (SessionFailures::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let reason =
            |failures: &SessionFailures| failures.most_serious().map(|failure| failure.reason.clone());
        assert_eq!(reason(&failures), None);
        failures.note("h1", failure(Severity::Unreachable, "h1 is silent"), at(0));
        assert_eq!(reason(&failures).as_deref(), Some("h1 is silent"));
        for second in 1..25 {
            failures.note("h2", failure(Severity::Refused, "h2: removed"), at(second));
            failures.note("h2", failure(Severity::NotNow, "h2: too often"), at(second));
            failures.note("h1", failure(Severity::Unreachable, "h1 is silent"), at(second));
            failures.note("h3", failure(Severity::Refused, "h3: removed"), at(second));
            assert_eq!(reason(&failures).as_deref(), Some("h2: removed"));
        }
        // By now the earlier reasons have expired.
        failures.note("h1", failure(Severity::Unreachable, "h1 is silent"), at(60));
        assert_eq!(reason(&failures).as_deref(), Some("h1 is silent"));
        failures.clear();
        assert_eq!(reason(&failures), None);
    }

    #[test]
    fn only_an_explicit_reason_counts_as_a_removal() {
        let denied = || tonic::Status::permission_denied("node x is not a member of this cluster");
        assert_eq!(failure_of(&denied()).severity, Severity::Refused);
        assert_eq!(failure_of(&ErrorReason::NotAMember.attach(denied())).severity, Severity::Removed);
    }

    #[test]
    fn number_of_remembered_addresses_is_limited() {
        let (mut failures, now) = (SessionFailures::default(), Instant::now());
        for n in 0..1_000 {
            failures.note(&format!("h{n}"), failure(Severity::Unreachable, "no"), now);
        }
        assert_eq!(failures.last.len(), MAX_FAILURES);
    }
}
