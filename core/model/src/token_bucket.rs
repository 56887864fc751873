//! Limits a rate with a token bucket.

use core::ops::Sub;
use core::time::Duration;

/// A bucket holds `burst` tokens, and regains `refill` tokens in each `period`.
#[derive(Debug, Clone, Copy)]
pub struct TokenRate {
    pub burst: u64,
    pub refill: u64,
    pub period: Duration,
}

impl TokenRate {
    pub const fn per_second(burst: u64, refill: u64) -> Self {
        Self { burst, refill, period: Duration::from_secs(1) }
    }
}

/// `Time` is an `Instant`, or the `Duration` since a fixed moment. A refill adds whole tokens and drops the fraction.
#[derive(Debug, Clone, Copy, Default)]
pub struct TokenBucket<Time> {
    /// The tokens that were missing at `refilled_at`. A caller that pays afterward may raise this above the burst.
    pub used: u64,
    pub refilled_at: Time,
}

impl<Time: Copy + Ord + Sub<Output = Duration>> TokenBucket<Time> {
    pub fn full(now: Time) -> Self {
        Self { used: 0, refilled_at: now }
    }

    pub fn used_at(&self, rate: TokenRate, now: Time) -> u64 {
        self.used.saturating_sub(self.regained(rate, now))
    }

    pub fn refill(&mut self, rate: TokenRate, now: Time) {
        if self.regained(rate, now) > 0 {
            *self = Self { used: self.used_at(rate, now), refilled_at: now };
        }
    }

    /// Takes the tokens and returns true, unless the bucket has too few.
    pub fn try_take(&mut self, tokens: u64, rate: TokenRate, now: Time) -> bool {
        self.refill(rate, now);
        let fits = tokens <= rate.burst.saturating_sub(self.used);
        if fits {
            self.used += tokens;
        }
        fits
    }

    fn regained(&self, rate: TokenRate, now: Time) -> u64 {
        let elapsed = now.max(self.refilled_at) - self.refilled_at;
        let tokens = elapsed.as_nanos().saturating_mul(rate.refill.into()) / rate.period.as_nanos().max(1);
        u64::try_from(tokens).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_refills_up_to_its_burst_and_never_backward() {
        let (mut bucket, rate) = (TokenBucket::full(Duration::ZERO), TokenRate::per_second(100, 1));
        let taken = |ms| (0..1_000).filter(|_| bucket.try_take(1, rate, Duration::from_millis(ms))).count();
        assert_eq!([0, 600, 1_000, 4_000, 0, u64::MAX].map(taken), [100, 0, 1, 3, 0, 100]);
    }
}
