//! Remembers what the regular checks have found about the quorum, so that an election is not taken for a lost quorum.

use std::time::{Duration, Instant};

/// While the quorum is in doubt, it is checked again after this time at the latest.
pub const RECHECK_QUORUM_AFTER: Duration = Duration::from_secs(1);
/// Once the quorum has been missing for this time, callers no longer wait for a leader.
const MISSING_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum QuorumHistory {
    #[default]
    Unchecked,
    Held {
        since: Instant,
    },
    /// The last checks have failed, but the managers may only be electing a leader.
    InDoubt {
        held_since: Instant,
        missing_since: Instant,
    },
    Lost {
        missing_since: Instant,
    },
}

impl QuorumHistory {
    /// Adds the result of a check. A gap that is shorter than `longest_election` does not end a quorum.
    pub(super) fn after_check(self, has_quorum: bool, longest_election: Duration, now: Instant) -> Self {
        match (self, has_quorum) {
            (Self::Unchecked | Self::Lost { .. }, true) => Self::Held { since: now },
            (Self::Held { since } | Self::InDoubt { held_since: since, .. }, true) => Self::Held { since },
            (Self::Unchecked, false) => Self::Lost { missing_since: now },
            (Self::Held { since }, false) => Self::InDoubt { held_since: since, missing_since: now },
            (Self::InDoubt { missing_since, .. }, false) if now - missing_since >= longest_election => {
                Self::Lost { missing_since }
            }
            (Self::InDoubt { .. } | Self::Lost { .. }, false) => self,
        }
    }

    /// How long the quorum has lasted. `None` unless the last check has found one.
    pub(super) fn held_for(self, now: Instant) -> Option<Duration> {
        match self {
            Self::Held { since } => Some(now - since),
            Self::Unchecked | Self::InDoubt { .. } | Self::Lost { .. } => None,
        }
    }

    pub(super) fn is_in_doubt(self) -> bool {
        matches!(self, Self::InDoubt { .. })
    }

    /// True if the checks have found no quorum for [`MISSING_AFTER`].
    pub(super) fn is_missing(self, now: Instant) -> bool {
        match self {
            Self::InDoubt { missing_since, .. } | Self::Lost { missing_since } => {
                now.saturating_duration_since(missing_since) >= MISSING_AFTER
            }
            Self::Unchecked | Self::Held { .. } => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The history after one check a second (`+`: it found a quorum), and the time of the last check.
    fn after(checks: &str, longest_election: Duration) -> (QuorumHistory, Instant) {
        checks.chars().fold((QuorumHistory::default(), Instant::now()), |(history, last), check| {
            (history.after_check(check == '+', longest_election, last + SECOND), last + SECOND)
        })
    }

    /// Regression: every gap of a second ended the quorum, although elections among distant managers take longer.
    #[test]
    fn quorum_outlasts_an_election_and_no_longer_gap() {
        let held_for = |checks, longest_election| {
            let (history, now) = after(checks, longest_election);
            history.held_for(now)
        };
        assert_eq!(held_for("+----+", SECOND * 4), Some(SECOND * 5));
        assert_eq!(held_for("+-----+", SECOND * 4), Some(Duration::ZERO));
        assert_eq!(held_for("+---+", SECOND * 2), Some(Duration::ZERO));
        assert_eq!(held_for("+-", SECOND * 4), None);
    }

    #[test]
    fn only_a_quorum_that_existed_can_be_in_doubt() {
        let is_in_doubt = |checks| after(checks, SECOND * 2).0.is_in_doubt();
        assert_eq!(["+-", "+--"].map(is_in_doubt), [true; 2]);
        assert_eq!(["", "-", "+", "+-+", "+---"].map(is_in_doubt), [false; 5]);
    }

    #[test]
    fn callers_stop_waiting_while_the_quorum_is_still_in_doubt() {
        let is_missing = |checks| {
            let (history, now) = after(checks, SECOND * 4);
            history.is_missing(now)
        };
        assert_eq!(["+--", "--"].map(is_missing), [true; 2]);
        assert_eq!(["", "-", "+-", "+--+"].map(is_missing), [false; 4]);
    }
}
