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

/// Decides which nodes are asked next.
#[derive(Default)]
struct Turns {
    round: u64,
    /// The round in which each node was asked last.
    asked: BTreeMap<String, u64>,
    /// The nodes with a request in flight.
    waiting: BTreeSet<String>,
}

impl Turns {
    /// The nodes to ask in this second.
    fn next(&mut self, wanted: BTreeSet<String>) -> Vec<String> {
        self.round += 1;
        let mut free: Vec<String> = wanted.into_iter().filter(|node| !self.waiting.contains(node)).collect();
        free.sort_by_key(|node| self.asked.get(node).copied());
        free.truncate(MAX_PER_SECOND);
        self.asked.extend(free.iter().map(|node| (node.clone(), self.round)));
        self.waiting.extend(free.iter().cloned());
        free
    }

    fn answered(&mut self, node: &str) {
        self.waiting.remove(node);
    }
}

#[derive(Default)]
pub struct TrafficReader {
    pub rates: Rates,
    turns: Turns,
    questions: JoinSet<(String, Option<v1::Traffic>)>,
}

impl TrafficReader {
    /// Asks as many of these nodes as may be asked in one second.
    pub fn ask(&mut self, client: &Client, wanted: BTreeSet<String>) {
        for node in self.turns.next(wanted) {
            self.questions.spawn(ask(client.clone(), node));
        }
    }

    /// Waits for the next response. `None` if no request is in flight.
    pub async fn next(&mut self) -> Option<()> {
        // The polling tasks are never aborted and do not panic.
        let (node, traffic) = self.questions.join_next().await?.ok()?;
        self.turns.answered(&node);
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
        for some in nodes.iter().collect::<Vec<_>>().chunks(MAX_PER_SECOND) {
            self.ask(client, some.iter().map(|node| (*node).clone()).collect());
            while self.next().await.is_some() {}
        }
    }

    /// Forgets nodes that were removed.
    pub fn retain(&mut self, is_known: impl Fn(&str) -> bool) {
        self.rates.retain(&is_known);
        self.turns.asked.retain(|node, _| is_known(node));
    }
}

async fn ask(client: Client, node: String) -> (String, Option<v1::Traffic>) {
    let kind = Some(question::Kind::ReadTraffic(v1::ReadTraffic {}));
    let question = Some(v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind });
    let request = v1::AskNodeRequest { reference: node.clone(), question };
    let answered = timeout(DEADLINE, client.control().ask_node(request)).await;
    match answered.ok().and_then(|answer| answer.ok()?.into_inner().answer?.kind) {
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
        let (mut turns, nodes) = (Turns::default(), nodes(300));
        let mut asked = Vec::new();
        for _ in 0..5 {
            let next = turns.next(nodes.clone());
            assert!(next.len() <= MAX_PER_SECOND);
            next.iter().for_each(|node| turns.answered(node));
            asked.extend(next);
        }
        assert_eq!(asked.iter().cloned().collect::<BTreeSet<_>>(), nodes);
    }

    #[test]
    fn node_with_a_request_in_flight_is_not_polled() {
        let mut turns = Turns::default();
        assert_eq!(turns.next(nodes(2)), ["h000", "h001"]);
        turns.answered("h001");
        assert_eq!(turns.next(nodes(2)), ["h001"]);
        assert_eq!(turns.next(nodes(3)), ["h002"]);
    }
}
