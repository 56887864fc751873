//! Limits how many rejections of one caller are written to the audit log. Without a limit, a caller could push all
//! other records out of the log. The rejections beyond the limit are counted.

use std::collections::BTreeMap;
use std::time::Instant;
use swarm_model::{TokenBucket, TokenRate};

/// The tokens that one rejection takes. With so many, the fraction that a refill drops does not lower the rate.
const COST: u64 = 1_000_000_000;

/// Rejections that are written in a burst, and then in each second.
pub const fn refusal_rate(burst: u64, per_second: u64) -> TokenRate {
    TokenRate::per_second(burst * COST, per_second * COST)
}

/// Maximum number of callers that have a limit of their own. All others share one.
const MAX_CALLERS: usize = 1_024;
const SHARED_BUCKET: &str = "others";

#[derive(Debug, Default)]
pub struct RefusalLimiter(BTreeMap<String, Bucket>);

#[derive(Debug)]
struct Bucket {
    tokens: TokenBucket<Instant>,
    /// Rejections that were not logged. The next logged line says how many there were.
    unreported: u64,
}

impl Bucket {
    /// Counts one rejection. Returns whether it is within the limit.
    fn try_take(&mut self, rate: TokenRate, now: Instant) -> bool {
        let fits = self.tokens.try_take(COST, rate, now);
        self.unreported += u64::from(!fits);
        fits
    }
}

impl RefusalLimiter {
    /// Counts one more rejection of this caller, and returns whether to write it.
    pub fn allows(&mut self, who: &str, rate: TokenRate, now: Instant) -> bool {
        if let Some(bucket) = self.0.get_mut(who) {
            return bucket.try_take(rate, now);
        }
        if self.0.len() >= MAX_CALLERS {
            self.0.retain(|_, bucket| bucket.unreported > 0 || bucket.tokens.used_at(rate, now) > 0);
        }
        let key = if self.0.len() < MAX_CALLERS { who } else { SHARED_BUCKET };
        let fresh = Bucket { tokens: TokenBucket::full(now), unreported: 0 };
        self.0.entry(key.to_owned()).or_insert(fresh).try_take(rate, now)
    }

    /// The callers whose rejections are missing in the log, each with the number of rejections not reported yet.
    pub fn unreported(&self) -> Vec<(String, u64)> {
        let with_missing = self.0.iter().filter(|(_, bucket)| bucket.unreported > 0);
        with_missing.map(|(who, bucket)| (who.clone(), bucket.unreported)).collect()
    }

    /// Notes that the log has reported these numbers of missing rejections.
    pub fn mark_written(&mut self, numbers: &[(String, u64)]) {
        for (who, number) in numbers {
            if let Some(bucket) = self.0.get_mut(who) {
                bucket.unreported = bucket.unreported.saturating_sub(*number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const RATE: TokenRate = refusal_rate(20, 5);

    #[test]
    fn many_rejections_are_limited_and_counted() {
        let (mut refusals, start) = (RefusalLimiter::default(), Instant::now());
        let mut written = |at| (0..1_000).filter(|_| refusals.allows("w1", RATE, at)).count();
        assert_eq!(written(start), 20);
        assert_eq!(written(start + Duration::from_secs(2)), 10);
        let unreported = refusals.unreported();
        assert_eq!(unreported, [("w1".to_owned(), 2_000 - 30)]);
        refusals.mark_written(&unreported);
        assert!(refusals.unreported().is_empty());
    }

    #[test]
    fn each_caller_has_its_own_limit() {
        let (mut refusals, now) = (RefusalLimiter::default(), Instant::now());
        assert_eq!((0..1_000).filter(|_| refusals.allows("w1", RATE, now)).count(), 20);
        assert!(refusals.allows("w2", RATE, now));
    }

    #[test]
    fn number_of_tracked_callers_is_bounded() {
        let (mut refusals, now) = (RefusalLimiter::default(), Instant::now());
        let written = (0..10_000).filter(|number| refusals.allows(&number.to_string(), RATE, now)).count();
        assert_eq!(written, MAX_CALLERS + 20);
        assert!(refusals.0.len() <= MAX_CALLERS + 1);
    }
}
