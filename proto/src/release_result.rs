//! Words the result of a release, so that the history, events and `doctor` agree.

use crate::v1::{FailureCause, Release, ReleaseState, ReleaseWait};

impl Release {
    /// Why it has failed, waits, or was superseded by a command that is not a release. Safe for viewers.
    pub fn reason(&self) -> Option<String> {
        match (self.state(), self.awaited()) {
            (ReleaseState::Failed, _) => Some(self.error.clone()).filter(|error| !error.is_empty()),
            (ReleaseState::Superseded, _) if !self.culprit.is_empty() => {
                Some(format!("another command changed or removed service {}", self.culprit))
            }
            (_, ReleaseWait::Promotion) => Some("its canaries need a promotion".into()),
            (_, ReleaseWait::SchedulingPaused) => Some("scheduling is paused".into()),
            (_, ReleaseWait::Unspecified) => None,
        }
    }

    /// The predicate for a release that has a [`Self::reason`], as in `release 3 failed`.
    pub fn verb(&self) -> &'static str {
        match self.state() {
            ReleaseState::Failed => "failed",
            ReleaseState::Superseded => "was superseded",
            ReleaseState::Succeeded => "succeeded",
            ReleaseState::Unspecified | ReleaseState::Deploying | ReleaseState::AwaitingPromotion => {
                "is waiting"
            }
        }
    }

    /// Like `wait`, but also for a release that a client carries out.
    pub fn awaited(&self) -> ReleaseWait {
        if self.state() == ReleaseState::AwaitingPromotion { ReleaseWait::Promotion } else { self.wait() }
    }
}

impl ReleaseWait {
    /// The name in JSON and in events.
    pub fn code(self) -> &'static str {
        match self {
            Self::Unspecified => "",
            Self::Promotion => "promotion",
            Self::SchedulingPaused => "scheduling-paused",
        }
    }
}

impl FailureCause {
    /// The name in JSON and in events, such as `hook-failed`.
    pub fn code(self) -> String {
        if self == Self::Unspecified {
            return String::new();
        }
        self.as_str_name().trim_start_matches("FAILURE_CAUSE_").to_ascii_lowercase().replace('_', "-")
    }
}
