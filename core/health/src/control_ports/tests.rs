//! Tests the check of the control ports.

use super::*;
use alloc::format;

fn node(number: u8) -> NodeRef {
    NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") }
}

/// This node is 1. Node 2 is a manager.
struct World {
    ports: ControlPorts,
    now: u64,
    /// When other nodes were probed.
    asked: Vec<u64>,
    /// Whether attempts to connect to the manager succeed.
    connects: bool,
}

/// Returns the signs of life of a node at this time. `asked`: a probe was sent a moment ago.
type SignsAt = fn(now: u64, asked: bool, node: &NodeId) -> Signs;

impl World {
    fn new(others: u8) -> Self {
        let addr = |number: u8| IpAddr::from([10, 0, 0, number]);
        let member = |number: u8| Member {
            hostname: node(number).hostname,
            addr: addr(number),
            manager: (number == 2).then(|| SocketAddr::new(addr(2), 2377)),
        };
        let mut ports = ControlPorts::new(node(1), addr(1));
        ports.follow(addr(1), (2..2 + others).map(|number| (node(number).id, member(number))).collect());
        Self { ports, now: 100_000, asked: Vec::new(), connects: true }
    }

    /// Runs until there is a finding, and returns how long that took.
    fn run_until_found(&mut self, signs: SignsAt) -> Option<u64> {
        self.run_until(signs, |ports| !ports.findings().is_empty())
    }

    /// Runs until there is no finding, and returns how long that took.
    fn run_until_clear(&mut self, signs: SignsAt) -> Option<u64> {
        self.run_until(signs, |ports| ports.findings().is_empty())
    }

    fn run_until(&mut self, signs: SignsAt, done: impl Fn(&ControlPorts) -> bool) -> Option<u64> {
        let begun = self.now;
        while self.now < begun + 60_000 {
            self.now = self.ports.next_ms().expect("other nodes").max(self.now + 1);
            let (now, asked) =
                (self.now, self.asked.last().is_some_and(|at| at + 2 * PROBE_INTERVAL_MS >= self.now));
            for effect in self.ports.tick(self.now, &|node| signs(now, asked, node)) {
                match effect {
                    Effect::Ask(_) => self.asked.push(self.now),
                    Effect::Connect(node, _) => self.ports.connected(&node, self.connects),
                }
            }
            if done(&self.ports) {
                return Some(self.now - begun);
            }
        }
        None
    }

    fn codes(&self) -> Vec<String> {
        self.ports.findings().into_iter().map(|finding| finding.code).collect()
    }
}

/// Everything is healthy, and all signs are fresh.
fn healthy(now: u64, asked: bool, _: &NodeId) -> Signs {
    Signs {
        gossip_ms: Some(now),
        answered_ms: asked.then_some(now),
        other_ms: Some(now),
        round_trip: Some((now, 1)),
        ..Signs::default()
    }
}

#[test]
fn healthy_nodes_are_not_reported_even_if_probes_are_lost() {
    assert_eq!(World::new(3).run_until_found(healthy), None);
    let losing = |now, asked, node: &NodeId| Signs { missed_ms: Some(now), ..healthy(now, asked, node) };
    assert_eq!(World::new(3).run_until_found(losing), None);
}

#[test]
fn lost_gossip_is_found_with_its_direction() {
    let silent: SignsAt = |now, _, node| Signs {
        missed_ms: Some(now),
        gossip_ms: None,
        answered_ms: None,
        ..healthy(now, false, node)
    };
    let unheard: SignsAt = |now, _, node| Signs { gossip_ms: Some(now), ..silent_signs(now, node) };
    for (signs, code) in [(silent, GOSSIP_SILENT), (unheard, GOSSIP_LOST)] {
        let mut world = World::new(1);
        let after = world.run_until_found(signs);
        assert!(after.is_some_and(|after| after < 5_000), "{code}: {after:?}");
        assert_eq!(world.codes(), [code]);
        assert!(world.run_until_clear(healthy).is_some_and(|after| after < 10_000), "{code} stayed");
    }
}

