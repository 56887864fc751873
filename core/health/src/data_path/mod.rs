//! Checks the data path between this node and others: through the same UDP port, firewalls and tunnels as the packets
//! of containers, on a network that only swarmd uses.
//!
//! A node sends small frames (hellos) to others, and from time to time one of the full size of their networks' MTU.
//! Each node answers hellos of nodes that it knows. `path.rs` says how often a hello must be missed to count
//! as a fault. A fault is gone with the first answer. No fault of a node is reported in the first seconds after it has
//! started, or after the first network that it shares with this one was created. `loss.rs` measures how many packets
//! are lost if only some are.
//!
//! The cost does not grow with the cluster. A node probes at most 16 peers at a time: half of them stay, and half
//! change every minute. Small hellos are spread over time, and full-sized ones are sent in rounds (`rounds.rs`). If
//! something seems wrong with one path, all of these peers are tested at once, so a fault of a whole host shows within
//! seconds in a large cluster too.
//!
//! This module has no clock and no sockets. The caller passes in the time, received frames and what gossip knows, and
//! carries out the effects.

mod broken;
mod findings;
mod frame;
mod join;
mod loss;
mod path;
mod rounds;

use crate::{Finding, Misconfiguration, NodeRef};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use broken::BrokenPaths;
use core::net::IpAddr;
use core::time::Duration;
use frame::{ETHERNET_HEADER, Frame, Kind, Message, SMALL};
use loss::Arrivals;
use path::{Path, Turn};
use rounds::Rounds;
use swarm_model::{MacAddr, NodeId, TokenBucket, TokenRate, mac_for_id};

pub(crate) use findings::{ADDRESS, ANSWERS_LOST, DROPPED_HERE, ROUTE, SETTING, SILENT};
pub use frame::ETHERTYPE;
pub use join::{JoinCheck, JoinStep};
pub(crate) use loss::LOSS;
pub use path::{AddressTest, Life};

/// The maximum number of nodes that are probed regularly at a time.
const MAX_PROBED: usize = 16;
/// How many of the probed nodes are never rotated out.
const FIXED_PEERS: usize = 8;
/// How often the other probed nodes are replaced.
const ROTATION_MS: u64 = 60_000;
/// The maximum number of nodes that are probed for an examination.
const MAX_EXAMINED: usize = 64;
/// The pause between two contacts with a node is this long, times the number of probed nodes.
const PAUSE_EACH_MS: u64 = 3_700;
const MIN_PAUSE_MS: u64 = 4_000;
/// A random part of the pause, so that two nodes do not probe each other at the same time.
const JITTER_MS: u64 = 500;
/// How long a node may be silent after its start, or after the first shared network was created.
const GRACE_MS: u64 = 10_000;
/// The maximum number of hellos that are answered per second. It is also the largest burst.
const MAX_ANSWERS: u64 = 512;
const ANSWER_RATE: TokenRate = TokenRate::per_second(MAX_ANSWERS, MAX_ANSWERS);

/// This node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Here {
    pub node: NodeRef,
    /// Its data-path address.
    pub addr: IpAddr,
    /// The UDP port of VXLAN.
    pub port: u16,
    /// The bytes that VXLAN adds to a packet between nodes.
    pub overhead: u16,
    /// The interface that has the data-path address; empty if none has it.
    pub interface: String,
}

/// A node that shares a network with this one, or is its neighbor in the ring of node IDs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub hostname: String,
    /// Its data-path address.
    pub addr: IpAddr,
    /// Gossip reaches the node at another address, so gossip says nothing about `addr`.
    pub is_separate: bool,
    /// The largest packet that a network shared with the node promises to carry.
    pub full_size: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    Send(Vec<u8>),
    /// Probe the node through gossip.
    Ask(NodeId),
    /// Find out whether the node's data-path address answers anything, and call [`DataPath::address_tested`].
    TestAddress(NodeId),
    /// Send this frame to the node, find out whether this host drops it, and call [`DataPath::sending_tested`].
    TestSending(NodeId, Vec<u8>),
}

