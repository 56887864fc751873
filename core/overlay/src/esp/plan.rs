//! Plans the next steps towards the wanted associations and policies.
//!
//! An association is never overwritten, and none is created twice with the same [`SaId`]. If an association is missing
//! although this daemon has created it, or if it counts fewer packets than before, the daemon generates a new
//! incarnation. This gives it other keys. So no nonce is ever used twice, and old packets cannot be replayed.

use super::peer::{PeerState, WantedPeer};
use super::sa::{Observed, Policy, Purpose, SaId, SaState, Step};
use super::tunnel::{Spi, Tunnel, TunnelEnd};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{GenerationNumber, Incarnation, NodeId, PairRing, PairSecret};

/// How often a key in use is probed. The probes also show the receiver that the key is in use.
pub const PROBE_MS: u64 = 20_000;
/// A key is no longer in use if nothing has arrived through it for this long: five probes.
pub const QUIET_MS: u64 = 5 * PROBE_MS;
/// How long the associations of a former peer stay. In the meantime, no policy uses them, and the guard accepts no
/// packets of encrypted networks from that node. If the node becomes a peer again within this time, they can be used
/// again. Once deleted, they must not be created again. This node would have to generate a new incarnation, and so all
/// its peers would need new keys.
pub const LINGER_MS: u64 = 600_000;
/// After this time, the former peer may have deleted its associations before this node does. If it becomes a peer again, they
/// are used only once a probe has come back.
const TRUSTED_MS: u64 = LINGER_MS / 2;
/// The pauses between probes of a new key while no probe has come back.
const PROBE_PAUSES_MS: [u64; 8] = [0, 50, 100, 200, 400, 1000, 2000, 5000];
/// How long a probe of a key in use may take before the next one is sent.
pub const ANSWER_MS: u64 = 1_000;
/// A peer counts as silent if this many probes in a row have not come back, for [`SILENCE_MS`] or longer.
const LOST_PROBES: usize = 5;
const SILENCE_MS: u64 = 4_000;
/// The shortest delay after which a plan asks for the next one.
const MIN_PLAN_PAUSE_MS: u64 = 10;
/// The minimum time between two incarnations.
const MIN_RENEWAL_MS: u64 = 10_000;

/// The peers to encrypt for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    pub node: NodeId,
    pub vtep: IpAddr,
    /// This node has an endpoint on an encrypted network, even if no other node has.
    pub has_encrypted_network: bool,
    pub peers: BTreeMap<NodeId, WantedPeer>,
}

/// Everything that the daemon knows in this run and cannot read from the kernel.
#[derive(Debug, Clone)]
pub struct Memory {
    own: Incarnation,
    renewed_ms: Option<u64>,
    /// Every association created by this incarnation, even if it is gone.
    created: BTreeSet<SaId>,
    /// When a probe last came back through an association.
    verified: BTreeMap<SaId, u64>,
    probed: BTreeMap<SaId, Probed>,
    counts: BTreeMap<SaId, PacketCount>,
}

#[derive(Debug, Clone, Copy)]
struct Probed {
    /// How many probes were sent since the last one came back, and when the first of them was.
    unanswered: usize,
    since_ms: u64,
    /// When the last probe was sent.
    at_ms: u64,
}

impl Probed {
    fn pause(&self, is_in_use: bool) -> u64 {
        match self.unanswered {
            0 => PROBE_MS,
            1..LOST_PROBES if is_in_use => ANSWER_MS,
            times => PROBE_PAUSES_MS.get(times).or(PROBE_PAUSES_MS.last()).copied().unwrap_or_default(),
        }
    }

    fn is_silent(&self, now_ms: u64) -> bool {
        self.unanswered >= LOST_PROBES && now_ms >= self.since_ms + SILENCE_MS
    }
}

