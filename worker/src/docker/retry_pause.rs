//! Backs off requests to an engine that refuses them, or that is in swarm mode. Both can last until an operator acts.

use super::{RECHECK, RETRY};
use std::time::Duration;
use swarm_model::Backoff;

/// The longest pause. An engine sends no event when it leaves swarm mode, so this bounds how late that is noticed.
const LONGEST: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct RetryPause(Backoff);

impl Default for RetryPause {
    fn default() -> Self {
        Self(Backoff::new(RETRY, LONGEST))
    }
}

impl RetryPause {
    /// The pause after an attempt. It grows as long as the attempts fail.
    pub(super) fn after(&mut self, has_succeeded: bool) -> Duration {
        if has_succeeded {
            self.0.reset();
            return RECHECK;
        }
        self.0.next_wait()
    }
}

#[cfg(test)]
#[test]
fn engine_that_refuses_is_asked_less_often() {
    let mut pause = RetryPause::default();
    let (mut passed, mut attempts) = (Duration::ZERO, 0);
    while passed < Duration::from_secs(3600) {
        passed += pause.after(false);
        attempts += 1;
    }
    assert!(attempts < 130, "{attempts} attempts in an hour");
    assert_eq!([pause.after(true), pause.after(false)], [RECHECK, RETRY]);
}
