//! Checks the ports that keep the cluster together: gossip on 7946, and the managers' port.
//!
//! **Gossip** also probes indirectly, through other nodes, so two nodes can lose each other's messages without being suspected.
//! If a node does not answer a regular probe itself, or is suspected, this node probes it several times in a row. A
//! probe counts as missed only if something else has arrived from the node in the same time. Eight misses make a
//! finding, and one answer ends it. The first node whose gossip does not arrive makes this node probe the others too: if
//! the cause is here, all regular probes fail, and gossip then sends them up to nine times less often.
//!
//! **Managers**: this node connects to them from time to time, and at once after a session with them has failed. A
//! failed attempt is reported only if the manager gave a sign of life in the meantime, so a stopped or restarting manager is
//! not reported.
//!
//! **Round trips** of probes are compared with those of other nodes, and with the shortest one to the same node. Five
//! in a row must be long, because a busy host answers late now and then. The round trips to a distant node have always
//! been long, so they are not reported, unless they are longer than any distance on earth explains.

mod findings;

use crate::{Finding, NodeRef, Severity};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use findings::{gossip_lost, manager_blocked, slow_round_trip};
use swarm_model::NodeId;

/// How often all nodes are checked.
const CHECK_PERIOD_MS: u64 = 1_000;
/// The pause between two probes in a row.
const PROBE_INTERVAL_MS: u64 = 200;
/// This many missed probes make a finding.
const MISSES: u8 = 8;
/// A [`ProbeSeries`] ends after this many probes if the node has given no sign of life in the meantime.
const MAX_SILENT: u8 = 15;
/// The same limit during an examination, if gossip also suspects the node.
const MAX_SILENT_IF_DOUBTED: u8 = 5;
/// The pause before a node is tried again while something is wrong. For nodes without a sign of life it doubles each
/// time.
const RETRY_MS: u64 = 5_000;
const MAX_RETRY_MS: u64 = 300_000;
/// The maximum number of nodes that are probed concurrently.
const MAX_SERIES: usize = 8;
/// How often this node connects to one of the managers.
const CONNECT_MS: u64 = 60_000;
/// How old a sign of life may be when an attempt to connect has failed.
const MAX_SIGN_AGE_MS: u64 = 2_000;
/// The maximum number of nodes that are probed for an examination, or because gossip from one node does not arrive.
const MAX_EXAMINED: usize = 64;
/// After its start, a node may need this long until all its ports are open.
const GRACE_MS: u64 = 10_000;

/// How many round trips to each node are kept and compared.
const ROUND_TRIPS: usize = 5;
/// A round trip below this is never too long.
const LONG_MS: u64 = 100;
/// No distance explains a longer round trip: light in a fiber takes 200 ms to the other side of the earth and back.
const LONGEST_MS: u64 = 500;
/// A round trip is too long if it takes this many times longer than usual.
const FACTOR: u64 = 10;

/// Gossip from another node does not arrive.
pub(crate) const GOSSIP_SILENT: &str = "gossip-silent";
/// Another node does not get gossip from this one.
pub(crate) const GOSSIP_LOST: &str = "gossip-answers-lost";

/// This node cannot connect to a manager that is alive.
pub(crate) const MANAGER_PORT: &str = "manager-port";

/// Another node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub hostname: String,
    /// Where its control ports are reached.
    pub addr: IpAddr,
    /// Its address as a manager.
    pub manager: Option<SocketAddr>,
}

