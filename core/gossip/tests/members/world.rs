//! A simulated network with its members and one clock, all derived from one seed.
//!
//! Messages are not encrypted here. The size that sealing adds to a packet is counted.

use crate::protocol::{Protocol, everybody};
use crate::streams::Streams;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::SocketAddr;
use std::sync::Arc;
use swarm_gossip::frame::{HEADER_BYTES, TAG_BYTES};
use swarm_gossip::{Effect, Number, Roster, Settings, Verdict};

/// Bytes that IPv4, UDP and sealing add to a message.
const OVERHEAD: usize = 20 + 8 + HEADER_BYTES + TAG_BYTES;
/// The order of events within one millisecond. Events that waited for a starved member come first, and of those its
/// timers before messages.
const TIMERS: u8 = 0;
const ARRIVED: u8 = 1;
const IN_TIME: u8 = 2;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Wake { member: usize, run: u32 },
    Deliver { to: usize, from: usize, message: Vec<u8> },
    StreamOpened { member: usize, with: usize, stream: u64 },
    StreamMessage { to: usize, from: usize, stream: u64, message: Vec<u8> },
}

pub struct Member<M> {
    pub protocol: M,
    pub running: bool,
    /// The member gets no CPU time until then.
    pub starved_until: u64,
    /// The member is starved now and then, so declaring it dead may be right.
    pub starves: bool,
    /// Datagrams to the member are lost; streams work.
    pub deaf: bool,
    /// A copy of the member has gossiped in a later run. The others drop what the member seals until it begins a run
    /// later than that.
    pub outdated: bool,
    /// How far the member's clock is ahead of the simulation's.
    pub clock_ahead: u64,
    /// Packets pass only between members on the same island.
    pub island: usize,
    /// Members whose own probe of this one failed.
    pub missed_by: BTreeSet<usize>,
    /// How many members it has heard of.
    pub met: usize,
    /// Its verdict on each member that it does not consider alive.
    doubted: BTreeMap<usize, Verdict>,
    run: u32,
    wakes_at: u64,
}

pub struct World<M> {
    pub now: u64,
    pub members: Vec<Member<M>>,
    /// How many packets in a thousand are lost.
    pub lost: u32,
    /// Datagrams from the first member of a pair to the second are lost.
    pub broken_paths: BTreeSet<(usize, usize)>,
    /// How many packets in a thousand arrive twice.
    pub doubled: u32,
    pub packets: u64,
    pub bytes: u64,
    /// How often a running, reachable member was declared dead by another.
    pub false_deaths: u64,
    pub seed: u64,
    pub streams: Streams,
    settings: Settings,
    roster: Arc<Roster>,
    rng: SmallRng,
    /// Events, ordered by their time, their class (such as `TIMERS`), and the order in which they were queued.
    queue: BinaryHeap<Reverse<(u64, u8, u64, Event)>>,
    events_queued: u64,
    /// Packets recorded on the way, for replaying them later.
    pub kept: Option<Vec<(usize, usize, Vec<u8>)>>,
}

pub fn number(member: usize) -> Number {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&(member as u64 + 1).to_be_bytes());
    Number(bytes)
}

fn index(number: Number) -> usize {
    usize::try_from(u128::from_be_bytes(number.0)).unwrap() - 1
}

pub fn addr(member: usize) -> SocketAddr {
    let [_, a, b, c] = (member as u32 + 1).to_be_bytes();
    SocketAddr::from(([10, a, b, c], 7946))
}

impl<M: Protocol> World<M> {
    /// Members that start within one second. The roster of each lists all of them.
    pub fn new(members: usize, settings: Settings, seed: u64) -> Self {
        let mut world = Self::empty(settings, seed);
        (0..members).for_each(|_| world.add());
        world.settle_in(&|_, _| ());
        world
    }

    /// Members that have known each other for long. How they learned of each other is neither simulated nor counted
    /// as traffic.
    pub fn settled(members: usize, settings: Settings, seed: u64) -> Self {
        let mut world = Self::empty(settings, seed);
        (0..members).for_each(|_| world.add());
        let all = everybody(members);
        world.settle_in(&|member, protocol| protocol.learn_all(0, (member + 1) % members, &all));
        world
    }

    pub fn empty(settings: Settings, seed: u64) -> Self {
        Self {
            now: 0,
            members: Vec::new(),
            lost: 0,
            broken_paths: BTreeSet::new(),
            doubled: 0,
            packets: 0,
            bytes: 0,
            false_deaths: 0,
            seed,
            streams: Streams::default(),
            settings,
            roster: Arc::default(),
            rng: SmallRng::seed_from_u64(seed),
            queue: BinaryHeap::new(),
            events_queued: 0,
            kept: None,
        }
    }

