//! Determines how long to wait before the next attempt to get a session.

use core::time::Duration;

const FIRST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_millis(1000);
/// In a large cluster, the maximum wait is this much per node. Managers can do about a thousand handshakes a second. With more
/// attempts than that, none would succeed.
const LONGEST_PER_NODE: Duration = Duration::from_millis(1);

/// The wait grows from 50 ms to 1 s, or longer in clusters of over a thousand nodes. The actual wait is a random time between half of that and
/// the whole, so that workers that have lost a manager together do not all come back at once. After a session that worked, the next manager
/// is tried almost at once.
#[derive(Debug, Default)]
pub struct Backoff {
    failures: u32,
}

impl Backoff {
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
        let ceiling = FIRST.saturating_mul(1 << self.failures.min(10)).min(longest);
        self.failures = self.failures.saturating_add(1);
        ceiling / 2 + (ceiling / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_is_never_zero_and_at_most_a_second() {
        let mut backoff = Backoff::default();
        for random in [0, u32::MAX].repeat(40) {
            let wait = backoff.next_wait(1_000, random);
            assert!(wait >= FIRST / 2 && wait <= LONGEST, "{wait:?}");
        }
        backoff.reset();
        assert_eq!(backoff.next_wait(1_000, u32::MAX), FIRST);
    }

    #[test]
    fn nodes_of_a_large_cluster_come_back_at_a_rate_that_managers_can_serve() {
        let mut backoff = Backoff::default();
        let waits = [0; 10].map(|_| backoff.next_wait(10_000, u32::MAX));
        assert_eq!((waits[0], waits[9]), (FIRST, Duration::from_secs(10)));
    }
}