/// The signs of life of a node. Times are on the clock of [`ControlPorts`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Signs {
    /// The last message of gossip from the node.
    pub gossip_ms: Option<u64>,
    /// The last answer to a probe that [`Effect::Ask`] caused.
    pub answered_ms: Option<u64>,
    /// When the node last failed to answer a regular probe itself.
    pub missed_ms: Option<u64>,
    /// Gossip suspects the node, or considers it dead.
    pub is_doubted: bool,
    /// When gossip first saw the node's current incarnation.
    pub since_ms: u64,
    /// When something else last came from the node: on another port, or through another node.
    pub other_ms: Option<u64>,
    /// When a session with this manager last failed because it was not reached.
    pub lost_ms: Option<u64>,
    /// When its last answer to a regular probe came, and how long it took.
    pub round_trip: Option<(u64, u64)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Probe the node by gossip, and send it a hello on the data path.
    Ask(NodeId),
    /// Connect to the manager, and call [`ControlPorts::connected`]. Give up only after several attempts.
    Connect(NodeId, SocketAddr),
}

pub struct ControlPorts {
    node: NodeRef,
    /// This node's own address.
    addr: IpAddr,
    members: BTreeMap<NodeId, Member>,
    nodes: BTreeMap<NodeId, Node>,
    /// When to connect to the next manager.
    next_connect_ms: u64,
    /// When all nodes are checked next.
    next_check_ms: u64,
    has_session: bool,
}

/// The state of the paths to another node.
#[derive(Debug, Default)]
struct Node {
    gossip: GossipPath,
    manager: ManagerPath,
    round_trips: RoundTrips,
}

impl ControlPorts {
    pub fn new(node: NodeRef, addr: IpAddr) -> Self {
        Self {
            node,
            addr,
            members: BTreeMap::new(),
            nodes: BTreeMap::new(),
            next_connect_ms: 0,
            next_check_ms: 0,
            has_session: true,
        }
    }

    /// Sets this node's own address and the other nodes of the cluster.
    pub fn follow(&mut self, addr: IpAddr, members: BTreeMap<NodeId, Member>) {
        self.addr = addr;
        self.nodes.retain(|id, _| members.contains_key(id));
        for id in members.keys() {
            self.nodes.entry(*id).or_default();
        }
        self.members = members;
    }

    /// Sets whether this node has a session with any manager.
    pub fn set_session(&mut self, exists: bool) {
        self.has_session = exists;
    }

    /// When `tick` has to be called next; `None` if there are no other nodes.
    pub fn next_ms(&self) -> Option<u64> {
        if self.nodes.is_empty() {
            return None;
        }
        let running_series = self.nodes.values().filter_map(|node| node.gossip.series.as_ref());
        running_series.map(|series| series.sent_ms + PROBE_INTERVAL_MS).chain([self.next_check_ms]).min()
    }

    /// Does what is due. `signs` returns what is known of a node.
    pub fn tick(&mut self, now: u64, signs: &dyn Fn(&NodeId) -> Signs) -> Vec<Effect> {
        let checks_all = now >= self.next_check_ms;
        if checks_all {
            self.next_check_ms = now + CHECK_PERIOD_MS;
        }
        let mut running_series = self.nodes.values().filter(|node| node.gossip.series.is_some()).count();
        let mut effects = Vec::new();
        let had_inbound_loss = self.has_inbound_loss();
        for (id, node) in &mut self.nodes {
            if !checks_all && node.gossip.series.is_none() {
                continue;
            }
            let signs = signs(id);
            node.round_trips.add(signs.round_trip);
            let may_begin = running_series < MAX_SERIES;
            let should_probe = node.gossip.step(now, &signs, may_begin);
            // Any probe may be the first of a series. Counting each one can only put off a new series to a later tick.
            if may_begin && should_probe {
                running_series += 1;
            }
            let is_connecting = checks_all && node.manager.step(now, &signs);
            if should_probe || is_connecting {
                effects.push(Effect::Ask(*id));
            }
        }
        if !had_inbound_loss && self.has_inbound_loss() {
            self.nodes.values_mut().take(MAX_EXAMINED).for_each(|node| node.gossip.is_due = true);
            self.next_check_ms = now;
        }
        if checks_all {
            effects.extend(self.connect(now));
        }
        effects
    }

