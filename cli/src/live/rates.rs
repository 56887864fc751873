//! Computes how much traffic each endpoint has per second, from two readings of its node's counters.

use crate::render::overview::Rate;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use swarm_proto::v1;

/// The time between two readings is measured both by the local clock and by the node's. If the local time exceeds the node's by more than
/// this, the node has rebooted and its clock was reset.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// The last reading of each node, by the node's id.
#[derive(Default)]
pub struct Rates(HashMap<String, Reading>);

struct Reading {
    read_at: Instant,
    clock_ms: u64,
    counters: HashMap<String, Counters>,
    rates: HashMap<String, Rate>,
}

/// Received and sent by an endpoint.
type Counters = [v1::PacketCounters; 2];

impl Rates {
    /// Records a node's reading. `traffic` is `None` if the node did not respond. Its next response counts as a first reading.
    pub fn add(&mut self, node: String, traffic: Option<v1::Traffic>, read_at: Instant) {
        let before = self.0.remove(&node);
        let Some(traffic) = traffic else { return };
        let counters = |endpoint: v1::EndpointTraffic| {
            (endpoint.endpoint, [endpoint.received, endpoint.sent].map(Option::unwrap_or_default))
        };
        let mut reading = Reading {
            read_at,
            clock_ms: traffic.clock_ms,
            counters: traffic.endpoints.into_iter().map(counters).collect(),
            rates: HashMap::new(),
        };
        if let Some(before) = before {
            reading.rates = reading.rates_since(&before);
        }
        self.0.insert(node, reading);
    }

    /// `None` until there are two readings.
    pub fn of(&self, node: &str, endpoint: &str) -> Option<Rate> {
        self.0.get(node)?.rates.get(endpoint).copied()
    }

    pub fn retain(&mut self, is_known: impl Fn(&str) -> bool) {
        self.0.retain(|node, _| is_known(node));
    }
}

impl Reading {
    fn rates_since(&self, before: &Self) -> HashMap<String, Rate> {
        let ms_on_node = self.clock_ms.saturating_sub(before.clock_ms);
        let elapsed_here = self.read_at.saturating_duration_since(before.read_at);
        let has_rebooted = elapsed_here > Duration::from_millis(ms_on_node) + CLOCK_TOLERANCE;
        if ms_on_node == 0 || has_rebooted {
            return HashMap::new();
        }
        let mut rates = HashMap::new();
        for (endpoint, now) in &self.counters {
            let Some(earlier) = before.counters.get(endpoint) else { continue };
            if let Some(per_second) = rate(now, earlier, ms_on_node) {
                rates.insert(endpoint.clone(), per_second);
            }
        }
        rates
    }
}

/// `None` if a counter was reset.
fn rate([received, sent]: &Counters, [received_before, sent_before]: &Counters, ms: u64) -> Option<Rate> {
    let per_second = |now: u64, before: u64| {
        let delta_times_1000 = u128::from(now.checked_sub(before)?) * 1000;
        u64::try_from(delta_times_1000.div_ceil(u128::from(ms))).ok()
    };
    Some(Rate {
        bytes_in: per_second(received.bytes, received_before.bytes)?,
        bytes_out: per_second(sent.bytes, sent_before.bytes)?,
        packets_in: per_second(received.packets, received_before.packets)?,
        packets_out: per_second(sent.packets, sent_before.packets)?,
        dropped: per_second(received.dropped, received_before.dropped)?
            .saturating_add(per_second(sent.dropped, sent_before.dropped)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIGABYTE: u64 = 1 << 30;

    /// Readings of one node with one endpoint, as (seconds here, the host's clock in seconds, bytes received).
    fn after(readings: &[(u64, u64, u64)]) -> Option<u64> {
        let (mut rates, begun) = (Rates::default(), Instant::now());
        for (here, clock, bytes) in readings {
            let received = v1::PacketCounters { bytes: *bytes, packets: bytes / 100, dropped: 0 };
            let endpoint = v1::EndpointTraffic {
                endpoint: "web".into(),
                received: Some(received),
                sent: Some(v1::PacketCounters::default()),
            };
            let traffic = v1::Traffic { clock_ms: clock * 1000, endpoints: vec![endpoint] };
            rates.add("h1".into(), Some(traffic), begun + Duration::from_secs(*here));
        }
        rates.of("h1", "web").map(|rate| rate.bytes_in)
    }

    #[test]
    fn rate_is_the_difference_per_second() {
        assert_eq!(after(&[(0, 100, GIGABYTE)]), None);
        assert_eq!(after(&[(0, 100, GIGABYTE), (1, 101, GIGABYTE + 500)]), Some(500));
        assert_eq!(after(&[(0, 100, GIGABYTE), (4, 104, GIGABYTE + 2000)]), Some(500));
        assert_eq!(after(&[(0, 100, GIGABYTE), (4, 104, GIGABYTE + 1)]), Some(1), "little is not nothing");
        // The response was late, and the host's clock says when the counters were read.
        assert_eq!(after(&[(0, 100, 0), (3, 101, 500)]), Some(500));
    }

    #[test]
    fn reset_counters_give_no_rate() {
        let restarted = [(0, 100, GIGABYTE), (1, 101, 70)];
        assert_eq!(after(&restarted), None);
        assert_eq!(after(&[&restarted[..], &[(2, 102, 90)]].concat()), Some(20));
    }

    #[test]
    fn restarted_host_gives_no_rate() {
        assert_eq!(after(&[(0, 100, 10), (60, 20, GIGABYTE)]), None);
        // It is up again for almost as long as at the last reading.
        assert_eq!(after(&[(0, 100, 10), (160, 101, GIGABYTE)]), None);
        // The same reading twice.
        assert_eq!(after(&[(0, 100, 10), (1, 100, GIGABYTE)]), None);
    }

    #[test]
    fn unresponsive_node_has_no_rate() {
        let mut rates = Rates::default();
        let traffic = |clock_ms, bytes| {
            let counted = Some(v1::PacketCounters { bytes, ..Default::default() });
            let endpoint = v1::EndpointTraffic { endpoint: "web".into(), received: counted, sent: counted };
            Some(v1::Traffic { clock_ms, endpoints: vec![endpoint] })
        };
        for (answer, known) in
            [(traffic(1, 1), false), (traffic(2, 2), true), (None, false), (traffic(3, 3), false)]
        {
            rates.add("h1".into(), answer, Instant::now());
            assert_eq!(rates.of("h1", "web").is_some(), known);
        }
        rates.retain(|node| node != "h1");
        assert!(rates.0.is_empty());
    }
}