/// A frame of another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    pub from: NodeId,
    /// To be sent at once.
    pub answer: Option<Vec<u8>>,
}

/// Another node's report about a hello from this node.
struct Answer {
    probe: u32,
    turn: u8,
    arrived_size: u16,
    /// How many hellos of this probe the node has counted; 0 if unknown.
    arrived_hellos: u8,
}

struct KnownPeer {
    peer: Peer,
    /// Since when the node is checked with these values.
    since_ms: u64,
    /// Counts the hellos that have arrived from it.
    arrivals: Arrivals,
}

pub struct DataPath {
    here: Here,
    mac: MacAddr,
    nodes: BTreeMap<NodeId, KnownPeer>,
    by_mac: BTreeMap<MacAddr, NodeId>,
    /// The nodes that are probed.
    paths: BTreeMap<NodeId, Path>,
    /// When the probed nodes are chosen again.
    next_rotation_ms: u64,
    rounds: Rounds,
    broken: BrokenPaths,
    answers: TokenBucket<Duration>,
    random: Random,
}

impl DataPath {
    /// `seed` should differ between nodes.
    pub fn new(here: Here, seed: u64) -> Self {
        Self {
            mac: mac_for_id(here.node.id),
            here,
            nodes: BTreeMap::new(),
            by_mac: BTreeMap::new(),
            paths: BTreeMap::new(),
            next_rotation_ms: 0,
            rounds: Rounds::new(),
            broken: BrokenPaths::default(),
            answers: TokenBucket::default(),
            random: Random(seed),
        }
    }

    /// Sets this node's addresses and the nodes to check. `now` is monotonic time, and `unix_ms` is the same instant in Unix time.
    pub fn follow(&mut self, (now, unix_ms): (u64, u64), here: Here, peers: BTreeMap<NodeId, Peer>) {
        let is_here_unchanged = here == self.here;
        self.here = here;
        let before = core::mem::take(&mut self.nodes);
        for (id, peer) in peers {
            let earlier = before.get(&id).filter(|known| is_here_unchanged && known.peer == peer);
            let since_ms = earlier.map_or(now, |known| known.since_ms);
            let arrivals = before.get(&id).map(|known| known.arrivals).unwrap_or_default();
            self.nodes.insert(id, KnownPeer { peer, since_ms, arrivals });
        }
        let Self { nodes, paths, .. } = self;
        // If a node is new or its values have changed, its `since_ms` is now. Its path is then tested from the start.
        paths.retain(|id, _| nodes.get(id).is_some_and(|known| known.since_ms != now));
        self.broken.retain(|id| self.nodes.contains_key(id));
        self.by_mac = self.nodes.keys().map(|id| (mac_for_id(*id), *id)).collect();
        if let Some(largest) = self.nodes.values().map(|known| known.peer.full_size).max() {
            let bytes = self.here.bytes_on_wire(largest);
            // In a large cluster this node also answers nodes that it does not probe.
            // A tenth is added to the budget for those answers.
            let answer_bytes = if self.nodes.len() > MAX_PROBED { bytes / 10 } else { 0 };
            self.rounds.follow(now, unix_ms, bytes + answer_bytes);
        }
        self.fill(now);
    }

    /// When `tick` has to be called next; `None` if there is nothing to do.
    pub fn next_ms(&self) -> Option<u64> {
        let has_idle_path = self.paths.values().any(Path::is_idle);
        let round_ms = has_idle_path.then_some(self.rounds.due_ms);
        let rotation_ms = (self.nodes.len() > MAX_PROBED).then_some(self.next_rotation_ms);
        self.paths.values().map(Path::next_ms).chain(round_ms).chain(rotation_ms).min()
    }

