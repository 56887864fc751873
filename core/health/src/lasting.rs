//! Keeps a finding out of the cluster's list until it has lasted, so that ordinary changes cause no events and alerts.

use crate::{ClusterFinding, Finding};
use alloc::vec::Vec;

/// A restart takes a service down for a moment, and a cluster has two managers until the third has joined.
pub const PASSING_MS: u64 = 20_000;

#[derive(Debug, Clone, Default)]
pub struct LastingFindings(Vec<Seen>);

#[derive(Debug, Clone)]
struct Seen {
    /// `since_ms` is the time of the first reading that had it.
    merged: ClusterFinding,
    is_listed: bool,
}

impl LastingFindings {
    /// Takes the findings of a reading. One is listed once every reading for `delay_ms` has had it, and stays until it is gone.
    pub fn update(&mut self, found: Vec<ClusterFinding>, now_ms: u64, delay_ms: impl Fn(&Finding) -> u64) {
        let mut all = Vec::new();
        for mut merged in found {
            let earlier = self.0.iter().find(|earlier| merged.continues(&earlier.merged));
            merged.finding.since_ms = earlier.map_or(now_ms, |earlier| earlier.merged.finding.since_ms);
            let has_lasted = now_ms.abs_diff(merged.finding.since_ms) >= delay_ms(&merged.finding);
            all.push(Seen {
                merged,
                is_listed: has_lasted || earlier.is_some_and(|earlier| earlier.is_listed),
            });
        }
        self.0 = all;
    }

    pub fn listed(&self) -> impl Iterator<Item = &ClusterFinding> {
        self.0.iter().filter(|seen| seen.is_listed).map(|seen| &seen.merged)
    }

    /// True if a finding waits for a later reading.
    pub fn has_pending(&self) -> bool {
        self.0.iter().any(|seen| !seen.is_listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    /// Returns since when each listed finding has been there.
    fn read(lasting: &mut LastingFindings, codes: &[&str], now_ms: u64, delay_ms: u64) -> Vec<u64> {
        lasting.update(
            codes.iter().map(|code| Finding::new(code, Severity::Risk).into()).collect(),
            now_ms,
            |_| delay_ms,
        );
        lasting.listed().map(|merged| merged.finding.since_ms).collect()
    }

    #[test]
    fn finding_is_listed_once_it_has_lasted_without_a_break() {
        let mut lasting = LastingFindings::default();
        assert_eq!(read(&mut lasting, &["a"], 100, 10), [0; 0]);
        assert!(lasting.has_pending());
        assert_eq!(read(&mut lasting, &["a", "b"], 110, 10), [100]);
        assert_eq!(read(&mut lasting, &["b"], 115, 10), [0; 0]);
        assert_eq!(read(&mut lasting, &["a", "b"], 120, 10), [110]);
    }

    #[test]
    fn finding_that_doctor_has_shown_stays_listed() {
        let mut lasting = LastingFindings::default();
        assert_eq!(read(&mut lasting, &["a"], 100, 0), [100]);
        assert_eq!(read(&mut lasting, &["a"], 101, 10), [100]);
        assert!(!lasting.has_pending());
    }
}
