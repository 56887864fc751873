//! Decides when a session counts as lost because nothing arrives anymore.

use core::time::Duration;

/// How many heartbeats may be missed.
const MISSED_HEARTBEATS: u32 = 3;

/// How long the other end of a session has been silent. Times are counted from any fixed moment.
///
/// On a busy host this process can itself be late. What the other end sent in time then still waits to be read, and ending the
/// session would only add work. So if this process checks later than it should, it waits for one more heartbeat, once.
#[derive(Debug, Clone, Copy)]
pub struct Silence {
    due: Duration,
    heartbeat: Duration,
    has_been_late: bool,
}

impl Silence {
    /// Begins to wait after a message. `heartbeat`: the time between two heartbeats.
    pub fn since(now: Duration, heartbeat: Duration) -> Self {
        Self { due: now.saturating_add(heartbeat * MISSED_HEARTBEATS), heartbeat, has_been_late: false }
    }

    /// When to call `is_loss`, if no message arrives before.
    pub fn due(&self) -> Duration {
        self.due
    }

    /// Whether the session is lost. If not, `due` has changed.
    pub fn is_loss(&mut self, now: Duration) -> bool {
        let is_late = now.saturating_sub(self.due) > self.heartbeat / 10;
        if is_late && !self.has_been_late {
            self.due = now.saturating_add(self.heartbeat);
            self.has_been_late = true;
            return false;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn session_is_lost_after_three_heartbeats() {
        let mut silence = Silence::since(SECOND * 10, SECOND);
        assert_eq!(silence.due(), SECOND * 13);
        assert!(silence.is_loss(SECOND * 13));
    }

    #[test]
    fn process_that_looks_late_waits_for_one_more_heartbeat_once() {
        let mut silence = Silence::since(SECOND * 10, SECOND);
        assert!(!silence.is_loss(SECOND * 20));
        assert_eq!(silence.due(), SECOND * 21);
        assert!(silence.is_loss(SECOND * 30));
    }
}