    /// Does what is due. `life` returns what gossip knows about a node.
    pub fn tick(&mut self, now: u64, life: &dyn Fn(&NodeId) -> Life) -> Vec<Effect> {
        if now >= self.next_rotation_ms {
            self.rotate_peers(now);
        }
        self.begin_probes(now);
        let pause = self.pause();
        let mut turns: Vec<(NodeId, Turn)> = Vec::new();
        for (id, path) in self.paths.iter_mut().filter(|(_, path)| path.is_probing()) {
            let Some(known) = self.nodes.get(id) else { continue };
            let life = life(id);
            let can_miss = now >= known.since_ms.max(life.since_ms) + GRACE_MS;
            match path.turn(now, &life, can_miss, self.here.overhead) {
                Some(turn) => turns.push((*id, turn)),
                // The next hello is not due yet.
                None if path.is_probing() => {}
                // The probe has just ended.
                None => path.postpone(now, pause + self.random.below(JITTER_MS)),
            }
            if path.fault.is_some() {
                self.broken.record_fault(*id);
            }
        }
        if turns.iter().any(|(_, turn)| turn.is_suspicious) {
            self.paths.values_mut().for_each(|path| path.hurry(now));
        }
        let mut effects: Vec<Effect> =
            turns.into_iter().flat_map(|(id, turn)| self.effects(now, id, &turn)).collect();
        for (id, path) in &mut self.paths {
            if let Some((probe, turn)) = path.loss.turn(now) {
                let message = Message { kind: Kind::Hello, probe, turn, unanswered: 0 };
                let frame = Frame { to: mac_for_id(*id), from: self.mac, message, size: SMALL };
                effects.push(Effect::Send(frame.encode()));
            }
        }
        effects
    }

    fn effects(&mut self, now: u64, id: NodeId, turn: &Turn) -> Vec<Effect> {
        let Some(path) = self.paths.get(&id) else { return Vec::new() };
        let message = Message {
            kind: Kind::Hello,
            probe: path.probe_number(),
            turn: turn.index,
            unanswered: turn.unanswered,
        };
        let (to, from) = (mac_for_id(id), self.mac);
        let hello = |size: &u16| Effect::Send(Frame { to, from, message, size: *size }.encode());
        let mut effects: Vec<Effect> = turn.sizes.iter().map(hello).collect();
        // Tests that an operator has asked for do not delay the regular ones.
        if !path.is_examined() {
            // A repeated hello counts twice, to cover the gossip probe that is sent with it.
            let times = if turn.index == 0 { 1 } else { 2 };
            for size in turn.sizes.iter().filter(|size| **size > SMALL) {
                self.rounds.record_sent(now, times * self.here.bytes_on_wire(*size));
            }
        }
        let is_separate = self.nodes.get(&id).is_some_and(|known| known.peer.is_separate);
        if turn.ask {
            effects.push(Effect::Ask(id));
        }
        if turn.test {
            if is_separate {
                effects.push(Effect::TestAddress(id));
            }
            effects.push(Effect::TestSending(id, Frame { to, from, message, size: SMALL }.encode()));
        }
        effects
    }

    fn begin_probes(&mut self, now: u64) {
        let full_size_target = if now >= self.rounds.due_ms { self.partner(now) } else { None };
        if full_size_target.is_some() {
            self.rounds.choose_next(now);
        }
        for (id, path) in
            self.paths.iter_mut().filter(|(_, path)| !path.is_probing() && !path.loss.is_running())
        {
            let is_full_size_target = full_size_target == Some(*id);
            if is_full_size_target || now >= path.due_ms {
                // If large packets are lost, every probe tests whether they still are.
                let tests_full_size = is_full_size_target || path.largest.is_some();
                let full =
                    if tests_full_size { self.nodes.get(id).map(|known| known.peer.full_size) } else { None };
                path.begin_probe(now, self.random.next(), full);
            }
        }
    }

