//! Adds up the requests that the edge nodes have counted for one route, and computes their percentiles.
//!
//! A time in which no node has counted gets no summary, and one that lacks some node is partial. Neither looks like an idle site.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// `route_traffic.proto` fixes these three.
const INTERVAL_MS: u64 = 30_000;
const INTERVALS: u64 = 60;
const RECENT_INTERVALS: u64 = 10;
/// A proxy rounds latencies to fewer values. The limit bounds the memory that a faulty node can take.
const MAX_LATENCIES: usize = 256;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequestCounts {
    pub errors: u64,
    /// The number of requests, by their rounded latency in microseconds.
    pub latencies: BTreeMap<u32, u64>,
}

/// The counts of one node's proxies. The times are by the node's clock.
#[derive(Debug, Clone, Default)]
pub struct NodeHistory {
    pub now_ms: u64,
    pub since_ms: u64,
    /// Each with its start. Several proxies may have the same interval.
    pub intervals: Vec<(u64, RequestCounts)>,
    /// False if one of the node's proxies has not reported.
    pub is_complete: bool,
}

/// `route_traffic.proto` describes the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestSummary {
    pub start_ms: u64,
    pub duration_ms: u64,
    pub requests: u64,
    pub errors: u64,
    pub median_us: Option<u32>,
    pub p95_us: Option<u32>,
    pub is_partial: bool,
}

#[derive(Debug, Clone)]
pub struct TrafficSum {
    now_ms: u64,
    /// When the first node began to count.
    since_ms: u64,
    /// When the last node began to count; `u64::MAX` if one is missing.
    complete_since_ms: u64,
    /// By their start.
    intervals: BTreeMap<u64, RequestCounts>,
}

impl TrafficSum {
    pub fn new(now_ms: u64) -> Self {
        Self { now_ms, since_ms: u64::MAX, complete_since_ms: 0, intervals: BTreeMap::new() }
    }

    /// `None`: the node has not reported on this route.
    pub fn add(&mut self, node: Option<&NodeHistory>) {
        if node.is_none_or(|node| !node.is_complete) {
            self.complete_since_ms = u64::MAX;
        }
        let Some(node) = node else { return };
        // A wrong clock is corrected by whole intervals, so the time that a response takes moves nothing.
        let skew_ms = interval_start(self.now_ms.abs_diff(node.now_ms).saturating_add(INTERVAL_MS / 2));
        let is_behind = node.now_ms < self.now_ms;
        let corrected =
            |ms: u64| if is_behind { ms.saturating_add(skew_ms) } else { ms.saturating_sub(skew_ms) };
        let since_ms = corrected(node.since_ms).min(self.now_ms);
        self.since_ms = self.since_ms.min(since_ms);
        self.complete_since_ms = self.complete_since_ms.max(since_ms);
        for (start_ms, counts) in &node.intervals {
            let start_ms = interval_start(corrected(*start_ms).min(self.now_ms));
            if start_ms >= self.start_of_last(INTERVALS) {
                self.intervals.entry(start_ms).or_default().add(counts);
            }
        }
    }

    /// Oldest first. The last one has not ended.
    pub fn intervals(&self) -> Vec<RequestSummary> {
        let starts = (1..=INTERVALS)
            .rev()
            .filter_map(|count| interval_start(self.now_ms).checked_sub((count - 1) * INTERVAL_MS));
        starts.filter_map(|start_ms| self.summary(start_ms, start_ms + INTERVAL_MS)).collect()
    }

    pub fn recent(&self) -> Option<RequestSummary> {
        self.summary(self.start_of_last(RECENT_INTERVALS), u64::MAX)
    }

    fn start_of_last(&self, intervals: u64) -> u64 {
        interval_start(self.now_ms).saturating_sub((intervals - 1) * INTERVAL_MS)
    }

    fn summary(&self, from_ms: u64, until_ms: u64) -> Option<RequestSummary> {
        let start_ms = from_ms.max(self.since_ms);
        let duration_ms = until_ms.min(self.now_ms).checked_sub(start_ms).filter(|ms| *ms > 0)?;
        let mut sum = RequestCounts::default();
        for (_, counts) in self.intervals.range(from_ms..until_ms) {
            sum.add(counts);
        }
        Some(RequestSummary {
            start_ms,
            duration_ms,
            requests: sum.requests(),
            errors: sum.errors.min(sum.requests()),
            median_us: sum.percentile_us(50),
            p95_us: sum.percentile_us(95),
            // The nodes get a new route at slightly different times.
            is_partial: self.complete_since_ms > start_ms.saturating_add(INTERVAL_MS / 3),
        })
    }
}