/// The regular probes of a node that receives no gossip become rare, so they may fail for one node only.
#[test]
fn first_silent_node_reveals_the_other_silent_nodes() {
    let deaf: SignsAt = |now, _, other| Signs {
        missed_ms: (*other == node(2).id).then_some(now),
        gossip_ms: None,
        ..silent_signs(now, other)
    };
    let mut world = World::new(3);
    let after = world.run_until(deaf, |ports| ports.findings().len() == 3);
    assert!(after.is_some_and(|after| after < 4_000), "{after:?}");
    assert_eq!(world.codes(), [GOSSIP_SILENT; 3]);
}

#[test]
fn one_silent_node_causes_one_probe_of_each_healthy_node() {
    let signs = |now: u64, other: &NodeId| {
        if *other == node(2).id {
            Signs { gossip_ms: None, ..silent_signs(now, other) }
        } else {
            healthy(now, true, other)
        }
    };
    let World { mut ports, mut now, .. } = World::new(3);
    let mut asked = Vec::new();
    while now < 160_000 {
        now = ports.next_ms().expect("other nodes").max(now + 1);
        asked.extend(ports.tick(now, &|other| signs(now, other)));
    }
    let count = |number| asked.iter().filter(|effect| **effect == Effect::Ask(node(number).id)).count();
    assert_eq!((count(3), count(4), ports.findings().len()), (1, 1, 1));
}

/// A node that does not get this node's messages sends only its own probes, some at a time.
#[test]
fn direction_is_found_although_the_other_node_rarely_sends() {
    const PERIOD_MS: u64 = RETRY_MS + 2_000;
    for phase in (0..PERIOD_MS).step_by(500) {
        let (mut world, begun) = (World::new(1), 100_000);
        let mut silent_since = None;
        while world.now < begun + 60_000 {
            world.now = world.ports.next_ms().expect("other nodes").max(world.now + 1);
            // The other node sends during the first 1.6 s of each period. `last` is the time of its latest message.
            let turn = (world.now + phase) / PERIOD_MS * PERIOD_MS;
            let last = (turn + 1_600).min(world.now + phase) - phase;
            world
                .ports
                .tick(world.now, &|node| Signs { gossip_ms: Some(last), ..silent_signs(world.now, node) });
            let is_wrong = world.codes() == [GOSSIP_SILENT];
            silent_since = is_wrong.then(|| silent_since.unwrap_or(world.now));
            assert!(silent_since.is_none_or(|since| world.now < since + RETRY_MS + 2_000), "phase {phase}");
        }
        assert_eq!(world.codes(), [GOSSIP_LOST], "phase {phase}");
    }
}

fn silent_signs(now: u64, node: &NodeId) -> Signs {
    Signs { missed_ms: Some(now), answered_ms: None, ..healthy(now, false, node) }
}

#[test]
fn dead_node_is_not_reported_and_is_probed_less_and_less() {
    let dead: SignsAt = |now, _, _| Signs { missed_ms: Some(now), is_doubted: true, ..Signs::default() };
    let mut world = World { connects: false, ..World::new(1) };
    assert_eq!(world.run_until_found(dead), None);
    let first = world.asked.len();
    assert_eq!(world.run_until_found(dead), None);
    assert!(world.asked.len() < 2 * first, "{first} probes, then {}", world.asked.len() - first);
}

#[test]
fn new_node_is_not_reported() {
    let new: SignsAt = |now, _, node| Signs { since_ms: now, ..silent_signs(now, node) };
    assert_eq!(World { connects: false, ..World::new(1) }.run_until_found(new), None);
}

