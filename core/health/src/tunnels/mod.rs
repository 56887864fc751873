//! Checks the WireGuard tunnels between nodes, and decides from the results when a switch of encryption continues.

mod findings;
mod frame;
mod probes;
mod switch;
#[cfg(test)]
mod tests;

pub use findings::{PathEnd, TunnelPath, encryption_note, failed_switch_note, identity_taken, no_device};
pub use frame::{ETHERTYPE, Probe, ProbeRoute};
pub use probes::{PeerPlace, PeerProbes, ROUND_MS, TunnelState};
pub use switch::{SwitchFacts, SwitchVerdict, SwitchWatch};

use crate::Finding;
use crate::control_ports::{GOSSIP_LOST, GOSSIP_SILENT};
use crate::merge::consequences::LOST;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{EncryptionPhase, NodeId, PathFault, TunnelFault};

/// True for a finding of the other checks that would blame a port that the tunnels have replaced. `states` are those of the tunnels in use.
pub fn is_superseded(finding: &Finding, states: &BTreeMap<NodeId, TunnelState>) -> bool {
    let Some(state) = finding.other.as_ref().and_then(|other| states.get(&other.id)) else { return false };
    let code = finding.code.as_str();
    if [GOSSIP_LOST, GOSSIP_SILENT].contains(&code) {
        *state != TunnelState::Connected
    } else {
        LOST.contains(&code)
    }
}

/// A node's paths to its peers.
pub struct PathStates<'a> {
    pub tunnels: &'a BTreeMap<NodeId, TunnelState>,
    pub clear: &'a BTreeMap<NodeId, TunnelState>,
    pub gossip: &'a BTreeMap<NodeId, TunnelState>,
    /// The peers on its encrypted networks for which IPsec is not verified.
    pub without_esp: &'a BTreeSet<NodeId>,
}

impl PathStates<'_> {
    /// True if the peers reach this node without the tunnels too, so that no NAT hides it. `None` while probes are undecided.
    pub fn is_reached_directly(&self) -> Option<bool> {
        let live =
            self.clear.iter().filter(|(node, _)| self.tunnels.get(node) == Some(&TunnelState::Connected));
        let states: Vec<TunnelState> = live.map(|(_, state)| *state).collect();
        let is_reached = !states.is_empty() && states.iter().all(|state| *state == TunnelState::Connected);
        (!states.contains(&TunnelState::Connecting)).then_some(is_reached)
    }

    /// The paths that the next phase would break. `None` while probes are undecided.
    pub fn faults(&self, phase: EncryptionPhase) -> Option<Vec<TunnelFault>> {
        let mut faults = Vec::new();
        for (node, tunnel) in self.tunnels {
            let found = match (phase, *tunnel) {
                (EncryptionPhase::Probe | EncryptionPhase::ProbeClear, TunnelState::Connecting) => {
                    return None;
                }
                (EncryptionPhase::Probe, TunnelState::Failed(PathFault::Apart)) => {
                    Vec::from_iter(works(self.clear, node)?.then_some(PathFault::Lost))
                }
                (EncryptionPhase::Probe, TunnelState::Failed(fault)) => Vec::from([fault]),
                (EncryptionPhase::ProbeClear, TunnelState::Connected) => self.faults_without_tunnel(node)?,
                _ => continue,
            };
            faults.extend(found.into_iter().map(|fault| TunnelFault::Path(*node, fault)));
        }
        Some(faults)
    }

    fn faults_without_tunnel(&self, node: &NodeId) -> Option<Vec<PathFault>> {
        let has_vxlan = works(self.clear, node)?;
        let faults = [
            (!has_vxlan).then_some(PathFault::ClearLost),
            (!works(self.gossip, node)?).then_some(PathFault::GossipLost),
            (has_vxlan && self.without_esp.contains(node)).then_some(PathFault::EspLost),
        ];
        Some(faults.into_iter().flatten().collect())
    }
}

/// `None` while the probes on this route are undecided.
fn works(route: &BTreeMap<NodeId, TunnelState>, node: &NodeId) -> Option<bool> {
    let state = route.get(node).filter(|state| **state != TunnelState::Connecting)?;
    Some(*state == TunnelState::Connected)
}
