//! Simulates nodes that check the data path between them, with lost packets and faults.
#![cfg(test)]

use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_health::data_path::{AddressTest, DataPath, Effect, Here, Life, Peer};
use swarm_health::{Finding, NodeRef, join_both_ends};
use swarm_model::{MacAddr, NodeId, mac_for_id};

const SECOND: u64 = 1_000;
/// What VXLAN adds to a packet over IPv4.
const OVERHEAD: u16 = 50;
const MTU: u16 = 1450;
/// How long a packet takes.
const DELAY_MS: u64 = 1;
/// A message of gossip with all headers, in bytes.
const GOSSIP_BYTES: u64 = 130;

/// A packet on its way.
enum Packet {
    Frame(Vec<u8>),
    Ask { from: usize },
    SignOfLife { from: usize },
}

struct Node {
    path: DataPath,
    is_running: bool,
    /// What gossip knows of the others.
    lives: BTreeMap<NodeId, Life>,
    sent_bytes: u64,
    next_ms: Option<u64>,
}

/// True if a packet of this size gets from one node to the other. Size 0 stands for packets other than VXLAN: tests of
/// an address, and gossip.
type Passes = fn(from: usize, to: usize, size: usize) -> bool;

struct Cluster {
    nodes: Vec<Node>,
    by_mac: BTreeMap<MacAddr, usize>,
    due: BTreeSet<(u64, usize)>,
    packets: BTreeMap<(u64, u64), (usize, Packet)>,
    count: u64,
    now: u64,
    random: u64,
    loss_percent: u64,
    /// A host, and how many percent of the packets to it are lost.
    lossy: Option<(usize, u64)>,
    passes: Passes,
    /// If true, `passes` applies to gossip too.
    is_gossip_lost: bool,
    /// True if a host drops its own packets to another one.
    drops: fn(from: usize, to: usize) -> bool,
}

fn node_ref(number: usize) -> NodeRef {
    NodeRef { id: NodeId::from_random((number as u128 + 1).to_be_bytes()), hostname: format!("h{number}") }
}

fn addr(number: usize) -> IpAddr {
    IpAddr::from([10, 0, (number >> 8) as u8, number as u8])
}

impl Cluster {
    fn new(size: usize, seed: u64, loss_percent: u64) -> Self {
        let peer = |number: usize| Peer {
            hostname: node_ref(number).hostname,
            addr: addr(number),
            is_separate: true,
            full_size: MTU,
        };
        let nodes = (0..size).map(|number| {
            let here = Here {
                node: node_ref(number),
                addr: addr(number),
                port: 4789,
                overhead: OVERHEAD,
                interface: "eth0".into(),
            };
            let peers =
                (0..size).filter(|other| *other != number).map(|other| (node_ref(other).id, peer(other)));
            let mut path = DataPath::new(here.clone(), seed.wrapping_mul(1_000_003) + number as u64);
            // The clocks of the nodes differ by a few milliseconds.
            path.follow((0, 1_790_000_000_000 + seed * 1_777 + number as u64 % 10), here, peers.collect());
            Node { next_ms: None, path, is_running: true, lives: BTreeMap::new(), sent_bytes: 0 }
        });
        let mut cluster = Self {
            nodes: nodes.collect(),
            by_mac: (0..size).map(|number| (mac_for_id(node_ref(number).id), number)).collect(),
            due: BTreeSet::new(),
            packets: BTreeMap::new(),
            count: 0,
            now: 0,
            random: seed,
            loss_percent,
            lossy: None,
            passes: |_, _, _| true,
            is_gossip_lost: false,
            drops: |_, _| false,
        };
        (0..size).for_each(|number| cluster.schedule(number));
        cluster
    }

    fn schedule(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if let Some(before) = node.next_ms {
            self.due.remove(&(before, number));
        }
        node.next_ms = node.path.next_ms().map(|next| next.max(self.now)).filter(|_| node.is_running);
        self.due.extend(node.next_ms.map(|next| (next, number)));
    }

    fn is_lost(&mut self, is_frame: bool, to: usize) -> bool {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let percent = match self.lossy {
            Some((host, percent)) if host == to && is_frame => percent,
            _ => self.loss_percent,
        };
        (self.random >> 33) % 100 < percent
    }