    fn has_inbound_loss(&self) -> bool {
        self.nodes.values().any(|node| node.gossip.lost == Some(Lost::Inbound))
    }

    /// Connects to the managers that are due.
    fn connect(&mut self, now: u64) -> Vec<Effect> {
        let managers: Vec<(NodeId, SocketAddr)> =
            self.members.iter().filter_map(|(id, member)| Some((*id, member.manager?))).collect();
        let last_tried_ms = |id: &NodeId| self.nodes.get(id).map_or(0, |node| node.manager.tried_ms);
        // The regular attempt goes to the manager that was tried longest ago.
        let longest_untried = managers.iter().map(|(id, _)| *id).min_by_key(last_tried_ms);
        let regular_target = if now >= self.next_connect_ms { longest_untried } else { None };
        if regular_target.is_some() {
            self.next_connect_ms = now + CONNECT_MS;
        }
        let mut effects = Vec::new();
        for (id, addr) in managers {
            let Some(path) = self.nodes.get_mut(&id).map(|node| &mut node.manager) else { continue };
            if path.began_ms.is_none() && (path.is_due || regular_target == Some(id)) {
                path.began_ms = Some(now);
                path.tried_ms = now;
                path.is_due = false;
                path.result = None;
                effects.push(Effect::Connect(id, addr));
            }
        }
        effects
    }

    /// Takes the result of [`Effect::Connect`].
    pub fn connected(&mut self, node: &NodeId, is_connected: bool) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.manager.result = Some(is_connected);
            // Evaluate the result at the next tick.
            self.next_check_ms = 0;
        }
    }

    /// Tries all nodes at once; in a large cluster only some. Earlier probe series do not count.
    pub fn examine(&mut self, now: u64) {
        for node in self.nodes.values_mut().take(MAX_EXAMINED) {
            node.gossip.series = Some(ProbeSeries { is_examination: true, ..ProbeSeries::new(now) });
            node.manager.is_due = true;
            node.manager.is_examined = true;
        }
        self.next_check_ms = now;
    }

    /// True while the result of an examination is not complete.
    pub fn is_examining(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|(id, node)| {
            let is_manager = self.members.get(id).is_some_and(|member| member.manager.is_some());
            node.gossip.series.as_ref().is_some_and(|series| series.is_examination)
                || (is_manager && node.manager.is_examined)
        })
    }

    /// The current findings.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (id, node) in &self.nodes {
            let Some(member) = self.members.get(id) else { continue };
            let here = (&self.node, self.addr);
            let other = NodeRef { id: *id, hostname: member.hostname.clone() };
            if let Some(lost) = node.gossip.lost {
                findings.push(gossip_lost(here, &other, member, lost));
            }
            if node.manager.is_blocked
                && let Some(manager) = member.manager
            {
                let severity = if self.has_session { Severity::Risk } else { Severity::Broken };
                findings.push(manager_blocked(here, &other, manager, severity));
            }
            let to_the_rest =
                self.nodes.iter().filter(|(third, _)| *third != id).map(|(_, node)| &node.round_trips);
            if let Some((recent_ms, usual_ms)) = node.round_trips.too_long(to_the_rest) {
                findings.push(slow_round_trip(&self.node, &other, recent_ms, usual_ms));
            }
        }
        findings
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lost {
    /// Messages of the other node do not arrive.
    Inbound,
    /// The other node does not get this node's messages.
    Outbound,
}

#[derive(Debug, Default)]
struct GossipPath {
    series: Option<ProbeSeries>,
    /// A series is to run although no probe of this node has failed.
    is_due: bool,
    /// When the last series ended.
    tried_ms: u64,
    /// When the next series may begin.
    next_ms: u64,
    /// The pause after the last series.
    pause_ms: u64,
    lost: Option<Lost>,
    /// When the current loss was found.
    lost_ms: u64,
}

