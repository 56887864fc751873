//! Backs off between attempts at a change that other managers must agree to.
//!
//! Each attempt opens a TLS connection to every manager. Without pauses the leader would do that several times a
//! second.

use std::time::{Duration, Instant};
use swarm_model::doubled;

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// `Inputs`: the values that the outcome depends on. When they change, the next attempt is made at once.
pub struct Backoff<Inputs> {
    last: Option<(Inputs, Instant)>,
    repeats: u32,
}

impl<Inputs> Default for Backoff<Inputs> {
    fn default() -> Self {
        Self { last: None, repeats: 0 }
    }
}

impl<Inputs: PartialEq> Backoff<Inputs> {
    /// Records an attempt and returns true, unless it is too early for one. While `inputs` stay the same, the
    /// pauses between attempts grow from half a second to ten seconds.
    pub fn try_begin(&mut self, inputs: Inputs, now: Instant) -> bool {
        match &self.last {
            Some((before, at)) if *before == inputs => {
                if now.saturating_duration_since(*at) < doubled(FIRST_PAUSE, self.repeats, MAX_PAUSE) {
                    return false;
                }
                self.repeats = self.repeats.saturating_add(1);
            }
            Some(_) | None => self.repeats = 0,
        }
        self.last = Some((inputs, now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A leader's rounds, 375 ms apart.
    fn rounds(start: Instant, count: u32) -> impl Iterator<Item = Instant> {
        (0..count).map(move |round| start + Duration::from_millis(375) * round)
    }

    #[test]
    fn repeated_failures_are_retried_less_often() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        let tried = rounds(start, 9_600).filter(|now| backoff.try_begin("h3 is old", *now)).count();
        assert!((340..370).contains(&tried), "{tried} attempts in an hour");
    }

    #[test]
    fn a_change_is_tried_immediately() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        for now in rounds(start, 1_000) {
            backoff.try_begin(1, now);
        }
        assert!(backoff.try_begin(2, start + Duration::from_secs(375)));
        assert!(!backoff.try_begin(2, start + Duration::from_millis(375_400)));
        assert!(backoff.try_begin(2, start + Duration::from_millis(375_500)));
    }
}
