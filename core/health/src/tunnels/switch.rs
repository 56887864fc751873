//! Decides when a switch of encryption enters its next phase, and when it is given up.
//!
//! Containers outlive their daemon, and keep the phase that it had. So the switch also waits for a node that has just gone down, unless
//! its host is dead, and gives up instead of cutting it off while it still can. A new leader only begins the waits again.

use super::findings::{PathEnd, TunnelPath, identity_taken, needs_tunnel, no_device, no_esp, unconfirmed};
use crate::tunnel_codes::TUNNEL_LOST;
use crate::{Finding, NodeRef, merge};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    ClusterSettings, EncryptionPhase, EncryptionSwitch, Node, NodeId, NodeState, PathFault, Revision,
    SwitchProblem, TunnelFault, some_of,
};

/// How long the switch waits for a node.
const NODE_WAIT_MS: u64 = 120_000;
/// How long faults must last. A peer that has just restarted needs a new handshake.
const FAULT_WAIT_MS: u64 = 12_000;
const MAX_PROBLEMS: usize = 3;

pub struct SwitchFacts<'a> {
    settings: &'a ClusterSettings,
    pub switch: &'a EncryptionSwitch,
    members: BTreeMap<NodeId, &'a Node>,
    /// The nodes whose tasks are known to run without their daemon.
    unattended: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwitchVerdict {
    Wait,
    Advance,
    GiveUp(Vec<SwitchProblem>),
}

/// The leader's timers, in monotonic milliseconds.
#[derive(Debug, Default)]
pub struct SwitchWatch {
    step: Revision,
    step_since_ms: u64,
    faults_since_ms: Option<u64>,
    /// The Down nodes that this switch has stopped waiting for.
    left_behind: BTreeSet<NodeId>,
}

impl SwitchWatch {
    pub fn judge(&mut self, facts: &SwitchFacts<'_>, now_ms: u64) -> SwitchVerdict {
        let encryption = facts.settings.encryption;
        if core::mem::replace(&mut self.step, encryption.step) != encryption.step {
            self.step_since_ms = now_ms;
            self.faults_since_ms = None;
        }
        let is_overdue = now_ms - self.step_since_ms >= NODE_WAIT_MS;
        if encryption.phase.is_trial(facts.switch.turns_on) {
            return self.judge_trial(facts, now_ms, is_overdue);
        }
        if is_overdue {
            self.left_behind.extend(facts.awaited().filter(|node| is_down(node)).map(|node| node.id));
        }
        let is_done = facts.awaited().all(|node| is_down(node) && self.left_behind.contains(&node.id));
        if is_done { SwitchVerdict::Advance } else { SwitchVerdict::Wait }
    }

    fn judge_trial(&mut self, facts: &SwitchFacts<'_>, now_ms: u64, is_overdue: bool) -> SwitchVerdict {
        let faults = facts.faults();
        self.faults_since_ms = (!faults.is_empty()).then_some(self.faults_since_ms.unwrap_or(now_ms));
        // A node that has confirmed this phase, and has failed since, could not follow to the next.
        let missing: Vec<&Node> =
            facts.participants().filter(|node| !is_ready(node) || !facts.has_confirmed(node)).collect();
        match self.faults_since_ms {
            Some(since_ms) if now_ms - since_ms >= FAULT_WAIT_MS => SwitchVerdict::GiveUp(problems(faults)),
            None if missing.is_empty() => SwitchVerdict::Advance,
            None if is_overdue => {
                self.left_behind.extend(missing.iter().map(|node| node.id));
                SwitchVerdict::GiveUp(problems(
                    missing.into_iter().map(|node| unconfirmed(&node_ref(node))).collect(),
                ))
            }
            Some(_) | None => SwitchVerdict::Wait,
        }
    }
}

impl<'a> SwitchFacts<'a> {
    pub fn new(
        settings: &'a ClusterSettings,
        switch: &'a EncryptionSwitch,
        nodes: impl Iterator<Item = &'a Node>,
        unattended: BTreeSet<NodeId>,
    ) -> Self {
        let members = nodes.filter(|node| node.status.state != NodeState::Disconnected);
        Self { settings, switch, members: members.map(|node| (node.id, node)).collect(), unattended }
    }