/// The packets counted by one association.
#[derive(Debug, Clone, Copy)]
struct PacketCount {
    packets: u64,
    /// The time from which silence is measured: when `packets` last changed, or later.
    since_ms: u64,
    /// The time since which the association is not wanted.
    stale_ms: Option<u64>,
    /// The time since which the other end is no longer a peer.
    former_peer_ms: Option<u64>,
}

/// The steps to take now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub steps: Vec<Step>,
    /// Send a probe through each of these associations. Before each probe, set the association's SPI in the policy for
    /// probes.
    pub probes: Vec<SaId>,
    pub peers: BTreeMap<NodeId, PeerState>,
    /// The peers from which no probe comes back: neither through the key in use nor, if there is none, through the new one.
    pub silent: BTreeSet<NodeId>,
    /// Generate a new incarnation ([`Memory::renew`]) and report it.
    pub renew: bool,
    /// When to plan again, at the latest.
    pub again_ms: u64,
}

impl Memory {
    pub fn new(own: Incarnation) -> Self {
        let (created, verified, probed, counts) = Default::default();
        Self { own, renewed_ms: None, created, verified, probed, counts }
    }

    pub fn own(&self) -> Incarnation {
        self.own
    }

    /// Uses this incarnation for new keys. The old keys stay in use until the new ones are verified.
    pub fn renew(&mut self, own: Incarnation, now_ms: u64) {
        self.own = own;
        self.renewed_ms = Some(now_ms);
        self.created.clear();
        self.verified.clear();
        self.probed.clear();
    }

    /// Notes that a probe came back. True if it is the first one for this association, or the first after a silence, so
    /// that there is something to plan.
    pub fn record_answer(&mut self, id: SaId, now_ms: u64) -> bool {
        let mut was_silent = false;
        if let Some(probed) = self.probed.get_mut(&id) {
            was_silent = probed.is_silent(now_ms);
            probed.unanswered = 0;
        }
        // Only associations of this incarnation can be verified.
        if !self.created.contains(&id) {
            return was_silent;
        }
        let is_first = self.verified.insert(id, now_ms).is_none();
        is_first || was_silent
    }

    /// True if the last probe of this association has not come back.
    pub fn is_unanswered(&self, id: &SaId) -> bool {
        self.probed.get(id).is_some_and(|probed| probed.unanswered > 0)
    }

    /// Notes that an association could not be created, so nothing was ever sent with its key.
    pub fn record_failed_creation(&mut self, id: SaId) {
        self.created.remove(&id);
    }

    fn is_silent(&self, id: &SaId, now_ms: u64) -> bool {
        self.probed.get(id).is_some_and(|probed| probed.is_silent(now_ms))
    }

    fn may_renew(&self, now_ms: u64) -> bool {
        self.renewed_ms.is_none_or(|at| now_ms >= at + MIN_RENEWAL_MS)
    }

    /// Notes the packet counters. Returns true if an association counts fewer packets than before: then somebody else
    /// has created it again, with the same key.
    fn update_counts(&mut self, observed: &Observed, now_ms: u64) -> bool {
        self.counts.retain(|id, _| observed.sas.contains_key(id));
        let mut was_recreated = false;
        for (id, SaState { packets, .. }) in &observed.sas {
            let first =
                PacketCount { packets: *packets, since_ms: now_ms, stale_ms: None, former_peer_ms: None };
            let count = self.counts.entry(*id).or_insert(first);
            was_recreated |= *packets < count.packets && self.created.contains(id);
            if *packets != count.packets {
                count.packets = *packets;
                count.since_ms = now_ms;
            }
        }
        was_recreated
    }

    /// The time until the association's next probe; 0 if that is due.
    fn ms_until_probe(&self, id: &SaId, is_in_use: bool, now_ms: u64) -> u64 {
        let Some(probed) = self.probed.get(id) else { return 0 };
        (probed.at_ms + probed.pause(is_in_use)).saturating_sub(now_ms)
    }

