//! Two simulated hosts with encrypted networks, and a manager that sends secrets late.
//!
//! The tests check that in any order of events each sent packet can be decrypted at the other end, that no key is
//! created twice, and that in the end the newest key is in use.

use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use swarm_model::{GenerationNumber, Id, Incarnation, NodeId, PairRing, PairSecret};
use swarm_overlay::esp::*;

fn node(n: usize) -> NodeId {
    Id::from_random([n as u8 + 1; 16])
}

fn vtep(n: usize) -> IpAddr {
    IpAddr::from([10, 0, 0, n as u8 + 1])
}

fn incarnation(number: u64) -> Incarnation {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    Incarnation(bytes)
}

fn secret(generation: GenerationNumber) -> PairSecret {
    PairSecret([generation as u8; 32])
}

/// A stand-in for HKDF: different input gives a different number.
fn spi(secret: &PairSecret, tunnel: &Tunnel) -> Spi {
    let mut hasher = DefaultHasher::new();
    (secret.0, tunnel.label()).hash(&mut hasher);
    Spi::from_bytes(((hasher.finish() >> 16) as u32).to_be_bytes())
}

struct Host {
    number: usize,
    wanted: Wanted,
    memory: Memory,
    kernel: Observed,
    /// All associations ever created here.
    made: BTreeSet<SaId>,
    states: BTreeMap<NodeId, PeerState>,
    silent: BTreeSet<NodeId>,
    /// When to plan again.
    again: u64,
    renewals: u64,
}

struct World {
    now: u64,
    newest: GenerationNumber,
    /// How many incarnations were generated.
    drawn: u64,
    /// The incarnation that each host has reported last.
    reported: [Incarnation; 2],
    /// The hosts share no encrypted network.
    separated: bool,
    /// A firewall drops encrypted packets between the hosts.
    blocked: bool,
    hosts: [Host; 2],
}

impl World {
    fn new() -> Self {
        let host = |number| {
            let wanted = Wanted {
                node: node(number),
                vtep: vtep(number),
                has_encrypted_network: true,
                peers: BTreeMap::new(),
            };
            let memory = Memory::new(incarnation(number as u64));
            let (kernel, made, states, silent) = Default::default();
            Host { number, wanted, memory, kernel, made, states, silent, again: 0, renewals: 0 }
        };
        let reported = [incarnation(0), incarnation(1)];
        Self {
            now: 1000,
            newest: 3,
            drawn: 2,
            reported,
            separated: false,
            blocked: false,
            hosts: [host(0), host(1)],
        }
    }

    fn draw_incarnation(&mut self, host: usize) -> Incarnation {
        self.drawn += 1;
        self.reported[host] = incarnation(self.drawn);
        self.reported[host]
    }

    fn ring(&self) -> PairRing {
        let generations = self.newest - 2..=self.newest;
        PairRing { current: self.newest - 1, secrets: generations.map(|g| (g, secret(g))).collect() }
    }

    fn send_assignment(&mut self, to: usize) {
        let other = 1 - to;
        let peer = WantedPeer {
            vtep: vtep(other),
            incarnation: Some(self.reported[other]),
            ring: Some(self.ring()),
        };
        let peers = if self.separated { BTreeMap::new() } else { BTreeMap::from([(node(other), peer)]) };
        self.hosts[to].wanted.peers = peers;
    }

    fn plan_and_apply(&mut self, of: usize) {
        let now = self.now;
        let host = &mut self.hosts[of];
        let planned = plan(&host.wanted, &host.kernel, &mut host.memory, &spi, now);
        planned.steps.iter().for_each(|step| host.take(step));
        (host.states, host.silent, host.again) = (planned.peers, planned.silent, now + planned.again_ms);
        if planned.renew {
            let own = self.draw_incarnation(of);
            self.hosts[of].memory.renew(own, now);
            self.hosts[of].renewals += 1;
        }
        for id in planned.probes {
            let is_answered = self.send_packet(of, id);
            if is_answered && !self.blocked {
                self.hosts[of].memory.record_answer(id, now);
            }
        }
        self.check();
    }

