//! Limits how many rejections of one caller are written to the audit log. Without a limit, a caller could push all
//! other records out of the log. The rejections beyond the limit are counted.

use std::collections::BTreeMap;
use std::time::Instant;

/// Rejections that are written in a burst, and then in each second.
#[derive(Debug, Clone, Copy)]
pub struct RefusalRate {
    pub burst: f64,
    pub per_second: f64,
}

/// Maximum number of callers that have a limit of their own. All others share one.
const MAX_CALLERS: usize = 1_024;
const SHARED_BUCKET: &str = "others";

#[derive(Debug, Default)]
pub struct RefusalLimiter(BTreeMap<String, Bucket>);

#[derive(Debug, Default, Clone, Copy)]
struct Bucket {
    /// How much of the burst is used, as of `at`.
    used: f64,
    at: Option<Instant>,
    /// Rejections that were not logged. The next logged line says how many there were.
    unreported: u64,
}

impl Bucket {
    /// How much of the burst is still used.
    fn still_used(&self, rate: RefusalRate, now: Instant) -> f64 {
        let since = self.at.map_or(0.0, |at| now.saturating_duration_since(at).as_secs_f64());
        (self.used - since * rate.per_second).max(0.0)
    }

    /// Counts one rejection. Returns whether it is within the limit.
    fn try_take(&mut self, rate: RefusalRate, now: Instant) -> bool {
        self.used = self.still_used(rate, now);
        self.at = Some(now);
        let fits = self.used + 1.0 <= rate.burst;
        if fits {
            self.used += 1.0;
        } else {
            self.unreported += 1;
        }
        fits
    }
}

impl RefusalLimiter {
    /// Counts one more rejection of this caller, and returns whether to write it.
    pub fn allows(&mut self, who: &str, rate: RefusalRate, now: Instant) -> bool {
        if let Some(bucket) = self.0.get_mut(who) {
            return bucket.try_take(rate, now);
        }
        if self.0.len() >= MAX_CALLERS {
            self.0.retain(|_, bucket| bucket.unreported > 0 || bucket.still_used(rate, now) > 0.0);
        }
        let key = if self.0.len() < MAX_CALLERS { who } else { SHARED_BUCKET };
        self.0.entry(key.to_owned()).or_default().try_take(rate, now)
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

    const RATE: RefusalRate = RefusalRate { burst: 20.0, per_second: 5.0 };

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
