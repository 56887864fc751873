//! Polls nodes for the traffic counters of their endpoints.

use super::rates::Rates;
use crate::client::Client;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_proto::v1::{self, answer, question};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The limit of requests per second. If there are more nodes, the least recently polled go first.
const MAX_PER_SECOND: usize = 64;
/// The time between polling rounds, and so the minimum time between requests to one node.
pub const INTERVAL: Duration = Duration::from_secs(1);
const NODE_DEADLINE_MS: u64 = 1_000;
const DEADLINE: Duration = Duration::from_secs(3);

/// Decides which nodes are polled next.
#[derive(Default)]
struct PollSchedule {
    round: u64,
    /// The round in which each node was last polled.
    last_polled: BTreeMap<String, u64>,
    /// The nodes with a request in flight.
    in_flight: BTreeSet<String>,
}

impl PollSchedule {
    /// The nodes to poll in this second.
    fn next(&mut self, wanted: BTreeSet<String>) -> Vec<String> {
        self.round += 1;
        let mut due: Vec<String> = wanted.into_iter().filter(|node| !self.in_flight.contains(node)).collect();
        due.sort_by_key(|node| self.last_polled.get(node).copied());
        due.truncate(MAX_PER_SECOND);
        self.last_polled.extend(due.iter().map(|node| (node.clone(), self.round)));
        self.in_flight.extend(due.iter().cloned());
        due
    }

    fn mark_responded(&mut self, node: &str) {
        self.in_flight.remove(node);
    }
}

#[derive(Default)]
pub struct TrafficReader {
    pub rates: Rates,
    schedule: PollSchedule,
    requests: JoinSet<(String, Option<v1::Traffic>)>,
}

impl TrafficReader {
    /// Sends requests to as many of these nodes as the limit per second allows.
    pub fn poll(&mut self, client: &Client, wanted: BTreeSet<String>) {
        for node in self.schedule.next(wanted) {
            self.requests.spawn(read_counters(client.clone(), node));
        }
    }

    /// Waits for the next response. `None` if no request is in flight.
    pub async fn next(&mut self) -> Option<()> {
        // The polling tasks are never aborted and do not panic.
        let (node, traffic) = self.requests.join_next().await?.ok()?;
        self.schedule.mark_responded(&node);
        self.rates.add(node, traffic, Instant::now());
        Some(())
    }

    /// Reads the counters of all these nodes twice, for one rate of each.
    pub async fn read_twice(&mut self, client: &Client, nodes: &BTreeSet<String>) {
        self.read_all(client, nodes).await;
        sleep(INTERVAL).await;
        self.read_all(client, nodes).await;
    }

    async fn read_all(&mut self, client: &Client, nodes: &BTreeSet<String>) {
        for batch in nodes.iter().collect::<Vec<_>>().chunks(MAX_PER_SECOND) {
            self.poll(client, batch.iter().map(|node| (*node).clone()).collect());
            while self.next().await.is_some() {}
        }
    }

    /// Forgets nodes that were removed.
    pub fn retain(&mut self, is_known: impl Fn(&str) -> bool) {
        self.rates.retain(&is_known);
        self.schedule.last_polled.retain(|node, _| is_known(node));
    }
}

async fn read_counters(client: Client, node: String) -> (String, Option<v1::Traffic>) {
    let kind = Some(question::Kind::ReadTraffic(v1::ReadTraffic {}));
    let question = Some(v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind });
    let request = v1::AskNodeRequest { reference: node.clone(), question };
    let result = timeout(DEADLINE, client.control().ask_node(request)).await;
    let Ok(Ok(response)) = result else { return (node, None) };
    match response.into_inner().answer.and_then(|answer| answer.kind) {
        Some(answer::Kind::Traffic(traffic)) => (node, Some(traffic)),
        _ => (node, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: usize) -> BTreeSet<String> {
        (0..count).map(|number| format!("h{number:03}")).collect()
    }

    #[test]
    fn every_node_is_polled_in_turn() {
        let (mut schedule, nodes) = (PollSchedule::default(), nodes(300));
        let mut polled = Vec::new();
        for _ in 0..5 {
            let next = schedule.next(nodes.clone());
            assert!(next.len() <= MAX_PER_SECOND);
            next.iter().for_each(|node| schedule.mark_responded(node));
            polled.extend(next);
        }
        assert_eq!(polled.iter().cloned().collect::<BTreeSet<_>>(), nodes);
    }

    #[test]
    fn node_with_a_request_in_flight_is_not_polled() {
        let mut schedule = PollSchedule::default();
        assert_eq!(schedule.next(nodes(2)), ["h000", "h001"]);
        schedule.mark_responded("h001");
        assert_eq!(schedule.next(nodes(2)), ["h001"]);
        assert_eq!(schedule.next(nodes(3)), ["h002"]);
    }
}
