//! Counts the requests of one route in the last half hour, for the graphs of `swarmctl ui`.
//!
//! Latencies are rounded to a few dozen values and counted. Unlike percentiles, such counts can be added up over all proxies.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

/// Intervals start at multiples of this on the wall clock, so those of different nodes match. `route_traffic.proto` fixes it.
const INTERVAL_MS: u64 = 30_000;
const MAX_INTERVALS: u64 = 60;
const MIN_LATENCY_US: u32 = 1 << 7;
/// About 67 s.
const MAX_LATENCY_US: u32 = (1 << 26) - 1;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestHistory {
    pub since_ms: u64,
    /// Oldest first, without those that had no request.
    pub intervals: VecDeque<CountedInterval>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedInterval {
    pub start_ms: u64,
    pub errors: u32,
    /// Rounded latencies in microseconds, ascending, each with its number of requests.
    pub latencies: Vec<(u32, u32)>,
}

impl RequestHistory {
    pub fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, intervals: VecDeque::new() }
    }

    pub fn record(&mut self, now_ms: u64, latency: Duration, is_error: bool) {
        let start_ms = now_ms - now_ms % INTERVAL_MS;
        // After a small step back of the clock, the newest interval continues. After a large one, the counts would lie in the future.
        if self.intervals.back().is_some_and(|newest| newest.start_ms > start_ms + INTERVAL_MS) {
            *self = Self::new(now_ms);
        }
        if self.intervals.back().is_none_or(|newest| newest.start_ms < start_ms) {
            self.intervals.retain(|old| start_ms - old.start_ms < MAX_INTERVALS * INTERVAL_MS);
            self.intervals.push_back(CountedInterval { start_ms, ..CountedInterval::default() });
        }
        if let Some(newest) = self.intervals.back_mut() {
            newest.add(rounded_us(latency), is_error);
        }
    }
}

impl CountedInterval {
    fn add(&mut self, latency_us: u32, is_error: bool) {
        self.errors = self.errors.saturating_add(is_error.into());
        let position = self.latencies.partition_point(|(other_us, _)| *other_us < latency_us);
        match self.latencies.get_mut(position) {
            Some((other_us, count)) if *other_us == latency_us => *count = count.saturating_add(1),
            _ => self.latencies.insert(position, (latency_us, 1)),
        }
    }
}

/// Divides each doubling into four ranges, and returns the middle of the latency's range. It is off by at most an eighth.
fn rounded_us(latency: Duration) -> u32 {
    let us = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX).clamp(MIN_LATENCY_US, MAX_LATENCY_US);
    let width = 1 << (us.ilog2() - 2);
    us - us % width + width / 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const FAST: Duration = Duration::from_millis(1);

    fn starts(history: &RequestHistory) -> Vec<u64> {
        history.intervals.iter().map(|interval| interval.start_ms).collect()
    }

    #[test]
    fn latencies_are_rounded_to_few_values_and_stay_close() {
        let mut values = BTreeSet::from([rounded_us(Duration::ZERO), rounded_us(Duration::MAX)]);
        for us in (MIN_LATENCY_US..MAX_LATENCY_US).step_by(97) {
            let rounded = rounded_us(Duration::from_micros(us.into()));
            assert!(rounded.abs_diff(us) <= us / 8, "{us} became {rounded}");
            values.insert(rounded);
        }
        assert!(values.len() <= 76, "{}", values.len());
    }

    #[test]
    fn requests_are_counted_in_their_intervals() {
        let mut history = RequestHistory::new(0);
        history.record(1, Duration::from_secs(1), true);
        history.record(2, FAST, false);
        history.record(INTERVAL_MS - 1, FAST, false);
        history.record(2 * INTERVAL_MS, FAST, false);
        assert_eq!(starts(&history), [0, 2 * INTERVAL_MS]);
        let first = &history.intervals[0];
        assert_eq!((first.errors, first.latencies.as_slice()), (1, [(960, 2), (983_040, 1)].as_slice()));
    }

    #[test]
    fn old_intervals_are_dropped() {
        let mut history = RequestHistory::new(0);
        for number in 0..3 * MAX_INTERVALS {
            history.record(number * INTERVAL_MS, FAST, false);
        }
        assert_eq!(history.intervals.len() as u64, MAX_INTERVALS);
    }

    #[test]
    fn only_a_large_step_back_of_the_clock_restarts_the_history() {
        let mut history = RequestHistory::new(9 * INTERVAL_MS);
        history.record(10 * INTERVAL_MS, FAST, false);
        history.record(10 * INTERVAL_MS - 1, FAST, false);
        assert_eq!((history.since_ms, starts(&history)), (9 * INTERVAL_MS, vec![10 * INTERVAL_MS]));
        history.record(5, FAST, false);
        assert_eq!((history.since_ms, starts(&history)), (5, vec![0]));
    }
}