    /// Sends a packet through an association. Each end that has the association counts it. True if both ends have it.
    fn send_packet(&mut self, from: usize, id: SaId) -> bool {
        let sent = self.hosts[from].kernel.sas.get_mut(&id).map(|seen| seen.packets += 1);
        let came = self.hosts[1 - from].kernel.sas.get_mut(&id).map(|seen| seen.packets += 1);
        sent.is_some() && came.is_some()
    }

    fn check(&self) {
        for host in &self.hosts {
            let Some(id) = host.used() else { continue };
            if host.kernel.sas.contains_key(&id) {
                let can_decrypt = self.hosts[1 - host.number].kernel.sas.contains_key(&id);
                assert!(can_decrypt || self.separated, "{id:?} is in use, but the other end cannot decrypt");
            }
        }
    }

    fn run_rounds(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.now += PROBE_MS;
            self.plan_and_apply(0);
            self.plan_and_apply(1);
        }
    }

    fn reach_current_key(&mut self) {
        self.separated = false;
        for _ in 0..4 {
            (0..2).for_each(|host| self.send_assignment(host));
            self.run_rounds(1);
        }
        for host in &self.hosts {
            let state = host.states.get(&node(1 - host.number));
            let is_current = matches!(state, Some(PeerState::Verified { generation, .. }) if *generation == self.newest - 1);
            assert!(is_current, "host {} ends with {state:?}", host.number);
            assert!(host.kernel.sas.contains_key(&host.used().expect("an association is in use")));
        }
        self.run_rounds(7);
        // Three associations for receiving and one for sending are left; stale ones are gone.
        assert_eq!(self.hosts.each_ref().map(|h| h.kernel.sas.len()), [4, 4]);
    }
}

impl Host {
    fn take(&mut self, step: &Step) {
        match step {
            Step::AddSa { id, tunnel } => {
                assert!(self.made.insert(*id), "host {} creates {id:?} twice ({tunnel:?})", self.number);
                self.kernel.sas.insert(*id, SaState { extended: true, ..SaState::default() });
            }
            Step::DeleteSa(id) => drop(self.kernel.sas.remove(id)),
            Step::PutPolicy(policy, spi) => drop(self.kernel.policies.insert(*policy, *spi)),
            Step::DeletePolicy(policy) => drop(self.kernel.policies.remove(policy)),
        }
    }

    fn used(&self) -> Option<SaId> {
        let (src, dst) = (vtep(self.number), vtep(1 - self.number));
        let spi = (*self.kernel.policies.get(&Policy::Encrypt { purpose: Purpose::Data, src, dst })?)?;
        Some(SaId { src, dst, spi })
    }
}

#[derive(Debug, Clone)]
enum Event {
    Rotate,
    SendAssignment(usize),
    Plan(usize),
    Restart(usize),
    /// The association in use is deleted by hand.
    DeleteSaInUse(usize),
    ReachSoftLimit(usize),
    RunRounds(usize),
    /// The last endpoint of the shared network is removed, or one is added again.
    Separate(bool),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        2 => Just(Event::Rotate),
        6 => (0usize..2).prop_map(Event::SendAssignment),
        8 => (0usize..2).prop_map(Event::Plan),
        1 => (0usize..2).prop_map(Event::Restart),
        1 => (0usize..2).prop_map(Event::DeleteSaInUse),
        1 => (0usize..2).prop_map(Event::ReachSoftLimit),
        3 => (1usize..8).prop_map(Event::RunRounds),
        1 => any::<bool>().prop_map(Event::Separate),
    ]
}