    /// Chooses the node that gets this round's full-sized hello, and adds it to the probed nodes. If it is being probed
    /// or has a fault, returns the idle node that has gone longest without a full-sized hello.
    fn partner(&mut self, now: u64) -> Option<NodeId> {
        let others = || self.nodes.iter().filter(|(_, known)| self.here.can_send_to(&known.peer));
        // This node's position among all nodes, sorted by ID.
        let own_rank = others().filter(|(id, _)| **id < self.here.node.id).count();
        let index = self.rounds.partner(now, own_rank, others().count());
        let partner = others().nth(index).map(|(id, _)| *id)?;
        self.add(now, partner);
        if self.paths.get(&partner).is_some_and(Path::is_idle) {
            return Some(partner);
        }
        let idle = self.paths.iter().filter(|(_, path)| path.is_idle());
        idle.min_by_key(|(_, path)| path.full_ms).map(|(id, _)| *id)
    }

    /// Takes a frame from the network. `None` unless it is a hello or an answer to this node, from a node that this one
    /// knows.
    pub fn receive(&mut self, now: u64, bytes: &[u8]) -> Option<Received> {
        let frame = Frame::decode(bytes).filter(|frame| frame.to == self.mac)?;
        let id = *self.by_mac.get(&frame.from)?;
        // A path that recovers is probed often, also in a large cluster.
        let pause = if self.broken.contains(&id) { MIN_PAUSE_MS } else { self.pause() };
        let pause = pause + self.random.below(JITTER_MS);
        if let Some(path) = self.paths.get_mut(&id) {
            path.heard_ms = Some(now);
        }
        let answer = match frame.message.kind {
            Kind::Hello => {
                self.receive_hello(now, id, &frame.message, pause);
                self.answer_hello(now, id, &frame)
            }
            Kind::Answer { arrived: arrived_size } => {
                // In an answer, the field `unanswered` counts the hellos that have arrived: see `Message`.
                let Message { probe, turn, unanswered: arrived_hellos, .. } = frame.message;
                self.receive_answer(now, id, Answer { probe, turn, arrived_size, arrived_hellos }, pause);
                None
            }
        };
        Some(Received { from: id, answer })
    }

    /// `pause`: the time until the next probe, if this answer ends the current one.
    fn receive_answer(&mut self, now: u64, from: NodeId, answer: Answer, pause: u64) {
        let Answer { probe, turn, arrived_size, arrived_hellos } = answer;
        let Some(path) = self.paths.get_mut(&from) else { return };
        path.loss.answered(now, (probe, turn), arrived_hellos);
        let is_examined = path.is_examined();
        let is_probe_over = path.answered(probe, turn, arrived_size);
        if path.fault.is_none() {
            self.broken.record_answer(now, &from);
        }
        if !is_probe_over {
            return;
        }
        path.postpone(now, pause);
        // Turns count from 0, so all earlier ones went unanswered. If large packets are known to be lost, that explains them.
        let lost_hellos = turn;
        let loses_large_packets = path.largest.is_some();
        let is_test_due = !loses_large_packets && path.loss.record_probe(now, lost_hellos);
        if is_test_due || (is_examined && path.is_loss_examined) {
            path.loss.begin(now, self.random.next(), is_examined);
        }
    }

    /// `pause`: the time until the next probe, if this hello makes a probe unnecessary.
    fn receive_hello(&mut self, now: u64, from: NodeId, hello: &Message, pause: u64) {
        if hello.unanswered > 1 {
            // The sender has repeated its hello without getting an answer, so this node tests the path too.
            self.hurry(now, from);
        } else if hello.unanswered == 0
            && !self.broken.contains(&from)
            && let Some(path) = self.paths.get_mut(&from)
            && path.is_idle()
            && path.largest.is_none()
        {
            // The sender's probe tests the path for both nodes, so this node's own can wait. That does not hold while
            // large packets are lost (`largest` is set), because only an own probe shows whether they still are.
            path.postpone(now, pause);
        }
    }