    fn send(&mut self, from: usize, to: usize, packet: Packet) {
        let (size, is_passed) = match &packet {
            Packet::Frame(bytes) => {
                let size = bytes.len() + usize::from(OVERHEAD);
                (size as u64, (self.passes)(from, to, size - 14))
            }
            Packet::Ask { .. } | Packet::SignOfLife { .. } => {
                (GOSSIP_BYTES, !self.is_gossip_lost || (self.passes)(from, to, 0))
            }
        };
        self.nodes[from].sent_bytes += size;
        if is_passed && !self.is_lost(matches!(packet, Packet::Frame(_)), to) {
            self.count += 1;
            self.packets.insert((self.now + DELAY_MS, self.count), (to, packet));
        }
    }

    fn send_frame(&mut self, from: usize, bytes: Vec<u8>) {
        let to = self.by_mac[&MacAddr(bytes[..6].try_into().unwrap())];
        self.send(from, to, Packet::Frame(bytes));
    }

    fn arrive(&mut self, at: usize, packet: Packet) {
        let now = self.now;
        let node = &mut self.nodes[at];
        if !node.is_running {
            return;
        }
        match packet {
            Packet::Frame(bytes) => {
                if let Some(answer) = node.path.receive(now, &bytes).and_then(|received| received.answer) {
                    self.send_frame(at, answer);
                }
            }
            Packet::Ask { from } => {
                node.path.hurry(now, node_ref(from).id);
                self.send(at, from, Packet::SignOfLife { from: at });
            }
            Packet::SignOfLife { from } => {
                node.lives.entry(node_ref(from).id).or_default().heard_ms = Some(now);
            }
        }
        self.schedule(at);
    }

    fn tick(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let lives = node.lives.clone();
        let effects = node.path.tick(self.now, &|id| lives.get(id).copied().unwrap_or_default());
        for effect in effects {
            match effect {
                Effect::Send(bytes) => self.send_frame(at, bytes),
                Effect::Ask(id) => self.send(at, self.number_of(&id), Packet::Ask { from: at }),
                Effect::TestAddress(id) => {
                    let to = self.number_of(&id);
                    let answers = (self.passes)(at, to, 0) && (self.passes)(to, at, 0);
                    let result = if answers { AddressTest::Answers } else { AddressTest::Silent };
                    self.nodes[at].path.address_tested(&id, result);
                }
                Effect::TestSending(id, bytes) => {
                    let is_dropped = (self.drops)(at, self.number_of(&id));
                    self.nodes[at].path.sending_tested(&id, is_dropped);
                    self.send_frame(at, bytes);
                }
            }
        }
        self.schedule(at);
        assert!(
            self.nodes[at]
                .next_ms
                .is_none_or(|next| next > self.now || self.nodes[at].path.next_ms().is_some())
        );
    }

    fn number_of(&self, id: &NodeId) -> usize {
        self.by_mac[&mac_for_id(*id)]
    }

    /// Runs until `done` returns true, and returns how long that took. `None` if it did not happen within `time`.
    fn run(&mut self, time: u64, mut done: impl FnMut(&Self) -> bool) -> Option<u64> {
        let (begun, end) = (self.now, self.now + time);
        loop {
            let tick = self.due.first().copied();
            let packet = self.packets.first_key_value().map(|(key, _)| *key);
            self.now = match (tick, packet) {
                (None, None) => end,
                (tick, packet) => {
                    let next = tick
                        .map_or(u64::MAX, |(due_ms, _)| due_ms)
                        .min(packet.map_or(u64::MAX, |(due_ms, _)| due_ms));
                    next.min(end)
                }
            };
            if self.now >= end {
                return None;
            }
            match (packet, tick) {
                (Some(key), _) if key.0 == self.now => {
                    let (to, packet) = self.packets.remove(&key).unwrap();
                    self.arrive(to, packet);
                }
                (_, Some((_, at))) => self.tick(at),
                (_, None) => {}
            }
            if done(self) {
                return Some(self.now - begun);
            }
        }
    }

    /// Examines all nodes at once.
    fn examine(&mut self) {
        for number in 0..self.nodes.len() {
            self.nodes[number].path.examine(self.now);
            self.schedule(number);
        }
        let is_done = |cluster: &Self| cluster.nodes.iter().all(|node| !node.path.is_examining());
        let took = self.run(10 * SECOND, is_done);
        assert!(took.is_some_and(|took| took <= 3 * SECOND), "{took:?}");
    }