    fn record_probe(&mut self, id: SaId, now_ms: u64) -> Probed {
        let probed = match self.probed.get(&id) {
            Some(before) if before.unanswered > 0 => {
                Probed { unanswered: before.unanswered + 1, at_ms: now_ms, ..*before }
            }
            _ => Probed { unanswered: 1, since_ms: now_ms, at_ms: now_ms },
        };
        self.probed.insert(id, probed);
        probed
    }
}

/// Plans what to do next. `spi` derives the SPI of a tunnel.
pub fn plan(
    wanted: &Wanted,
    observed: &Observed,
    memory: &mut Memory,
    spi: &dyn Fn(&PairSecret, &Tunnel) -> Spi,
    now_ms: u64,
) -> Plan {
    let was_recreated = memory.update_counts(observed, now_ms);
    let mut planner = Planner {
        wanted,
        observed,
        memory,
        spi,
        now_ms,
        kept: BTreeSet::new(),
        last_probed: None,
        out: PlannedSteps::default(),
    };
    planner.out.plan.renew = was_recreated;
    planner.out.plan.again_ms = PROBE_MS;
    planner.put_blocks();
    for (node, peer) in &wanted.peers {
        let state = planner.plan_peer(*node, peer);
        planner.out.plan.peers.insert(*node, state);
        if planner.last_probed.take().is_some_and(|id| planner.memory.is_silent(&id, now_ms)) {
            planner.out.plan.silent.insert(*node);
        }
    }
    planner.remove_policies_of_former_peers();
    planner.remove_stale_sas();
    planner.finish()
}

/// The steps by kind, in the order in which they must be taken.
#[derive(Default)]
struct PlannedSteps {
    plan: Plan,
    add_sas: Vec<Step>,
    put_policies: Vec<Step>,
    remove_policies: Vec<Step>,
    remove_sas: Vec<Step>,
}

/// The progress of the switch to the newest key with one node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeySwitch {
    /// The node is no longer a peer, or the association is for a former address of this host.
    FormerPeer,
    /// The newest key is not verified yet.
    Pending,
    /// This host sends to the peer with the newest key.
    Done,
}

struct Planner<'a> {
    wanted: &'a Wanted,
    observed: &'a Observed,
    memory: &'a mut Memory,
    spi: &'a dyn Fn(&PairSecret, &Tunnel) -> Spi,
    now_ms: u64,
    /// The associations that are still wanted. All others are stale.
    kept: BTreeSet<SaId>,
    /// The association that decides whether the peer being planned is silent. [`Self::probe`] is called for the new key
    /// first and for the key in use last, so this is the key in use if there is one.
    last_probed: Option<SaId>,
    out: PlannedSteps,
}