fn apply_event(world: &mut World, event: &Event) {
    match event {
        Event::Rotate => world.newest += 1,
        Event::SendAssignment(to) => world.send_assignment(*to),
        Event::Plan(of) => {
            world.now += 100;
            world.plan_and_apply(*of);
        }
        Event::Restart(of) => {
            let own = world.draw_incarnation(*of);
            world.hosts[*of].memory = Memory::new(own);
        }
        Event::DeleteSaInUse(of) => {
            if let Some(id) = world.hosts[*of].used() {
                world.hosts[*of].kernel.sas.remove(&id);
            }
        }
        Event::ReachSoftLimit(of) => {
            let used = world.hosts[*of].used();
            if let Some(seen) = used.and_then(|id| world.hosts[*of].kernel.sas.get_mut(&id)) {
                seen.packets = Limits::SOFT_PACKETS;
            }
        }
        Event::RunRounds(rounds) => world.run_rounds(*rounds),
        // Both hosts learn that they share a network again, or no longer do, before the lingering associations are
        // removed.
        Event::Separate(separated) => {
            world.separated = *separated;
            (0..2).for_each(|host| world.send_assignment(host));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn sent_packets_can_always_be_decrypted(events in proptest::collection::vec(event(), 0..120)) {
        let mut world = World::new();
        (0..2).for_each(|host| world.send_assignment(host));
        world.run_rounds(2);
        for event in &events {
            apply_event(&mut world, event);
            world.check();
        }
        world.reach_current_key();
    }

    /// Two tunnels that differ in anything have different labels.
    #[test]
    fn different_tunnels_have_different_labels(a in tunnel(), b in tunnel()) {
        prop_assert_eq!(a == b, a.label() == b.label());
    }
}

fn tunnel() -> impl Strategy<Value = Tunnel> {
    let end = || {
        (0usize..3, 0u64..3, 0usize..3).prop_map(|(host, drawn, address)| {
            // One of the three addresses is an IPv6 address.
            let vtep = if address == 2 { IpAddr::from([0; 16]) } else { vtep(address) };
            TunnelEnd { node: node(host), incarnation: incarnation(drawn), vtep }
        })
    };
    (0u64..3, end(), end()).prop_map(|(generation, from, to)| Tunnel { generation, from, to })
}

/// Two hosts that already encrypt with the current key.
fn with_current_key() -> World {
    let mut world = World::new();
    world.reach_current_key();
    world
}

/// One host has deleted the former peer's keys already, the other one not yet.
#[test]
fn peer_that_returns_after_ten_minutes_gets_only_packets_that_it_can_decrypt() {
    let mut world = with_current_key();
    for event in [Event::Separate(true), Event::Plan(0), Event::RunRounds(30), Event::Separate(false)] {
        apply_event(&mut world, &event);
    }
    assert!(world.hosts[0].kernel.sas.is_empty() && !world.hosts[1].kernel.sas.is_empty());
    world.reach_current_key();
}

#[test]
fn second_plan_is_empty() {
    let mut world = with_current_key();
    let host = &mut world.hosts[0];
    let planned = plan(&host.wanted, &host.kernel, &mut host.memory, &spi, world.now);
    assert_eq!((planned.steps, planned.renew), (vec![], false));
}

#[test]
fn nothing_is_sent_before_a_probe_is_answered() {
    let mut world = World::new();
    world.send_assignment(0);
    world.run_rounds(30);
    assert_eq!(world.hosts[0].used(), None);
    assert!(matches!(world.hosts[0].states[&node(1)], PeerState::Pending(_)));
    let block = Policy::Block { purpose: Purpose::Data, ipv4: true };
    assert!(world.hosts[0].kernel.policies.contains_key(&block));
}

/// Blocks or unblocks encrypted packets, and returns how many milliseconds host 0 takes to notice that. Host 0 plans as the
/// worker does: when its last plan says so, and also one second after a probe that did not come back.
fn silence_after(world: &mut World, blocked: bool) -> u64 {
    let begun = world.now;
    world.blocked = blocked;
    while world.hosts[0].silent.contains(&node(1)) != blocked {
        let unanswered = world.hosts[0].used().filter(|id| world.hosts[0].memory.is_unanswered(id));
        world.now =
            unanswered.map_or(world.hosts[0].again, |_| world.hosts[0].again.min(world.now + ANSWER_MS));
        assert!(world.now < begun + 60_000, "not noticed within a minute");
        world.plan_and_apply(0);
    }
    world.now - begun
}

#[test]
fn lost_encrypted_packets_are_noticed_and_the_key_stays_in_use() {
    let mut world = with_current_key();
    let used = world.hosts[0].used();
    assert!(silence_after(&mut world, true) <= PROBE_MS + 5_000);
    assert!(silence_after(&mut world, false) <= 5_000);
    assert_eq!(world.hosts[0].used(), used);
}

#[test]
fn peer_that_never_answers_is_silent_and_one_without_secrets_is_not() {
    let mut world = World::new();
    world.send_assignment(0);
    world.hosts[0].wanted.peers.get_mut(&node(1)).unwrap().ring = None;
    world.run_rounds(5);
    assert!(world.hosts[0].silent.is_empty());
    world.send_assignment(0);
    world.blocked = true;
    world.plan_and_apply(0);
    assert!(silence_after(&mut world, true) <= 10_000);
}

#[test]
fn new_key_that_the_peer_does_not_know_yet_is_no_silence() {
    let mut world = with_current_key();
    // The other host's daemon is stopped, so it gets no new keys; its kernel still answers.
    world.newest += 2;
    world.send_assignment(0);
    for _ in 0..20 {
        world.now += 5_000;
        world.plan_and_apply(0);
    }
    assert_eq!((&world.hosts[0].states[&node(1)], world.hosts[0].silent.len()), (&PeerState::Moving, 0));
}

#[test]
fn removed_node_gets_no_packets_and_no_new_key() {
    let mut world = with_current_key();
    world.separated = true;
    world.newest += 1;
    world.send_assignment(0);
    let before = world.hosts[0].made.len();
    world.plan_and_apply(0);
    assert_eq!(world.hosts[0].used(), None, "the policy is removed at once");
    world.now += LINGER_MS;
    world.plan_and_apply(0);
    world.now += LINGER_MS;
    world.plan_and_apply(0);
    assert_eq!((world.hosts[0].kernel.sas.len(), world.hosts[0].made.len()), (0, before));
}

#[test]
fn peer_that_returns_soon_needs_no_new_keys() {
    let mut world = with_current_key();
    world.separated = true;
    world.send_assignment(0);
    world.run_rounds(3);
    world.reach_current_key();
    assert_eq!(world.hosts.each_ref().map(|h| h.renewals), [0, 0]);
}

#[test]
fn restarted_host_without_managers_keeps_its_keys() {
    let mut world = with_current_key();
    let used = world.hosts[0].used();
    let own = world.draw_incarnation(0);
    world.hosts[0].memory = Memory::new(own);
    // As after a restart from the saved assignment: it contains the peers, but no secrets.
    for peer in world.hosts[0].wanted.peers.values_mut() {
        peer.ring = None;
    }
    world.run_rounds(100);
    assert_eq!(world.hosts[0].used(), used);
    assert_eq!(world.hosts[0].states[&node(1)], PeerState::Moving);
    world.reach_current_key();
}

#[test]
fn association_created_by_others_is_replaced() {
    let mut world = with_current_key();
    let id = world.hosts[0].used().expect("an association is in use");
    world.run_rounds(2);
    world.hosts[0].kernel.sas.insert(id, SaState { extended: true, ..SaState::default() });
    world.plan_and_apply(0);
    assert_eq!(world.hosts[0].renewals, 1);
    world.reach_current_key();
    assert_ne!(world.hosts[0].used(), Some(id));
}

/// The limits for packets, for bytes, and for packets without extended sequence numbers.
#[test]
fn key_at_its_soft_limit_is_replaced() {
    let worn = [
        SaState { packets: Limits::SOFT_PACKETS, bytes: 0, extended: true },
        SaState { packets: 1000, bytes: Limits::SOFT_BYTES, extended: true },
        SaState { packets: Limits::SOFT_SHORT, bytes: 0, extended: false },
    ];
    for seen in worn {
        let mut world = with_current_key();
        let id = world.hosts[0].used().expect("an association is in use");
        world.hosts[0].kernel.sas.insert(id, SaState { packets: seen.packets - 1, bytes: 0, ..seen });
        world.plan_and_apply(0);
        assert_eq!(world.hosts[0].renewals, 0, "{seen:?}");
        world.hosts[0].kernel.sas.insert(id, seen);
        world.plan_and_apply(0);
        assert_eq!(world.hosts[0].renewals, 1, "{seen:?}");
        world.reach_current_key();
        assert_ne!(world.hosts[0].used(), Some(id));
    }
}