    fn findings(&self) -> Vec<Finding> {
        self.nodes.iter().flat_map(|node| node.path.findings()).collect()
    }

    /// Code, node and other node of each finding, sorted.
    fn faults(&self) -> Vec<(String, usize, usize)> {
        let number = |node: &Option<NodeRef>| self.number_of(&node.as_ref().unwrap().id);
        let fault = |finding: Finding| (finding.code.clone(), number(&finding.node), number(&finding.other));
        let mut faults: Vec<_> = self.findings().into_iter().map(fault).collect();
        faults.sort();
        faults
    }
}

fn fault(code: &str, node: usize, other: usize) -> (String, usize, usize) {
    (format!("data-path-{code}"), node, other)
}

/// Puts a fault into a running cluster of three. Checks that exactly these findings appear within ten seconds, and
/// disappear within ten seconds after the fault has ended.
fn check_findings(passes: Passes, expected: &[(String, usize, usize)]) {
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        assert_eq!(cluster.run(60 * SECOND + seed * 777, |cluster| !cluster.findings().is_empty()), None);
        cluster.passes = passes;
        let after = cluster.run(10 * SECOND, |cluster| cluster.faults() == expected);
        assert!(after.is_some(), "seed {seed}: {:?} instead of {expected:?}", cluster.faults());
        let changed = cluster.run(60 * SECOND, |cluster| cluster.faults() != expected);
        assert_eq!(changed, None, "seed {seed}: it became {:?}", cluster.faults());
        cluster.passes = |_, _, _| true;
        let after = cluster.run(10 * SECOND, |cluster| cluster.findings().is_empty());
        assert!(after.is_some(), "seed {seed}: {:?} stayed", cluster.faults());
    }
}

#[test]
fn examination_starts_over_and_names_the_host_that_drops_its_packets() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        cluster.run(60 * SECOND + seed * 777, |_| false);
        cluster.drops = |from, _| from == 0;
        cluster.passes = |from, _, size| size == 0 || from != 0;
        let expected =
            [fault("dropped", 0, 1), fault("dropped", 0, 2), fault("silent", 1, 0), fault("silent", 2, 0)];
        cluster.examine();
        assert_eq!(cluster.faults(), expected, "seed {seed}");
        let joined = join_both_ends(cluster.findings());
        assert!(joined.iter().all(|finding| finding.code == "data-path-dropped"), "{joined:?}");
        cluster.drops = |_, _| false;
        cluster.passes = |_, _, _| true;
        cluster.examine();
        assert!(cluster.findings().is_empty(), "seed {seed}: {:?}", cluster.faults());
    }
}

#[test]
fn packets_lost_in_one_direction_are_found_at_both_ends() {
    check_findings(
        |from, to, size| size == 0 || (from, to) != (0, 1),
        &[fault("answers-lost", 0, 1), fault("silent", 1, 0)],
    );
}

#[test]
fn packets_lost_in_both_directions_are_found_at_both_ends() {
    // The address answers, because packets of no bytes pass.
    check_findings(
        |from, to, size| size == 0 || from.min(to) != 0 || from.max(to) != 1,
        &[fault("silent", 0, 1), fault("silent", 1, 0)],
    );
}

fn count_broken(cluster: &Cluster) -> usize {
    cluster.nodes.iter().map(|node| node.path.broken_paths().len()).sum()
}

#[test]
fn flapping_path_counts_as_broken_until_it_is_stable() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(2, seed, 0);
        cluster.passes = |_, _, size| size == 0;
        assert!(cluster.run(30 * SECOND, |cluster| count_broken(cluster) == 2).is_some(), "seed {seed}");
        for _ in 0..5 {
            cluster.passes = |_, _, size| size == 0;
            assert_eq!(cluster.run(10 * SECOND, |cluster| count_broken(cluster) < 2), None, "seed {seed}");
            cluster.passes = |_, _, _| true;
            assert_eq!(cluster.run(6 * SECOND, |cluster| count_broken(cluster) < 2), None, "seed {seed}");
        }
        assert!(cluster.run(20 * SECOND, |cluster| count_broken(cluster) == 0).is_some(), "seed {seed}");
    }
}