    /// Adds a member that is on nobody's roster yet.
    pub fn add(&mut self) {
        let member = self.members.len();
        let protocol = M::new(member, 1, self.rng.random(), &self.settings);
        let new = Member {
            protocol,
            running: true,
            starved_until: 0,
            starves: false,
            deaf: false,
            outdated: false,
            clock_ahead: 0,
            island: 0,
            missed_by: BTreeSet::new(),
            met: 0,
            doubted: BTreeMap::new(),
            run: 1,
            wakes_at: u64::MAX,
        };
        self.members.push(new);
        self.members[member].starved_until = self.now + self.rng.random_range(0..1000);
    }

    /// Gives every member the roster and runs `prepare` on it, on all CPUs: for ten thousand members that is a
    /// hundred million entries.
    fn settle_in(&mut self, prepare: &(impl Fn(usize, &mut M) + Sync)) {
        self.list_all();
        let (now, roster) = (self.now, &self.roster);
        let share = self.members.len().div_ceil(std::thread::available_parallelism().map_or(1, usize::from));
        let settle = |member: usize, of: &mut Member<M>| {
            let effects = of.protocol.set_roster(now, roster);
            prepare(member, &mut of.protocol);
            effects
        };
        let effects: Vec<Vec<Effect>> = std::thread::scope(|scope| {
            let parts = self.members.chunks_mut(share.max(1)).enumerate();
            let threads: Vec<_> = parts
                .map(|(part, some)| {
                    let numbered = some.iter_mut().enumerate();
                    let settle = &settle;
                    scope.spawn(move || {
                        numbered.map(|(at, of)| settle(part * share + at, of)).collect::<Vec<_>>()
                    })
                })
                .collect();
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        effects.into_iter().enumerate().for_each(|(member, effects)| self.carry_out(member, effects));
    }

    /// Puts all members on the managers' list.
    pub fn list_all(&mut self) {
        let all: Vec<_> = (0..self.members.len()).map(|m| (number(m), addr(m))).collect();
        self.roster = Arc::new(self.roster.with_members(&all));
    }

    pub fn give_roster(&mut self, member: usize) {
        let now = self.now + self.members[member].clock_ahead;
        let effects = self.members[member].protocol.set_roster(now, &self.roster);
        self.carry_out(member, effects);
    }

    pub fn kill(&mut self, member: usize) {
        self.members[member].running = false;
    }

    /// Restarts a member as the same node. It knows that it has run before.
    pub fn restart(&mut self, member: usize) {
        let seed = self.rng.random();
        let of = &mut self.members[member];
        of.run += 1;
        of.protocol = M::new(member, of.run, seed, &self.settings);
        (of.running, of.wakes_at, of.met) = (true, u64::MAX, 0);
        of.doubted.clear();
        self.give_roster(member);
    }

    fn wake_at(&mut self, member: usize, at: u64) {
        self.members[member].wakes_at = at;
        self.push(at, Event::Wake { member, run: self.members[member].run });
    }

    pub fn push(&mut self, at: u64, event: Event) {
        self.queue_up(at, IN_TIME, event);
    }

    fn queue_up(&mut self, at: u64, class: u8, event: Event) {
        self.events_queued += 1;
        self.queue.push(Reverse((at, class, self.events_queued, event)));
    }

    pub fn run_for(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.queue.peek().is_some_and(|Reverse((at, ..))| *at <= end) {
            let Some(Reverse((at, .., event))) = self.queue.pop() else { break };
            self.now = self.now.max(at);
            self.handle(event);
        }
        self.now = end;
    }

    /// Runs until `done` is true, checked every 100 ms. Returns how long it took.
    pub fn run_until(&mut self, most_ms: u64, done: impl Fn(&Self) -> bool) -> Option<u64> {
        let begun = self.now;
        while self.now < begun + most_ms {
            if done(self) {
                return Some(self.now - begun);
            }
            self.run_for(100);
        }
        None
    }

    fn handle(&mut self, event: Event) {
        let who = match &event {
            Event::Wake { member, .. } | Event::StreamOpened { member, .. } => *member,
            Event::Deliver { to, .. } | Event::StreamMessage { to, .. } => *to,
        };
        let until = self.members[who].starved_until;
        if until > self.now {
            // When the member runs again, all its timers are due at once, and the messages that arrived are unread.
            let class = if matches!(event, Event::Wake { .. }) { TIMERS } else { ARRIVED };
            return self.queue_up(until, class, event);
        }
        if !self.members[who].running {
            return;
        }
        let now = self.now + self.members[who].clock_ahead;
        let member = &mut self.members[who];
        let effects = match event {
            Event::Wake { run, .. } if run != member.run || member.wakes_at > self.now => return,
            Event::Wake { .. } => {
                member.wakes_at = u64::MAX;
                member.protocol.tick(now)
            }
            Event::Deliver { from, message, .. } => member.protocol.receive(now, from, &message),
            Event::StreamOpened { with, stream, .. } => return self.stream_opened(who, with, stream),
            Event::StreamMessage { from, stream, message, .. } => {
                return self.receive_on_stream((from, who), stream, &message);
            }
        };
        self.carry_out(who, effects);
    }

    pub fn carry_out(&mut self, member: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send { to, message, .. } => self.send(member, index(to), message),
                Effect::Exchange { with, .. } => self.open_stream(member, index(with)),
                Effect::Verdict { of, verdict } => self.note_verdict(member, index(of), verdict),
                Effect::Unanswered { of } => drop(self.members[index(of)].missed_by.insert(member)),
                Effect::FirstNews { .. } => self.members[member].met += 1,
                Effect::Probe { .. }
                | Effect::Answer { .. }
                | Effect::Started { .. }
                | Effect::Relayed { .. }
                | Effect::Overdue { .. }
                | Effect::Heard { .. } => {}
                Effect::LaterRun { run } => self.begin_later_run(member, run),
            }
        }
        let ahead = self.members[member].clock_ahead;
        if let Some(next) = self.members[member].protocol.next_timer() {
            let next = next.saturating_sub(ahead).max(self.now + 1);
            if next < self.members[member].wakes_at {
                self.wake_at(member, next);
            }
        }
    }

