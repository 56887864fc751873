//! Compares this host's clock with that of its manager.
//!
//! The check fires when the clocks differ by more than a minute, and clears below half a minute. NTP keeps clocks within
//! some milliseconds.

use crate::{Finding, NodeRef, Severity};
use alloc::format;
use swarm_model::duration::approximate_ms;

const FIRES_MS: u64 = 60_000;
const CLEARS_MS: u64 = 30_000;
/// Certificates tolerate a smaller difference.
const HARMFUL_MS: u64 = 30 * 60_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clock {
    /// How far this host's clock is ahead of the manager's; negative if it is behind.
    pub ahead_ms: i64,
    /// The manager, if it is another node.
    pub manager: Option<NodeRef>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct ClockCheck {
    is_reported: bool,
}

impl ClockCheck {
    /// `clock`: `None` until a manager has sent its time.
    pub(super) fn check(&mut self, node: &NodeRef, clock: Option<&Clock>) -> Option<Finding> {
        let clock = clock?;
        let off_ms = clock.ahead_ms.unsigned_abs();
        let limit_ms = if self.is_reported { CLEARS_MS } else { FIRES_MS };
        self.is_reported = off_ms > limit_ms;
        if !self.is_reported {
            return None;
        }
        let host = &node.hostname;
        let way = if clock.ahead_ms < 0 { "behind" } else { "ahead of" };
        let manager = clock.manager.as_ref().map_or("its manager", |manager| &manager.hostname);
        let (severity, breaks) = match off_ms {
            HARMFUL_MS.. => (Severity::Broken, "Certificates are rejected as expired or not yet valid."),
            _ => (
                Severity::Risk,
                "Logs and events have wrong timestamps. At a skew of 30 minutes or more, certificates are rejected as expired or not yet valid.",
            ),
        };
        Some(Finding {
            other: clock.manager.clone(),
            what: format!("The clock of {host} is {} {way} that of {manager}.", approximate_ms(off_ms)),
            breaks: breaks.into(),
            fix: format!("Synchronize the clocks of {host} and {manager} with NTP, for example with chrony."),
            ..Finding::on(node, "clock", severity)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    #[test]
    fn clock_is_reported_when_it_is_a_minute_off() {
        let mut check = ClockCheck::default();
        let mut ahead = |ahead_ms| check.check(&node(), Some(&Clock { ahead_ms, manager: None }));
        assert_eq!(ahead(60_000), None);
        let found = ahead(-61_000).unwrap();
        assert_eq!(found.severity, Severity::Risk);
        assert!(found.what.contains("1 min 1 s behind that of its manager"), "{}", found.what);
        assert!(ahead(31_000).is_some());
        assert_eq!(ahead(30_000), None);
        let found = ahead(2 * 3_600_000 + 5 * 60_000).unwrap();
        assert_eq!(found.severity, Severity::Broken);
        assert!(found.what.contains("2 h 5 min ahead of"), "{}", found.what);
    }

    #[test]
    fn unknown_difference_is_not_reported() {
        assert_eq!(ClockCheck::default().check(&node(), None), None);
    }
}