    /// Counts a hello, and returns the frame that answers it. `None` if the rate limit forbids an answer.
    fn answer_hello(&mut self, now: u64, from: NodeId, hello: &Frame) -> Option<Vec<u8>> {
        let Message { probe, turn, .. } = hello.message;
        let may_answer = self.answers.try_take(1, ANSWER_RATE, Duration::from_millis(now));
        let arrived_hellos = self.nodes.get_mut(&from)?.arrivals.add(probe, may_answer);
        let message =
            Message { kind: Kind::Answer { arrived: hello.size }, probe, turn, unanswered: arrived_hellos };
        let answer = Frame { to: hello.from, from: self.mac, message, size: SMALL };
        may_answer.then(|| answer.encode())
    }

    /// Probes a node soon. If the node seems to miss this node's messages, the probe shows which direction is
    /// broken.
    pub fn hurry(&mut self, now: u64, node: NodeId) {
        if self.paths.contains_key(&node) || self.paths.len() < MAX_EXAMINED {
            self.probe_suspect(now, node);
        }
    }

    /// Like [`Self::hurry`], however many nodes are probed already.
    pub fn probe_suspect(&mut self, now: u64, node: NodeId) {
        if self.nodes.get(&node).is_some_and(|known| self.here.can_send_to(&known.peer)) {
            self.paths.entry(node).or_default().hurry(now);
        }
    }

    /// Takes the result of [`Effect::TestAddress`].
    pub fn address_tested(&mut self, node: &NodeId, result: AddressTest) {
        if let Some(path) = self.paths.get_mut(node) {
            path.address = Some(result);
        }
    }

    /// Takes the second result of [`Effect::TestSending`]: a setting of this host that drops packets to or from the
    /// node, if the caller has found one.
    pub fn settings_tested(&mut self, node: &NodeId, found: Option<Misconfiguration>) {
        if let Some(path) = self.paths.get_mut(node) {
            path.misconfiguration = found;
        }
    }

    /// Takes the result of [`Effect::TestSending`].
    pub fn sending_tested(&mut self, node: &NodeId, is_dropped: bool) {
        if let Some(path) = self.paths.get_mut(node) {
            path.is_dropped_here = is_dropped;
        }
    }

    /// Probes all nodes at once, and in both sizes; in a large cluster only some, but more than usual. Probes that began
    /// before do not count.
    pub fn examine(&mut self, now: u64) {
        let more = MAX_EXAMINED.saturating_sub(self.paths.len());
        self.add_random(now, more);
        let fixed_peers = self.fixed_peers();
        for (id, path) in &mut self.paths {
            let Some(known) = self.nodes.get(id) else { continue };
            path.begin_probe(now, self.random.next(), None);
            path.examine(known.peer.full_size);
            path.is_loss_examined = fixed_peers.contains(id) || path.loss.is_suspected();
        }
    }

    /// True while the result of an examination is not complete.
    pub fn is_examining(&self) -> bool {
        self.paths.values().any(Path::is_examined)
    }

    /// The current findings.
    pub fn findings(&self) -> Vec<Finding> {
        let finding_of = |(id, path): (&NodeId, &Path)| {
            let peer = &self.nodes.get(id)?.peer;
            let other = NodeRef { id: *id, hostname: peer.hostname.clone() };
            match (path.fault, path.largest) {
                (Some(fault), _) => {
                    let setting = path.misconfiguration.as_ref();
                    Some(findings::all_lost(&self.here, other, peer, (fault, setting)))
                }
                (None, Some(largest)) => Some(findings::large_lost(&self.here, other, peer, largest)),
                (None, None) => path.loss.finding(&self.here, other, peer),
            }
        };
        self.paths.iter().filter_map(finding_of).collect()
    }

