//! Decides which events `--since` and `--until` select, and what to say if the manager no longer has all of them.

use crate::error::CliError;
use std::time::Duration;
use swarm_model::rfc3339;
use swarm_proto::v1;

const NS_PER_MS: u64 = 1_000_000;

#[derive(Debug, Clone, Copy)]
pub struct Period {
    since_ms: Option<u64>,
    until_ms: Option<u64>,
    starts_in_future: bool,
}

impl Period {
    pub fn new(since_ns: Option<u64>, until_ns: Option<u64>, now_ns: u64) -> Result<Self, CliError> {
        let [since_ms, until_ms] = [since_ns, until_ns].map(|time| time.map(|ns| ns / NS_PER_MS));
        if since_ms.zip(until_ms).is_some_and(|(since, until)| since > until) {
            return Err(CliError::Usage("`--since` is later than `--until`".into())
                .with_help("a duration counts back from now, as in `--since 1h --until 10m`"));
        }
        Ok(Self { since_ms, until_ms, starts_in_future: since_ns.is_some_and(|since| since > now_ns) })
    }

    /// As in Docker, either flag asks for past events.
    pub fn includes_past(self) -> bool {
        self.since_ms.is_some() || self.until_ms.is_some()
    }

    /// Even if the history is not shown, its end is where a later stream continues.
    pub fn request(self) -> v1::WatchEventsRequest {
        v1::WatchEventsRequest { with_history: true, since_ms: self.since_ms.unwrap_or_default() }
    }

    pub fn is_over_at(self, at_ms: u64) -> bool {
        self.until_ms.is_some_and(|until| at_ms > until)
    }

    /// A start in the past hides no new event, because the manager's clock may be behind.
    pub fn includes_new(self, at_ms: u64) -> bool {
        let is_early = self.starts_in_future && self.since_ms.is_some_and(|since| at_ms < since);
        !is_early && !self.is_over_at(at_ms)
    }

    /// `None` if the period has no end.
    pub fn remaining(self, now_ns: u64) -> Option<Duration> {
        self.until_ms.map(|until| Duration::from_millis(until.saturating_sub(now_ns / NS_PER_MS)))
    }

    /// Returns a line for each kind of past event that was asked for and may be missing.
    pub fn warnings(self, start: v1::EventHistoryStart, filters: &[(String, String)]) -> Vec<String> {
        let since_ms = self.since_ms.unwrap_or_default();
        let mut warnings = Vec::new();
        if since_ms < start.objects_ms {
            warnings.push(format!(
                "warning: events before {} may be missing: the manager has restarted, caught up from a snapshot, or reached its limit",
                rfc3339(start.objects_ms)
            ));
        }
        if since_ms.max(start.objects_ms) < start.tasks_ms {
            warnings.push(format!(
                "warning: task events before {} may be missing: the manager has reached its limit",
                rfc3339(start.tasks_ms)
            ));
        }
        if filters.iter().any(|(key, value)| selects_unkept_events(key, value)) {
            warnings
                .push("warning: managers keep no past events of endpoints, findings or leaders".to_owned());
        }
        warnings
    }
}

fn selects_unkept_events(key: &str, value: &str) -> bool {
    matches!(
        (key, value),
        ("type", "endpoint" | "finding") | ("event", "leader" | "no-leader" | "begin" | "end")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The present is at 100 ms.
    fn period(since_ms: u64, until_ms: u64) -> Result<Period, CliError> {
        Period::new(Some(since_ms * NS_PER_MS), Some(until_ms * NS_PER_MS), 100 * NS_PER_MS)
    }

    #[test]
    fn only_a_start_in_the_future_hides_new_events() {
        let shown = |since| [40, 150, 201].map(|at_ms| period(since, 200).unwrap().includes_new(at_ms));
        assert_eq!((shown(50), shown(150)), ([true, true, false], [false, true, false]));
        assert!(period(60, 50).is_err());
    }

    #[test]
    fn history_that_starts_too_late_gets_a_warning() {
        let period = period(50, 200).unwrap();
        let counts = [(0, 0), (50, 50), (60, 60), (0, 60), (60, 70)].map(|(objects_ms, tasks_ms)| {
            period.warnings(v1::EventHistoryStart { objects_ms, tasks_ms }, &[]).len()
        });
        assert_eq!(counts, [0, 0, 1, 1, 2]);
    }
}
