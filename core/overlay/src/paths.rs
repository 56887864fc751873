//! Decides which nodes to ask how large a packet they accept, and remembers the answers.
//!
//! No message between nodes contains this value. But a node announces an MSS at the beginning of each TCP connection,
//! and the value follows from that. So the worker opens a connection to the gossip port of each node that it shares a
//! network with. This works with earlier releases too.
//!
//! A node whose own MTU has changed asks all others at once. Each of them notices the new MSS of that connection, and
//! asks back. The MSS itself is not used: a program in a sandbox can connect from the address of its host too.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

/// How long until a node is asked again. An interface's MTU seldom changes.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(15);
/// The shortest time between two requests to a node, however often it announces another MTU.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// With many nodes, the interval grows, so that on average only one node is asked in each period of this length.
const PACE: Duration = Duration::from_millis(100);

/// The nodes that this host shares a network with, by their outer addresses. All times count from the same moment.
#[derive(Debug, Clone, Default)]
pub struct Paths {
    nodes: BTreeMap<IpAddr, Path>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Path {
    /// The largest packet in bytes. `None` until the node has answered.
    mtu: Option<u32>,
    /// The packet size that the last connection from the node's address announced, in bytes.
    announced: Option<u32>,
    /// When the node was last asked.
    last_request: Duration,
    /// When to ask the node next.
    due: Duration,
}

impl Paths {
    /// Sets the nodes to ask. New ones are due at once.
    pub fn set_nodes(&mut self, nodes: &BTreeSet<IpAddr>) {
        self.nodes.retain(|node, _| nodes.contains(node));
        for node in nodes {
            self.nodes.entry(*node).or_default();
        }
    }

    /// Makes all nodes due. To be called when this host's own MTU changes, because an answer never exceeds that.
    pub fn ask_all(&mut self) {
        self.nodes.values_mut().for_each(|path| path.due = Duration::ZERO);
    }

    /// Returns the nodes to ask now. Those that have waited longest come first.
    pub fn take_due(&mut self, now: Duration, limit: usize) -> Vec<IpAddr> {
        let all = u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        let again = now + ASK_AGAIN_AFTER.max(PACE.saturating_mul(all));
        let mut due: Vec<(Duration, IpAddr)> = self
            .nodes
            .iter()
            .filter(|(_, path)| path.due <= now)
            .map(|(node, path)| (path.due, *node))
            .collect();
        due.sort_unstable();
        due.truncate(limit);
        let due: Vec<IpAddr> = due.into_iter().map(|(_, node)| node).collect();
        for node in &due {
            let path = self.nodes.entry(*node).or_default();
            path.last_request = now;
            path.due = again;
        }
        due
    }

    /// Records the packet size that a connection from this address has announced. If that has changed, the
    /// node is asked soon.
    pub fn note_announced(&mut self, node: IpAddr, mtu: u32) {
        let Some(path) = self.nodes.get_mut(&node) else { return };
        let before = path.announced.or(path.mtu);
        path.announced = Some(mtu);
        if before.is_some_and(|before| before != mtu) {
            path.due = path.due.min(path.last_request + MIN_PAUSE);
        }
    }

    pub fn next_due(&self) -> Option<Duration> {
        self.nodes.values().map(|path| path.due).min()
    }

    /// Records an answer. If `mtu` is `None`, the last answer stays.
    pub fn record_answer(&mut self, node: IpAddr, mtu: Option<u32>) {
        if let Some(path) = self.nodes.get_mut(&node) {
            path.mtu = mtu.or(path.mtu);
        }
    }

    pub fn smaller_than(&self, own: u32) -> BTreeMap<IpAddr, u32> {
        let known = self.nodes.iter().filter_map(|(node, path)| Some((*node, path.mtu?)));
        known.filter(|(_, mtu)| *mtu < own).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u8) -> BTreeSet<IpAddr> {
        (1..=count).map(|number| IpAddr::from([192, 0, 2, number])).collect()
    }

    #[test]
    fn new_nodes_are_asked_at_once_and_others_in_turn() {
        let (mut paths, second) = (Paths::default(), Duration::from_secs(1));
        assert_eq!(paths.next_due(), None);
        paths.set_nodes(&nodes(3));
        assert_eq!(paths.take_due(second, 2).len(), 2, "no more than asked for");
        assert_eq!(paths.take_due(second, 2).len(), 1);
        assert_eq!(paths.take_due(second, 2), [] as [IpAddr; 0]);
        assert_eq!(paths.next_due(), Some(second + ASK_AGAIN_AFTER));
        paths.set_nodes(&nodes(4));
        assert_eq!(paths.take_due(second, 9), [IpAddr::from([192, 0, 2, 4])]);
        paths.ask_all();
        assert_eq!(paths.take_due(second, 9).len(), 4);
        paths.set_nodes(&nodes(200));
        paths.take_due(second, 200);
        paths.ask_all();
        paths.take_due(second, 200);
        assert_eq!(paths.next_due(), Some(second + 200 * PACE), "with many nodes, each is asked less often");
    }

    #[test]
    fn node_that_announces_another_mtu_is_asked_at_once_but_not_all_the_time() {
        let (mut paths, seconds) = (Paths::default(), Duration::from_secs);
        paths.set_nodes(&nodes(2));
        let node = IpAddr::from([192, 0, 2, 1]);
        paths.take_due(seconds(0), 2);
        paths.record_answer(node, Some(1500));
        paths.note_announced(node, 1500);
        paths.note_announced(IpAddr::from([192, 0, 2, 9]), 1400);
        assert_eq!(paths.next_due(), Some(ASK_AGAIN_AFTER), "nothing has changed");
        paths.note_announced(node, 1400);
        assert_eq!(paths.take_due(seconds(5), 2), [node]);
        paths.note_announced(node, 1400);
        assert_eq!(paths.next_due(), Some(ASK_AGAIN_AFTER));
        paths.note_announced(node, 1500);
        assert_eq!(paths.next_due(), Some(seconds(6)), "a second after the last question");
    }

    #[test]
    fn only_smaller_mtus_count_and_the_last_answer_stays() {
        let mut paths = Paths::default();
        paths.set_nodes(&nodes(3));
        let [one, two, three] = [1, 2, 3].map(|number| IpAddr::from([192, 0, 2, number]));
        paths.record_answer(one, Some(9000));
        paths.record_answer(two, Some(1500));
        paths.record_answer(three, None);
        paths.record_answer(two, None);
        assert_eq!(paths.smaller_than(9000), BTreeMap::from([(two, 1500)]));
        assert_eq!(paths.smaller_than(1500), BTreeMap::new());
        paths.set_nodes(&BTreeSet::from([one]));
        assert_eq!(
            paths.smaller_than(9000),
            BTreeMap::new(),
            "the node shares no network with this host any more"
        );
    }
}