    fn begin_later_run(&mut self, member: usize, run: u32) {
        let now = self.now + self.members[member].clock_ahead;
        let effects = self.members[member].protocol.begin_run(now, run + 1);
        self.members[member].outdated = false;
        self.carry_out(member, effects);
    }

    fn note_verdict(&mut self, member: usize, of: usize, verdict: Verdict) {
        match verdict {
            Verdict::Alive => drop(self.members[member].doubted.remove(&of)),
            Verdict::Suspect | Verdict::Down => drop(self.members[member].doubted.insert(of, verdict)),
        }
        let judged = &self.members[of];
        let is_reachable = judged.running && judged.island == self.members[member].island;
        if verdict == Verdict::Down && is_reachable && !judged.starves {
            self.false_deaths += 1;
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Vec<u8>) {
        self.packets += 1;
        self.bytes += (message.len() + OVERHEAD) as u64;
        if let Some(kept) = &mut self.kept {
            kept.push((from, to, message.clone()));
        }
        if self.broken_paths.contains(&(from, to)) {
            return;
        }
        let copies = 1 + usize::from(self.rng.random_range(0..1000) < self.doubled);
        for _ in 0..copies {
            let arrives = self.rng.random_range(0..1000) >= self.lost && !self.members[to].deaf;
            if arrives && !self.members[from].outdated && self.members[from].island == self.members[to].island
            {
                // The delay varies, so packets overtake each other.
                let delay = self.delay() + if self.doubled > 0 { self.rng.random_range(0..40) } else { 0 };
                self.push(self.now + delay, Event::Deliver { to, from, message: message.clone() });
            }
        }
    }

    pub fn delay(&mut self) -> u64 {
        1 + self.rng.random_range(0..3)
    }

    /// Delivers a recorded packet again.
    pub fn replay(&mut self, (from, to, message): (usize, usize, Vec<u8>)) {
        self.push(self.now + 1, Event::Deliver { to, from, message });
    }

    pub fn verdict(&self, at: usize, of: usize) -> Verdict {
        self.members[at].doubted.get(&of).copied().unwrap_or(Verdict::Alive)
    }

    /// True if every running member has the right opinion of every other one.
    pub fn agrees(&self) -> bool {
        let mut running_by_island: BTreeMap<usize, usize> = BTreeMap::new();
        for member in self.members.iter().filter(|member| member.running) {
            *running_by_island.entry(member.island).or_default() += 1;
        }
        self.members.iter().filter(|member| member.running).all(|member| {
            let gone = self.members.len() - running_by_island[&member.island];
            let is_gone =
                |of: &usize| !self.members[*of].running || self.members[*of].island != member.island;
            member.doubted.len() == gone
                && member.doubted.iter().all(|(of, verdict)| *verdict == Verdict::Down && is_gone(of))
        })
    }

    pub fn random_below(&mut self, end: u64) -> u64 {
        self.rng.random_range(0..end)
    }
}