    /// The nodes that new connections should avoid: see `broken.rs`.
    pub fn broken_paths(&self) -> BTreeSet<NodeId> {
        self.broken.nodes()
    }

    /// Takes over earlier results. These paths count as broken until they have recovered.
    pub fn restore_broken_paths(&mut self, nodes: BTreeSet<NodeId>) {
        nodes.into_iter().for_each(|node| self.broken.record_fault(node));
    }

    /// How many nodes are probed regularly.
    fn probed_count(&self) -> u64 {
        self.paths.len().min(MAX_PROBED) as u64
    }

    /// The pause between two contacts with a node.
    fn pause(&self) -> u64 {
        (PAUSE_EACH_MS * self.probed_count()).max(MIN_PAUSE_MS)
    }

    /// Replaces half of the probed nodes.
    fn rotate_peers(&mut self, now: u64) {
        self.next_rotation_ms = now + ROTATION_MS;
        if self.nodes.len() > MAX_PROBED {
            let fixed_peers = self.fixed_peers();
            self.paths.retain(|id, path| fixed_peers.contains(id) || !path.is_healthy() || path.is_probing());
            self.fill(now);
        }
    }

    /// Adds nodes until enough are probed.
    fn fill(&mut self, now: u64) {
        for id in self.fixed_peers().into_iter().chain(self.broken.nodes()) {
            self.add(now, id);
        }
        self.add_random(now, MAX_PROBED.saturating_sub(self.paths.len()));
    }

    fn add(&mut self, now: u64, id: NodeId) {
        let due_ms = now + self.random.below(self.pause());
        self.paths.entry(id).or_insert_with(|| Path::due_at(due_ms));
    }

    fn add_random(&mut self, now: u64, count: usize) {
        let is_new = |(id, known): &(&NodeId, &KnownPeer)| {
            !self.paths.contains_key(*id) && self.here.can_send_to(&known.peer)
        };
        let mut others: Vec<NodeId> = self.nodes.iter().filter(is_new).map(|(id, _)| *id).collect();
        for _ in 0..count.min(others.len()) {
            let at = self.random.below(others.len() as u64) as usize;
            let id = others.swap_remove(at);
            self.add(now, id);
        }
    }

    /// The probed nodes that are never rotated out. If A chooses B here, B usually chooses A too, so that one probe
    /// serves both.
    fn fixed_peers(&self) -> BTreeSet<NodeId> {
        // A hash of the XOR of both MACs, so both nodes compute the same distance.
        let distance = |mac: &MacAddr| {
            let both = mac.0.iter().zip(self.mac.0).fold(0, |all, (a, b)| all << 8 | u64::from(a ^ b));
            Random(both).next()
        };
        let nodes = self
            .by_mac
            .iter()
            .filter(|(_, id)| self.nodes.get(id).is_some_and(|known| self.here.can_send_to(&known.peer)));
        let mut nearest: Vec<(u32, NodeId)> = nodes.map(|(mac, id)| (distance(mac), *id)).collect();
        nearest.sort_unstable();
        nearest.into_iter().take(FIXED_PEERS).map(|(_, id)| id).collect()
    }
}

impl Here {
    /// The bytes that a frame of this size needs between the nodes, with the outer Ethernet header.
    fn bytes_on_wire(&self, size: u16) -> u64 {
        u64::from(size) + u64::from(self.overhead) + ETHERNET_HEADER as u64
    }

    fn can_send_to(&self, peer: &Peer) -> bool {
        let is_host = !peer.addr.is_unspecified() && !peer.addr.is_multicast();
        is_host && peer.addr.is_ipv4() == self.addr.is_ipv4() && peer.addr != self.addr
    }
}

/// SplitMix64. It spreads probes over time and distinguishes them; no secret depends on it.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 32) as u32
    }

    fn below(&mut self, limit: u64) -> u64 {
        u64::from(self.next()) % limit.max(1)
    }
}
