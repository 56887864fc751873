//! Determines how long to wait before the next attempt.

use core::time::Duration;

/// `first`, doubled `times` times, but at most `max`.
pub fn doubled(first: Duration, times: u32, max: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(max)
}

/// Exponential backoff without jitter.
#[derive(Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    pub fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// The number of failures since the last reset.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Counts a failure, and returns the wait before the next attempt.
    pub fn next_wait(&mut self) -> Duration {
        let wait = doubled(self.first, self.failures, self.max);
        self.failures = self.failures.saturating_add(1);
        wait
    }
}

const FIRST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_millis(1000);
/// In a large cluster, the maximum wait is this much per node. Managers can do about a thousand handshakes a second. With more
/// attempts than that, none would succeed.
const LONGEST_PER_NODE: Duration = Duration::from_millis(1);

/// The wait grows from 50 ms to 1 s, or longer in clusters of over a thousand nodes. The actual wait is a random time between half of that and
/// the whole, so that workers that have lost a manager together do not all come back at once. After a session that worked, the next manager
/// is tried almost at once.
#[derive(Debug, Default)]
pub struct SessionBackoff {
    failures: u32,
}

impl SessionBackoff {
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// True if the last attempt led to a session that worked.
    pub fn is_reset(&self) -> bool {
        self.failures == 0
    }

    /// The wait after a failed attempt. `nodes`: the size of the cluster. `random` is any number.
    pub fn next_wait(&mut self, nodes: usize, random: u32) -> Duration {
        let longest = LONGEST_PER_NODE.saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX)).max(LONGEST);
        // The wait doubles with each failure, at most ten times.
        let ceiling = doubled(FIRST, self.failures.min(10), longest);
        self.failures = self.failures.saturating_add(1);
        ceiling / 2 + (ceiling / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_doubles_and_stays_at_its_maximum() {
        let mut backoff = Backoff::new(FIRST, FIRST * 5);
        let waits = [0; 100].map(|_| backoff.next_wait().as_millis());
        assert_eq!((&waits[..4], waits[99]), ([50, 100, 200, 250].as_slice(), 250));
    }

    #[test]
    fn wait_is_never_zero_and_at_most_a_second() {
        let mut backoff = SessionBackoff::default();
        for random in [0, u32::MAX].repeat(40) {
            let wait = backoff.next_wait(1_000, random);
            assert!(wait >= FIRST / 2 && wait <= LONGEST, "{wait:?}");
        }
        backoff.reset();
        assert_eq!(backoff.next_wait(1_000, u32::MAX), FIRST);
    }

    #[test]
    fn nodes_of_a_large_cluster_come_back_at_a_rate_that_managers_can_serve() {
        let mut backoff = SessionBackoff::default();
        let waits = [0; 10].map(|_| backoff.next_wait(10_000, u32::MAX));
        assert_eq!((waits[0], waits[9]), (FIRST, Duration::from_secs(10)));
    }
}