fn interval_start(ms: u64) -> u64 {
    ms - ms % INTERVAL_MS
}

impl RequestCounts {
    fn add(&mut self, other: &Self) {
        self.errors = self.errors.saturating_add(other.errors);
        for (latency_us, count) in &other.latencies {
            if self.latencies.len() < MAX_LATENCIES || self.latencies.contains_key(latency_us) {
                let sum = self.latencies.entry(*latency_us).or_default();
                *sum = sum.saturating_add(*count);
            }
        }
    }

    fn requests(&self) -> u64 {
        self.latencies.values().copied().fold(0, u64::saturating_add)
    }

    fn percentile_us(&self, percent: u64) -> Option<u32> {
        let rank = self.requests().saturating_mul(percent).div_ceil(100).max(1);
        let mut counted: u64 = 0;
        for (latency_us, count) in &self.latencies {
            counted = counted.saturating_add(*count);
            if counted >= rank {
                return Some(*latency_us);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const START_MS: u64 = 1_000 * INTERVAL_MS;
    const NOW_MS: u64 = START_MS + 12_000;

    /// A node that has counted for hours, and has requests only in the current interval.
    fn node(errors: u64, latencies: &[(u32, u64)]) -> NodeHistory {
        let counts = RequestCounts { errors, latencies: latencies.iter().copied().collect() };
        NodeHistory { now_ms: NOW_MS, since_ms: 0, intervals: vec![(START_MS, counts)], is_complete: true }
    }

    fn sum(nodes: &[Option<&NodeHistory>]) -> TrafficSum {
        let mut sum = TrafficSum::new(NOW_MS);
        nodes.iter().for_each(|node| sum.add(*node));
        sum
    }

    #[test]
    fn percentiles_are_those_of_all_requests_not_of_the_nodes() {
        let intervals = sum(&[Some(&node(1, &[(1_000, 94)])), Some(&node(2, &[(9_000, 6)]))]).intervals();
        let current = RequestSummary {
            start_ms: START_MS,
            duration_ms: 12_000,
            requests: 100,
            errors: 3,
            median_us: Some(1_000),
            p95_us: Some(9_000),
            is_partial: false,
        };
        assert_eq!((intervals.len(), intervals.last()), (60, Some(&current)));
        assert_eq!((intervals[0].requests, intervals[0].p95_us), (0, None));
    }

    #[test]
    fn missing_nodes_never_look_like_an_idle_site() {
        assert_eq!((sum(&[None]).intervals(), sum(&[None]).recent()), (vec![], None));
        let working = node(0, &[(1_000, 1)]);
        let with_old_proxy = NodeHistory { is_complete: false, ..working.clone() };
        for other in [None, Some(&with_old_proxy)] {
            assert!(sum(&[other, Some(&working)]).intervals().iter().all(|interval| interval.is_partial));
        }
    }

    #[test]
    fn time_before_a_proxy_started_is_missing_or_partial() {
        let restarted = NodeHistory { since_ms: START_MS - 5_000, ..node(0, &[(1_000, 7)]) };
        let alone = sum(&[Some(&restarted)]);
        assert_eq!(Vec::from_iter(alone.intervals().iter().map(|one| one.duration_ms)), [5_000, 12_000]);
        assert_eq!(alone.recent().map(|recent| (recent.duration_ms, recent.requests)), Some((17_000, 7)));
        let both = sum(&[Some(&restarted), Some(&node(0, &[]))]).intervals();
        assert_eq!(both.iter().position(|interval| !interval.is_partial), Some(59));
    }

    #[test]
    fn wrong_clock_of_a_node_is_corrected() {
        for (now_ms, start_ms) in
            [(NOW_MS + 3_601_000, START_MS + 3_600_000), (NOW_MS - 599_000, START_MS - 600_000)]
        {
            let mut wrong = NodeHistory { now_ms, ..node(0, &[(1_000, 7)]) };
            wrong.intervals[0].0 = start_ms - INTERVAL_MS;
            assert_eq!(sum(&[Some(&wrong)]).intervals()[58].requests, 7);
        }
    }

    #[test]
    fn absurd_report_is_bounded() {
        let latencies: Vec<_> = (0..10_000).map(|us| (us, u64::MAX)).collect();
        let absurd = NodeHistory { now_ms: u64::MAX, since_ms: u64::MAX, ..node(u64::MAX, &latencies) };
        let sum = sum(&[Some(&absurd), Some(&node(u64::MAX, &latencies))]);
        assert!(sum.intervals.values().all(|counts| counts.latencies.len() == MAX_LATENCIES));
        assert_eq!(sum.recent().map(|recent| recent.requests), Some(u64::MAX));
    }
}