/// A path that loses gossip too makes its ends suspect each other.
#[test]
fn broken_path_to_a_suspect_that_responds_is_found() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.run(30 * SECOND, |_| false);
    cluster.passes = |from, to, size| size == 0 || from + to != 1;
    cluster.nodes[0].lives.entry(node_ref(1).id).or_default().is_doubted = true;
    cluster.nodes[1].lives.entry(node_ref(0).id).or_default().is_doubted = true;
    assert!(cluster.run(15 * SECOND, |cluster| count_broken(cluster) == 2).is_some());
    assert_eq!(cluster.run(60 * SECOND, |cluster| cluster.faults().len() != 2), None);
}

#[test]
fn restored_path_counts_as_broken_until_it_has_recovered() {
    let mut cluster = Cluster::new(2, 1, 0);
    cluster.nodes[0].path.restore_broken_paths([node_ref(1).id].into());
    assert_eq!(cluster.run(9 * SECOND, |cluster| count_broken(cluster) == 0), None);
    assert!(cluster.run(20 * SECOND, |cluster| count_broken(cluster) == 0).is_some());
}

#[test]
fn suspect_is_checked_at_once_in_a_large_cluster() {
    let mut cluster = Cluster::new(100, 1, 0);
    cluster.run(15 * SECOND, |_| false);
    cluster.passes = |_, to, size| size == 0 || to != 0;
    let suspect = node_ref(0).id;
    for number in 1..100 {
        cluster.nodes[number].path.probe_suspect(cluster.now, suspect);
        cluster.schedule(number);
    }
    cluster.run(5 * SECOND, |_| false);
    assert!(cluster.nodes[1..].iter().all(|node| node.path.broken_paths().contains(&suspect)));
}

#[test]
fn stopped_daemon_neither_breaks_nor_repairs_a_path() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.passes = |_, to, size| size == 0 || to != 1;
    cluster.run(30 * SECOND, |_| false);
    for number in [1, 2] {
        cluster.nodes[number].is_running = false;
        cluster.schedule(number);
    }
    cluster.run(60 * SECOND, |_| false);
    assert_eq!(cluster.nodes[0].path.broken_paths(), BTreeSet::from([node_ref(1).id]));
}

#[test]
fn address_that_answers_nothing_is_named() {
    check_findings(
        |from, to, _| from.min(to) != 0 || from.max(to) != 1,
        &[fault("address", 0, 1), fault("address", 1, 0)],
    );
}

#[test]
fn closed_firewall_of_one_host_is_found_in_a_large_cluster() {
    let mut cluster = Cluster::new(200, 1, 1);
    assert_eq!(cluster.run(90 * SECOND, |cluster| !cluster.nodes[7].path.findings().is_empty()), None);
    cluster.passes = |_, to, size| to != 7 || size == 0;
    let many = |cluster: &Cluster| cluster.nodes[7].path.findings().len() > 8;
    assert!(cluster.run(10 * SECOND, many).is_some(), "{:?}", cluster.faults());
    assert!(
        cluster.faults().iter().all(|(_, node, other)| [*node, *other].contains(&7)),
        "{:?}",
        cluster.faults()
    );
}

#[test]
fn lost_large_packets_are_found_with_the_size_that_passes() {
    let mut times = Vec::new();
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        cluster.run(60 * SECOND + seed * 777, |_| false);
        cluster.passes = |from, to, size| size <= 1400 || (from != 2 && to != 2);
        times.push(cluster.run(20 * SECOND, |cluster| !cluster.findings().is_empty()).expect("it is found"));
        let finding = cluster.findings().remove(0);
        assert_eq!(finding.code, "data-path-size");
        assert!(
            finding.what.contains("larger than 1350 bytes") && finding.fix.contains("mtu 1400"),
            "{finding:?}"
        );
        cluster.passes = |_, _, _| true;
        assert!(cluster.run(10 * SECOND, |cluster| cluster.findings().is_empty()).is_some(), "seed {seed}");
    }
    times.sort_unstable();
    assert!(*times.last().unwrap() <= 10 * SECOND, "{times:?}");
}

/// The longest time until somebody notices this fault in a cluster of this size.
fn longest_until_found(size: usize, passes: Passes) -> u64 {
    let times = (0..if size > 20 { 2 } else { 9 }).map(|seed| {
        let mut cluster = Cluster::new(size, seed, 0);
        // A short time after the start, and at any time within a round.
        cluster.run(11 * SECOND + seed * 777, |_| false);
        cluster.passes = passes;
        cluster.run(200 * SECOND, |cluster| !cluster.findings().is_empty()).expect("it is found")
    });
    times.max().unwrap_or_default()
}

