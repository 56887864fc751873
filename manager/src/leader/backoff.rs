//! Backs off between attempts at a change that other managers must agree to.
//!
//! Each attempt opens a TLS connection to every manager. Without pauses the leader would do that several times a
//! second.

use std::time::{Duration, Instant};

const FIRST: Duration = Duration::from_millis(500);
const LONGEST: Duration = Duration::from_secs(10);

/// `On`: what the outcome depends on. When it changes, the next attempt is made at once.
pub struct Backoff<On> {
    last: Option<(On, Instant)>,
    pause: Duration,
}

impl<On> Default for Backoff<On> {
    fn default() -> Self {
        Self { last: None, pause: FIRST }
    }
}

impl<On: PartialEq> Backoff<On> {
    /// Whether to try now. True counts as an attempt. While `on` stays the same, the pauses between attempts grow from
    /// half a second to ten seconds.
    pub fn is_due(&mut self, on: On, now: Instant) -> bool {
        match &self.last {
            Some((before, at)) if *before == on => {
                if now.saturating_duration_since(*at) < self.pause {
                    return false;
                }
                self.pause = (self.pause * 2).min(LONGEST);
            }
            Some(_) | None => self.pause = FIRST,
        }
        self.last = Some((on, now));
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
        let tried = rounds(start, 9_600).filter(|now| backoff.is_due("h3 is old", *now)).count();
        assert!((340..370).contains(&tried), "{tried} attempts in an hour");
    }

    #[test]
    fn a_change_is_tried_immediately() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        for now in rounds(start, 1_000) {
            backoff.is_due(1, now);
        }
        assert!(backoff.is_due(2, start + Duration::from_secs(375)));
        assert!(!backoff.is_due(2, start + Duration::from_millis(375_400)));
        assert!(backoff.is_due(2, start + Duration::from_millis(375_500)));
    }
}