/// Several probes in a row.
#[derive(Debug)]
struct ProbeSeries {
    began_ms: u64,
    sent_ms: u64,
    probes: u8,
    misses: u8,
    is_examination: bool,
}

impl ProbeSeries {
    fn new(now: u64) -> Self {
        Self { began_ms: now, sent_ms: now, probes: 0, misses: 0, is_examination: false }
    }

    /// A probe counts as missed only if another sign of life has arrived since it was sent.
    fn is_last_probe_missed(&self, now: u64, signs: &Signs) -> bool {
        let is_past_grace = now >= signs.since_ms + GRACE_MS;
        is_past_grace && signs.other_ms.is_some_and(|at| at >= self.sent_ms)
    }

    /// `None` while the series continues.
    fn result(&self, signs: &Signs) -> Option<SeriesResult> {
        let ends_early = self.is_examination && signs.is_doubted;
        let max_silent = if ends_early { MAX_SILENT_IF_DOUBTED } else { MAX_SILENT };
        // A miss shows that the node is alive, so the limit for silent nodes no longer applies.
        let max_probes = if self.misses == 0 { max_silent } else { u8::MAX };
        if signs.answered_ms.is_some_and(|at| at >= self.began_ms) {
            Some(SeriesResult::Answered)
        } else if self.misses >= MISSES {
            Some(SeriesResult::Missed)
        } else if self.probes >= max_probes {
            Some(SeriesResult::SeemsDead)
        } else {
            None
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum SeriesResult {
    Answered,
    /// The node is alive, but has not answered.
    Missed,
    /// The node has given too few signs of life to blame the path.
    SeemsDead,
}

impl GossipPath {
    /// Continues the series, or begins one if something seems wrong. Returns true if the node is to be probed now.
    fn step(&mut self, now: u64, signs: &Signs, may_begin: bool) -> bool {
        let is_new_miss = signs.missed_ms.is_some_and(|at| at > self.tried_ms);
        let seems_wrong = self.is_due || self.lost.is_some() || signs.is_doubted || is_new_miss;
        // Gossip from a silent node arrives again, so the next series need not wait.
        if self.lost == Some(Lost::Inbound) && signs.gossip_ms.is_some_and(|at| at > self.tried_ms) {
            self.next_ms = now;
        }
        if self.series.is_none() && seems_wrong && may_begin && now >= self.next_ms {
            self.series = Some(ProbeSeries::new(now));
        }
        let Some(series) = &mut self.series else { return false };
        if series.probes > 0 {
            if now < series.sent_ms + PROBE_INTERVAL_MS {
                return false;
            }
            if series.is_last_probe_missed(now, signs) {
                series.misses += 1;
            }
            if let Some(result) = series.result(signs) {
                self.conclude(now, signs, result);
                return false;
            }
        }
        series.probes += 1;
        series.sent_ms = now;
        true
    }

    fn conclude(&mut self, now: u64, signs: &Signs, result: SeriesResult) {
        let Some(series) = self.series.take() else { return };
        if self.lost.is_none() {
            self.lost_ms = now;
        }
        self.lost = match result {
            SeriesResult::Missed => Some(self.lost_direction(series.began_ms, signs)),
            SeriesResult::Answered | SeriesResult::SeemsDead => None,
        };
        self.pause_ms = match result {
            SeriesResult::SeemsDead => (2 * self.pause_ms).clamp(RETRY_MS, MAX_RETRY_MS),
            SeriesResult::Answered | SeriesResult::Missed => RETRY_MS,
        };
        self.is_due = false;
        self.tried_ms = now;
        self.next_ms = now + self.pause_ms;
    }

    /// Says which direction is broken, after a series that began at `began_ms` got no answer.
    fn lost_direction(&self, began_ms: u64, signs: &Signs) -> Lost {
        // If gossip from the node still arrives, only the outbound direction is broken. But such a node sends little
        // besides its own probe series, which may fall between ours. So once a loss is known, its messages since then
        // count too, back to two pauses before this series.
        let shortly_before_ms = began_ms.saturating_sub(2 * RETRY_MS);
        let counts_from_ms = match self.lost {
            Some(_) => self.lost_ms.clamp(shortly_before_ms, began_ms),
            None => began_ms,
        };
        let is_heard = signs.gossip_ms.is_some_and(|at| at >= counts_from_ms);
        if is_heard { Lost::Outbound } else { Lost::Inbound }
    }
}

#[derive(Debug, Default)]
struct ManagerPath {
    /// When the current attempt to connect began.
    began_ms: Option<u64>,
    /// When the latest attempt began, even if it has ended.
    tried_ms: u64,
    /// Whether the current attempt has connected; `None` until it ends.
    result: Option<bool>,
    /// Another attempt is to begin as soon as none is running.
    is_due: bool,
    /// The last attempt failed although the manager was alive.
    is_blocked: bool,
    /// An examination waits for the result of an attempt that has not ended yet.
    is_examined: bool,
}

impl ManagerPath {
    /// Evaluates a finished attempt, and decides whether another one is due. Returns true while an attempt is running:
    /// the node is then probed, because a failure counts only if the node is alive.
    fn step(&mut self, now: u64, signs: &Signs) -> bool {
        if let Some(began_ms) = self.began_ms {
            let Some(is_connected) = self.result.take() else { return true };
            let is_alive = [signs.gossip_ms, signs.other_ms]
                .iter()
                .flatten()
                .any(|at| *at + MAX_SIGN_AGE_MS >= now && *at >= began_ms);
            let is_past_grace = now >= signs.since_ms + GRACE_MS;
            self.is_blocked = !is_connected && is_alive && is_past_grace;
            self.began_ms = None;
            // If another attempt is due, this one began before the examination, which therefore keeps waiting.
            if !self.is_due {
                self.is_examined = false;
            }
        }
        let has_session_failed = signs.lost_ms.is_some_and(|at| at > self.tried_ms);
        let is_retry_due = self.is_blocked && now >= self.tried_ms + RETRY_MS;
        self.is_due |= has_session_failed || is_retry_due;
        false
    }
}

#[derive(Debug, Default)]
struct RoundTrips {
    /// The newest is the last.
    last: Vec<u64>,
    /// When the newest was measured.
    at_ms: u64,
    /// The shortest ever measured to this node.
    shortest: Option<u64>,
}

impl RoundTrips {
    fn add(&mut self, measured: Option<(u64, u64)>) {
        let Some((at_ms, took_ms)) = measured.filter(|(at_ms, _)| *at_ms > self.at_ms) else { return };
        self.at_ms = at_ms;
        self.shortest = Some(self.shortest.map_or(took_ms, |shortest| shortest.min(took_ms)));
        if self.last.len() == ROUND_TRIPS {
            self.last.remove(0);
        }
        self.last.push(took_ms);
    }

    /// If the last round trips were far too long, returns the shortest of them and the usual one to other nodes.
    fn too_long<'a>(&self, others: impl Iterator<Item = &'a Self>) -> Option<(u64, u64)> {
        let recent = self.last.iter().min().copied()?;
        if self.last.len() < ROUND_TRIPS || recent < LONG_MS {
            return None;
        }
        let mut others: Vec<u64> = others.filter_map(|other| other.last.iter().min().copied()).collect();
        others.sort_unstable();
        let median = others.get(others.len() / 2).copied()?;
        // A distant node is slower than the others too, but it has always been.
        let has_become_slower = self.shortest.is_some_and(|shortest| recent >= FACTOR * shortest);
        let exceeds_any_distance = recent >= LONGEST_MS;
        let is_slower_than_others = recent >= FACTOR * median;
        (is_slower_than_others && (has_become_slower || exceeds_any_distance)).then_some((recent, median))
    }
}

#[cfg(test)]
mod tests;