#[test]
fn large_packets_lost_towards_one_host_are_found_in_any_cluster() {
    for size in [2, 3, 5, 17, 100] {
        let time = longest_until_found(size, |_, to, size| size <= 1400 || to != 1);
        let limit = if size > 17 { 11 } else { 10 };
        assert!(time <= limit * SECOND, "{size} nodes: {time} ms");
    }
}

/// A node sends one full-sized hello in nine seconds, so it takes as many rounds as there are other nodes.
#[test]
fn large_packets_lost_between_two_hosts_are_found_after_all_rounds() {
    for size in [2, 3, 5] {
        let time = longest_until_found(size, |from, to, size| size <= 1400 || (from, to) != (0, 1));
        assert!(time <= 10 * SECOND * (size as u64 - 1), "{size} nodes: {time} ms");
    }
}

#[test]
fn healthy_cluster_with_lost_packets_has_no_finding_for_an_hour() {
    for (size, hours) in [(2, 1), (3, 4), (20, 1)] {
        let mut cluster = Cluster::new(size, 7, 10);
        for _ in 0..hours * 3600 {
            cluster.run(SECOND, |_| false);
            assert_eq!(cluster.faults(), [], "{size} nodes after {} s", cluster.now / SECOND);
        }
    }
}

#[test]
fn considerable_loss_is_found_within_a_minute_and_gone_when_fixed() {
    let mut times = Vec::new();
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        cluster.run(60 * SECOND + seed * 777, |_| false);
        cluster.lossy = Some((2, 50));
        let after = cluster.run(180 * SECOND, |cluster| !cluster.findings().is_empty());
        times.push(after.expect("it is found"));
        let all = cluster.faults();
        assert!(
            all.iter().all(|(code, one, two)| code == "data-path-loss" && (*one == 2 || *two == 2)),
            "{all:?}"
        );
        cluster.lossy = None;
        let after = cluster.run(90 * SECOND, |cluster| cluster.findings().is_empty());
        assert!(after.is_some(), "seed {seed}: {:?} stayed", cluster.faults());
    }
    times.sort_unstable();
    assert!(times[times.len() * 3 / 4] <= 60 * SECOND, "{times:?}");
    println!("considerable loss is known after {times:?} ms");
}

#[test]
fn examination_finds_considerable_loss_with_its_direction() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        cluster.run(20 * SECOND + seed * 777, |_| false);
        cluster.lossy = Some((2, 50));
        cluster.examine();
        let joined = join_both_ends(cluster.findings());
        assert_eq!(joined.len(), 2, "seed {seed}: {joined:?}");
        assert!(joined.iter().all(|finding| finding.what.ends_with("to h2 are lost.")), "{joined:?}");
        cluster.lossy = None;
        cluster.examine();
        assert!(cluster.findings().is_empty(), "seed {seed}: {:?}", cluster.faults());
    }
}

/// Nothing arrives at the node, and its packets arrive only now and then. Gossip has not noticed that yet.
#[test]
fn examination_does_not_wait_for_a_node_that_is_cut_off() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        cluster.run(20 * SECOND + seed * 777, |_| false);
        cluster.passes = |_, to, _| to != 2;
        cluster.is_gossip_lost = true;
        (0..2).for_each(|number| {
            cluster.nodes[number].path.examine(cluster.now);
            cluster.schedule(number);
        });
        let is_done = |cluster: &Cluster| !cluster.nodes.iter().any(|node| node.path.is_examining());
        assert!(cluster.run(5 * SECOND, is_done).is_some(), "seed {seed}");
    }
}

#[test]
fn bytes_stay_within_the_bound_in_a_small_and_in_a_large_cluster() {
    // Lost hellos are sent again.
    for (size, loss_percent, seconds, limit) in
        [(2, 0, 600, 200), (3, 0, 600, 200), (3, 10, 600, 240), (200, 0, 180, 200)]
    {
        let mut cluster = Cluster::new(size, 3, loss_percent);
        cluster.run(60 * SECOND, |_| false);
        let before: Vec<u64> = cluster.nodes.iter().map(|node| node.sent_bytes).collect();
        cluster.run(seconds * SECOND, |_| false);
        let sent =
            cluster.nodes.iter().zip(before).map(|(node, before)| (node.sent_bytes - before) / seconds);
        let sent: Vec<u64> = sent.collect();
        let mean = sent.iter().sum::<u64>() / sent.len() as u64;
        assert!(mean <= limit, "{size} nodes, {loss_percent} %: {mean} B/s on average");
        assert!(sent.iter().all(|bytes| *bytes <= limit + 30), "{size} nodes: {:?} B/s", sent.iter().max());
        println!("{size} nodes, {loss_percent} % lost: {mean} B/s for each node");
    }
}

