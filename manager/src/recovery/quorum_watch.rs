//! Decides from repeated checks whether the quorum is lost. One failed check proves nothing: an election, or a leader that
//! stalls under load, looks the same.

use std::time::Duration;

/// How long every check must fail.
const LOST_AFTER: Duration = Duration::from_secs(5);
/// A leader counts dead managers for one election timeout. This allows for a late check on top of that.
const NOTICE_MARGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumStatus {
    Held,
    Undecided,
    Lost,
}

/// All times count from the start of the watch.
pub struct QuorumWatch {
    /// Before this time, a quorum may consist of managers that have just died, and a gap may be a stall that Raft tolerates.
    noticed_by: Duration,
    missing_since: Option<Duration>,
}

impl QuorumWatch {
    pub fn new(election_timeout: Duration) -> Self {
        Self { noticed_by: election_timeout + NOTICE_MARGIN, missing_since: None }
    }

    pub fn after_check(&mut self, has_quorum: bool, now: Duration) -> QuorumStatus {
        self.missing_since = if has_quorum { None } else { self.missing_since.or(Some(now)) };
        match self.missing_since {
            _ if now < self.noticed_by => QuorumStatus::Undecided,
            None => QuorumStatus::Held,
            Some(since) if now >= since + LOST_AFTER => QuorumStatus::Lost,
            Some(_) => QuorumStatus::Undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first decision and its second, for one check per second: `+` finds a quorum, and `-` does not.
    fn decision(checks: &str) -> Option<(QuorumStatus, u64)> {
        let mut watch = QuorumWatch::new(Duration::from_secs(2));
        let mut statuses = checks
            .chars()
            .zip(0..)
            .map(|(check, second)| (watch.after_check(check == '+', Duration::from_secs(second)), second));
        statuses.find(|(status, _)| *status != QuorumStatus::Undecided)
    }

    #[test]
    fn short_gap_is_not_a_lost_quorum() {
        assert_eq!(decision("-"), None);
        assert_eq!(decision("+-++"), Some((QuorumStatus::Held, 3)));
        assert_eq!(decision("-----+"), Some((QuorumStatus::Held, 5)));
    }

    #[test]
    fn quorum_is_lost_five_seconds_after_the_last_gap_began() {
        assert_eq!(decision("------"), Some((QuorumStatus::Lost, 5)));
        assert_eq!(decision("--+------"), Some((QuorumStatus::Lost, 8)));
    }
}