#[test]
fn manager_that_lives_but_cannot_be_connected_to_is_found() {
    let mut world = World { connects: false, ..World::new(2) };
    assert!(world.run_until_found(healthy).is_some());
    assert_eq!(world.codes(), ["manager-port"]);
    world.connects = true;
    assert!(world.run_until_clear(healthy).is_some_and(|after| after < 10_000));
    world.connects = false;
    let lost: SignsAt = |now, asked, node| Signs { lost_ms: Some(now), ..healthy(now, asked, node) };
    assert!(
        world.run_until_found(lost).is_some_and(|after| after < 3_000),
        "a failed session causes an attempt"
    );
}

#[test]
fn one_slow_path_is_found_but_neither_distance_nor_a_busy_host() {
    let of = |number: u8| node(number).id;
    let slow: SignsAt = |now, asked, node| {
        let is_far = *node == NodeId::from_random([3; 16]) && now > 130_000;
        Signs { round_trip: Some((now, if is_far { 200 } else { 2 })), ..healthy(now, asked, node) }
    };
    let mut world = World::new(3);
    assert!(world.run_until_found(slow).is_some());
    let finding = world.ports.findings().remove(0);
    assert_eq!((finding.code.as_str(), finding.other.map(|other| other.id)), ("round-trip", Some(of(3))));
    let distant: SignsAt = |now, asked, node| {
        let is_far = *node == NodeId::from_random([3; 16]);
        Signs { round_trip: Some((now, if is_far { 250 } else { 2 })), ..healthy(now, asked, node) }
    };
    assert_eq!(World::new(3).run_until_found(distant), None, "a distant node was reported");
    let busy: SignsAt = |now, asked, node| {
        let took = if now > 130_000 { 300 } else { 2 };
        Signs { round_trip: Some((now, took)), ..healthy(now, asked, node) }
    };
    assert_eq!(World::new(3).run_until_found(busy), None, "round trips are long because this node is busy");
}

#[test]
fn examination_tries_everything_at_once() {
    let mut world = World::new(3);
    world.ports.examine(world.now);
    assert!(world.ports.is_examining());
    let begun = world.now;
    while world.ports.is_examining() && world.now < begun + 5_000 {
        world.now += 50;
        for effect in world.ports.tick(world.now, &|node| healthy(begun + 1, true, node)) {
            if let Effect::Connect(node, _) = effect {
                world.ports.connected(&node, true);
            }
        }
    }
    assert!(world.now < begun + 1_000, "{}", world.now - begun);
}

/// Runs an examination to its end, and returns how long that took.
fn examine(world: &mut World, signs: SignsAt) -> u64 {
    world.ports.examine(world.now);
    let begun = world.now;
    let took = world.run_until(signs, |ports| !ports.is_examining());
    assert!(took.is_some(), "still examining after {} ms", world.now - begun);
    took.unwrap_or_default()
}

#[test]
fn examination_sees_that_a_blocked_port_is_open_again() {
    let mut world = World { connects: false, ..World::new(2) };
    examine(&mut world, healthy);
    assert_eq!(world.codes(), ["manager-port"]);
    world.connects = true;
    examine(&mut world, healthy);
    assert!(world.codes().is_empty(), "{:?}", world.codes());
}

#[test]
fn attempt_that_began_before_the_examination_does_not_count() {
    let mut world = World::new(1);
    // The attempt is under way when the port is blocked.
    let begun = world.ports.tick(world.now, &|node| healthy(world.now, true, node));
    assert!(begun.iter().any(|effect| matches!(effect, Effect::Connect(..))), "{begun:?}");
    world.ports.examine(world.now);
    world.ports.connected(&node(2).id, true);
    world.connects = false;
    assert!(world.run_until(healthy, |ports| !ports.is_examining()).is_some());
    assert_eq!(world.codes(), ["manager-port"]);
}

#[test]
fn dead_node_does_not_delay_an_examination() {
    let dead: SignsAt = |_, _, _| Signs { is_doubted: true, ..Signs::default() };
    let took = examine(&mut World { connects: false, ..World::new(3) }, dead);
    assert!(took <= 1_500, "{took} ms");
}