    fn participants(&self) -> impl Iterator<Item = &'a Node> {
        self.members.values().copied().filter(|node| self.takes_part(node))
    }

    /// The others catch up when they open a session.
    fn takes_part(&self, node: &Node) -> bool {
        match node.status.state {
            NodeState::Ready | NodeState::Unknown => true,
            NodeState::Down if self.unattended.contains(&node.id) => true,
            NodeState::Down if has_lost_containers(node) => false,
            NodeState::Down => {
                let grace_ms = if node.announced_stop { NODE_WAIT_MS } else { 0 };
                node.status.since_ms.saturating_add(grace_ms) >= self.switch.began_ms
            }
            NodeState::Pending | NodeState::Disconnected => false,
        }
    }

    fn has_confirmed(&self, node: &Node) -> bool {
        node.tunnel.as_ref().is_some_and(|tunnel| tunnel.step == self.settings.encryption.step)
    }

    pub fn awaited_names(&self) -> Vec<String> {
        sorted_names(self.awaited())
    }

    fn awaited(&self) -> impl Iterator<Item = &'a Node> {
        self.participants().filter(|node| self.switch.is_running && !self.has_confirmed(node))
    }

    /// Why the switch was given up, or else why nodes have no tunnel.
    pub fn problems(&self) -> Vec<SwitchProblem> {
        if self.switch.failure.is_empty() && !self.switch.is_running {
            problems(self.faults())
        } else {
            self.switch.failure.clone()
        }
    }

    /// For the operator, when the switch has ended.
    pub fn warnings(&self) -> Vec<String> {
        let is_on = self.settings.encryption.phase.is_on();
        let has_default_edge = self.settings.http.edge_constraints.is_empty();
        let has_changed = self.settings.encryption.step != 0;
        let absent = self.names(|node| has_changed && is_down(node) && !self.has_confirmed(node));
        let hidden = self.names(|node| is_on && has_default_edge && node.is_hidden_by_nat());
        let absent = absent.map(|names| format!("nodes that are down may have the old setting, which cuts them off until their daemons return: {names}"));
        let hidden = hidden.map(|names| {
            format!("nodes behind NAT serve no HTTP routes unless an edge constraint selects them: {names}")
        });
        absent.into_iter().chain(hidden).collect()
    }

    fn names(&self, is_selected: impl Fn(&Node) -> bool) -> Option<String> {
        let names = sorted_names(self.members.values().copied().filter(|node| is_selected(node)));
        (!names.is_empty()).then(|| some_of(&names))
    }

    fn faults(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for node in self.members.values().filter(|node| is_ready(node)) {
            // A node that cannot carry out the step reports its reason without one.
            let current =
                node.tunnel.iter().filter(|tunnel| [0, self.settings.encryption.step].contains(&tunnel.step));
            let faults = current.flat_map(|tunnel| &tunnel.faults);
            found.extend(faults.filter_map(|fault| self.finding(node, fault)));
        }
        if self.settings.encryption.phase == EncryptionPhase::ProbeClear {
            let asleep = self.members.values().filter(|node| is_down(node) && node.is_hidden_by_nat());
            found.extend(asleep.map(|node| needs_tunnel(&node_ref(node))));
        }
        found
    }

    /// `None` if the fault does not stand in the switch's way. A broken tunnel must not keep an operator from turning encryption off.
    fn finding(&self, node: &Node, fault: &TunnelFault) -> Option<Finding> {
        let here = node_ref(node);
        match fault {
            TunnelFault::NoDevice(_) | TunnelFault::IdentityTaken(_) if !self.switch.turns_on => None,
            TunnelFault::NoDevice(reason) => Some(no_device(&here, reason)),
            TunnelFault::IdentityTaken(owner) => {
                Some(identity_taken(&here, &self.members.get(owner)?.hostname))
            }
            TunnelFault::NoEsp(reason) => Some(no_esp(&here, reason)),
            TunnelFault::Path(peer, fault) => {
                let peer = self.members.get(peer).filter(|peer| is_ready(peer))?;
                Some(self.path_finding(node, peer, *fault))
            }
        }
    }

    fn path_finding(&self, node: &Node, peer: &Node, fault: PathFault) -> Finding {
        if matches!(fault, PathFault::ClearLost | PathFault::GossipLost)
            && let Some(hidden) = [node, peer].into_iter().find(|end| end.is_hidden_by_nat())
        {
            return needs_tunnel(&node_ref(hidden));
        }
        let ClusterSettings { encryption, data_path_port, .. } = *self.settings;
        TunnelPath {
            here: path_end(node, peer, fault),
            there: path_end(peer, node, fault),
            tunnel_port: encryption.port,
            data_path_port,
        }
        .finding(fault)
    }
}

fn path_end(node: &Node, other: &Node, fault: PathFault) -> PathEnd {
    let gateway = other.tunnel_identity().and_then(|identity| identity.nat_gateway);
    let on_data_path = node.member_tunnel().map_or(node.data_path_addr, |tunnel| tunnel.reached_at(gateway));
    PathEnd {
        node: node_ref(node),
        addr: if fault == PathFault::GossipLost { node.addr } else { on_data_path },
    }
}

/// Before a node with an engine goes down, the leader probes its host, and records a response as an announced stop.
fn has_lost_containers(down: &Node) -> bool {
    down.engine.as_ref().is_some_and(|engine| engine.is_away || !down.announced_stop)
}

fn sorted_names<'a>(nodes: impl Iterator<Item = &'a Node>) -> Vec<String> {
    let mut names: Vec<String> = nodes.map(|node| node.hostname.clone()).collect();
    names.sort();
    names
}

fn problems(findings: Vec<Finding>) -> Vec<SwitchProblem> {
    let merged = merge(Vec::new(), findings, &BTreeSet::new()).into_iter().take(MAX_PROBLEMS);
    merged.map(|one| problem(one.finding)).collect()
}

fn problem(Finding { code, what, fix, .. }: Finding) -> SwitchProblem {
    let first_step = if code == TUNNEL_LOST { "Check your provider's firewall first. " } else { "" };
    SwitchProblem { what, fix: format!("{first_step}{fix}") }
}

fn node_ref(node: &Node) -> NodeRef {
    NodeRef { id: node.id, hostname: node.hostname.clone() }
}

fn is_ready(node: &Node) -> bool {
    node.status.state == NodeState::Ready
}

fn is_down(node: &Node) -> bool {
    node.status.state == NodeState::Down
}