impl Planner<'_> {
    /// The first steps: policies that drop marked packets for which there is no other policy.
    fn put_blocks(&mut self) {
        for (purpose, ipv4) in Purpose::ALL.into_iter().flat_map(|p| [(p, true), (p, false)]) {
            let block = Policy::Block { purpose, ipv4 };
            let is_needed = self.wanted.has_encrypted_network;
            let exists = self.observed.policies.contains_key(&block);
            if is_needed && !exists {
                self.out.plan.steps.push(Step::PutPolicy(block, None));
            } else if exists && !is_needed {
                self.out.remove_policies.push(Step::DeletePolicy(block));
            }
        }
    }

    fn plan_peer(&mut self, node: NodeId, peer: &WantedPeer) -> PeerState {
        let Some(ring) = &peer.ring else {
            return self.keep_all(peer, "no manager has sent the secrets for it yet");
        };
        let Some(incarnation) = peer.incarnation else {
            return self.keep_all(peer, "it has not reported yet that it can encrypt");
        };
        let own = TunnelEnd { node: self.wanted.node, incarnation: self.memory.own, vtep: self.wanted.vtep };
        let other = TunnelEnd { node, incarnation, vtep: peer.vtep };
        // The peer may send with any valid generation. This host sends only with the current one.
        for generation in ring.secrets.keys() {
            self.ensure_sa(ring, Tunnel { generation: *generation, from: other, to: own });
        }
        match self.ensure_sa(ring, Tunnel { generation: ring.current, from: own, to: other }) {
            Some(id) => self.probe_and_use(id, ring.current, peer),
            None => self.keep_all(peer, "a new key is being negotiated for it"),
        }
    }

    /// Creates an association if it is missing. Returns `None` if the association must not be used.
    fn ensure_sa(&mut self, ring: &PairRing, tunnel: Tunnel) -> Option<SaId> {
        let spi = (self.spi)(ring.secrets.get(&tunnel.generation)?, &tunnel);
        let id = SaId { src: tunnel.from.vtep, dst: tunnel.to.vtep, spi };
        match self.observed.sas.get(&id) {
            // The association exists. If this incarnation has not created it, somebody else has, and it has the same
            // SPI by chance or on purpose. Then it is not used, and a new incarnation is generated.
            Some(seen) => {
                let is_ours = self.memory.created.contains(&id);
                self.out.plan.renew |= seen.is_near_limit() || !is_ours;
                self.kept.insert(id);
                is_ours.then_some(id)
            }
            // The association is gone. Creating it again would reuse its nonces.
            None if self.memory.created.contains(&id) => {
                self.out.plan.renew = true;
                None
            }
            None => {
                self.memory.created.insert(id);
                self.out.add_sas.push(Step::AddSa { id, tunnel });
                Some(id)
            }
        }
    }

    fn policy_to(&self, purpose: Purpose, peer: &WantedPeer) -> Policy {
        Policy::Encrypt { purpose, src: self.wanted.vtep, dst: peer.vtep }
    }

    fn sa_in_use(&self, peer: &WantedPeer) -> Option<SaId> {
        let policy = self.policy_to(Purpose::Data, peer);
        let spi = self.observed.policies.get(&policy).copied().flatten()?;
        Some(SaId { src: self.wanted.vtep, dst: peer.vtep, spi })
    }

    /// Probes the key to use, and uses it once a probe has come back.
    fn probe_and_use(&mut self, id: SaId, generation: GenerationNumber, peer: &WantedPeer) -> PeerState {
        let verified = self.memory.verified.get(&id).copied();
        self.probe(id, verified.is_some());
        match verified {
            Some(at_ms) => {
                self.use_for_data(peer, id.spi);
                PeerState::Verified { generation, at_ms }
            }
            None => self.keep_current(peer, "it has not replied to a probe yet"),
        }
    }

    /// Plans a probe if one is due, and notes when to plan again. After a regular probe of the key in use, that is only
    /// at the next regular probe, because the caller plans earlier by itself if no answer comes.
    fn probe(&mut self, id: SaId, is_in_use: bool) {
        match self.memory.ms_until_probe(&id, is_in_use, self.now_ms) {
            0 => {
                self.out.plan.probes.push(id);
                let probed = self.memory.record_probe(id, self.now_ms);
                let is_regular = is_in_use && probed.unanswered == 1;
                self.plan_again_after(if is_regular { PROBE_MS } else { probed.pause(is_in_use) });
            }
            left_ms => self.plan_again_after(left_ms),
        }
        self.last_probed = Some(id);
    }

    fn plan_again_after(&mut self, after_ms: u64) {
        let plan = &mut self.out.plan;
        plan.again_ms = plan.again_ms.min(after_ms.max(MIN_PLAN_PAUSE_MS));
    }

    fn use_for_data(&mut self, peer: &WantedPeer, spi: Spi) {
        let policy = self.policy_to(Purpose::Data, peer);
        if self.observed.policies.get(&policy) != Some(&Some(spi)) {
            self.out.put_policies.push(Step::PutPolicy(policy, Some(spi)));
        }
    }

    /// Keeps all existing associations with this peer.
    fn keep_all(&mut self, peer: &WantedPeer, why: &'static str) -> PeerState {
        let addresses = (self.wanted.vtep, peer.vtep);
        let of_peer = |id: &&SaId| (id.src, id.dst) == addresses || (id.dst, id.src) == addresses;
        self.kept.extend(self.observed.sas.keys().filter(of_peer).copied());
        self.keep_current(peer, why)
    }

    /// Keeps using the current key, if there is one, and probes it, so that its receiver keeps it too.
    fn keep_current(&mut self, peer: &WantedPeer, why: &'static str) -> PeerState {
        match self.sa_in_use(peer).filter(|id| self.observed.sas.contains_key(id)) {
            Some(id) => {
                self.kept.insert(id);
                let is_in_use = true;
                self.probe(id, is_in_use);
                PeerState::Moving
            }
            None => PeerState::Pending(why),
        }
    }

    fn remove_policies_of_former_peers(&mut self) {
        let wanted: BTreeSet<Policy> = self
            .wanted
            .peers
            .values()
            .flat_map(|peer| Purpose::ALL.map(|purpose| self.policy_to(purpose, peer)))
            .collect();
        let gone = self
            .observed
            .policies
            .keys()
            .filter(|p| matches!(p, Policy::Encrypt { .. }) && !wanted.contains(p));
        self.out.remove_policies.extend(gone.copied().map(Step::DeletePolicy));
    }

    /// Removes associations that are no longer wanted. An old association with a peer is removed once the newest key
    /// is verified and nothing arrives through the old association anymore. Associations with a former peer are
    /// removed after [`LINGER_MS`].
    fn remove_stale_sas(&mut self) {
        for id in self.observed.sas.keys() {
            let kept = self.kept.contains(id);
            let key_switch = self.key_switch(id);
            let inbound = id.dst == self.wanted.vtep;
            let Some(count) = self.memory.counts.get_mut(id) else { continue };
            if key_switch == KeySwitch::FormerPeer {
                let former_since_ms = *count.former_peer_ms.get_or_insert(self.now_ms);
                if self.now_ms >= former_since_ms + TRUSTED_MS {
                    self.memory.verified.remove(id);
                }
            } else {
                count.former_peer_ms = None;
            }
            if kept {
                count.stale_ms = None;
                continue;
            }
            let stale_ms = *count.stale_ms.get_or_insert(self.now_ms);
            if key_switch != KeySwitch::Done {
                // As long as this host has not switched to the newest key, the peer may not have been able to switch
                // either. So silence is measured only from then on.
                count.since_ms = self.now_ms;
            }
            let quiet = self.now_ms.saturating_sub(count.since_ms.max(stale_ms)) >= QUIET_MS;
            let can_be_removed = match key_switch {
                KeySwitch::FormerPeer => {
                    count.former_peer_ms.is_some_and(|then| self.now_ms >= then + LINGER_MS)
                }
                KeySwitch::Pending => false,
                // This host no longer sends through an old association, but the peer may until it has switched too.
                KeySwitch::Done => !inbound || quiet,
            };
            if can_be_removed {
                self.out.remove_sas.push(Step::DeleteSa(*id));
            }
        }
    }

    /// How far this host has switched keys with the other end of an association.
    fn key_switch(&self, id: &SaId) -> KeySwitch {
        let other = if id.src == self.wanted.vtep {
            id.dst
        } else if id.dst == self.wanted.vtep {
            id.src
        } else {
            return KeySwitch::FormerPeer;
        };
        let peer = self.wanted.peers.iter().find(|(_, peer)| peer.vtep == other);
        let Some((node, _)) = peer else { return KeySwitch::FormerPeer };
        match self.out.plan.peers.get(node) {
            Some(PeerState::Verified { .. }) => KeySwitch::Done,
            _ => KeySwitch::Pending,
        }
    }

    fn finish(self) -> Plan {
        let PlannedSteps { mut plan, add_sas, put_policies, remove_policies, remove_sas } = self.out;
        plan.steps.extend([add_sas, put_policies, remove_policies, remove_sas].into_iter().flatten());
        plan.renew &= self.memory.may_renew(self.now_ms);
        plan
    }
}
