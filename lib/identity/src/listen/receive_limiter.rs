//! Limits how many bytes a caller can send: some at once, then a number per second.
//!
//! Some HTTP/2 frames (window updates, pings, priorities) cost their sender nothing and the receiver some
//! work. A limit for bytes also limits the number of these frames.

use std::time::Duration;
use swarm_model::{TokenBucket, TokenRate};
use tokio::time::Instant;

/// The number of bytes that can be sent at once, and in each further second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReceiveRate {
    pub burst: usize,
    pub per_second: usize,
}

/// Counts the bytes that one caller has sent.
#[derive(Debug)]
pub(super) struct ReceiveLimiter {
    rate: TokenRate,
    bytes: TokenBucket<Instant>,
}

impl ReceiveLimiter {
    pub(super) fn new(rate: ReceiveRate, now: Instant) -> Self {
        let rate = TokenRate::per_second(rate.burst as u64, rate.per_second as u64);
        Self { rate, bytes: TokenBucket::full(now) }
    }

    /// Returns whether to read now. One read may exceed the allowance. The caller then waits longer.
    pub(super) fn allows_read(&mut self, now: Instant) -> bool {
        self.bytes.refill(self.rate, now);
        self.bytes.used < self.rate.burst
    }

    pub(super) fn record_read(&mut self, bytes: usize) {
        self.bytes.used = self.bytes.used.saturating_add(bytes as u64);
    }

    /// When to check again after a read was postponed.
    pub(super) fn next_check(&self) -> Instant {
        self.bytes.refilled_at + CHECK_INTERVAL
    }
}

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: ReceiveRate = ReceiveRate { burst: 1_000, per_second: 100 };

    fn exhausted(now: Instant) -> ReceiveLimiter {
        let mut limiter = ReceiveLimiter::new(RATE, now);
        assert!(limiter.allows_read(now));
        limiter.record_read(1_000);
        assert!(!limiter.allows_read(now));
        limiter
    }

    #[test]
    fn allowance_refills_over_time_up_to_its_maximum() {
        let start = Instant::now();
        let mut limiter = exhausted(start);
        assert!(limiter.allows_read(start + Duration::from_millis(500)));
        let later = start + Duration::from_secs(600);
        assert!(limiter.allows_read(later));
        limiter.record_read(1_000);
        assert!(!limiter.allows_read(later));
    }

    #[test]
    fn excess_makes_the_caller_wait_longer() {
        let start = Instant::now();
        let mut limiter = exhausted(start);
        limiter.record_read(1_000);
        assert!(!limiter.allows_read(start + Duration::from_secs(9)));
        assert!(limiter.allows_read(start + Duration::from_secs(11)));
    }

    #[test]
    fn frequent_checks_lose_no_allowance() {
        let start = Instant::now();
        let mut limiter = exhausted(start);
        limiter.record_read(99);
        let first = (0..=5_000).find(|ms| limiter.allows_read(start + Duration::from_millis(*ms)));
        assert_eq!(first, Some(1_000));
    }
}