#[test]
fn paused_and_restarted_nodes_are_not_reported() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, seed, 0);
        cluster.run(60 * SECOND + seed * 777, |_| false);
        // The node is paused for a while, and then resumes.
        for pause in [500, 2 * SECOND, 30 * SECOND] {
            cluster.nodes[1].is_running = false;
            cluster.schedule(1);
            assert_eq!(
                cluster.run(pause, |cluster| !cluster.findings().is_empty()),
                None,
                "{:?}",
                cluster.faults()
            );
            cluster.nodes[1].is_running = true;
            cluster.schedule(1);
            assert_eq!(
                cluster.run(20 * SECOND, |cluster| !cluster.findings().is_empty()),
                None,
                "{:?}",
                cluster.faults()
            );
        }
        // The node has just restarted. It gossips already, but its networks are not there yet.
        let since_ms = cluster.now;
        for node in [0, 2] {
            cluster.nodes[node].lives.entry(node_ref(1).id).or_default().since_ms = since_ms;
        }
        cluster.passes = |from, to, _| from != 1 && to != 1;
        assert_eq!(cluster.run(9 * SECOND, |cluster| !cluster.nodes[0].path.findings().is_empty()), None);
    }
}

#[test]
fn examination_finds_a_fault_within_two_seconds() {
    let mut cluster = Cluster::new(50, 5, 0);
    cluster.run(60 * SECOND, |_| false);
    cluster.passes = |from, to, size| size == 0 || (from, to) != (3, 4);
    (0..50).for_each(|number| {
        cluster.nodes[number].path.examine(cluster.now);
        cluster.schedule(number);
    });
    let is_done = |cluster: &Cluster| !cluster.nodes.iter().any(|node| node.path.is_examining());
    assert!(cluster.run(2 * SECOND, is_done).is_some());
    assert_eq!(cluster.faults(), [fault("answers-lost", 3, 4), fault("silent", 4, 3)]);
    assert_eq!(join_both_ends(cluster.findings()).len(), 1);
}

fn answers(path: &mut DataPath, now: u64, frame: &[u8]) -> bool {
    path.receive(now, frame).is_some_and(|received| received.answer.is_some())
}

#[test]
fn unauthenticated_clients_and_floods_get_few_answers() {
    let mut cluster = Cluster::new(3, 1, 0);
    let mut hello = cluster.run_until_hello();
    let to = cluster.by_mac[&MacAddr(hello[..6].try_into().unwrap())];
    let path = &mut cluster.nodes[to].path;
    let answered = (0..10_000).filter(|_| answers(path, 9 * SECOND, &hello)).count();
    assert!((1..1_000).contains(&answered), "{answered}");
    assert!(answers(path, 20 * SECOND, &hello));
    hello[6..12].copy_from_slice(&[2, 0, 0, 0, 0, 9]);
    assert!(!answers(path, 30 * SECOND, &hello), "an unknown sender got an answer");
}

impl Cluster {
    fn run_until_hello(&mut self) -> Vec<u8> {
        self.run(10 * SECOND, |cluster| !cluster.packets.is_empty());
        match self.packets.pop_first() {
            Some((_, (_, Packet::Frame(bytes)))) => bytes,
            _ => panic!("no hello within ten seconds"),
        }
    }
}

proptest! {
    #[test]
    fn any_bytes_are_read_without_panic(bytes: Vec<u8>, version: u8, kind: u8) {
        let mut cluster = Cluster::new(2, 1, 0);
        let path = &mut cluster.nodes[0].path;
        let _ = path.receive(1, &bytes);
        let mut frame = [mac_for_id(node_ref(0).id).0, mac_for_id(node_ref(1).id).0].concat();
        frame.extend([0x88, 0xb5, version % 3, kind % 4]);
        frame.extend(bytes);
        let answer = path.receive(2, &frame).and_then(|received| received.answer);
        prop_assert!(answer.is_none_or(|answer| answer.len() <= 24 && version % 3 == 1 && kind % 4 == 1));
    }
}
