//! Checks the WireGuard tunnels between nodes, and decides from the results when a switch of encryption continues.

mod findings;
mod frame;
mod probes;
mod switch;
#[cfg(test)]
mod tests;

pub use findings::{PathEnd, TunnelPath, encryption_note, identity_taken, no_device};
pub use frame::{ETHERTYPE, Probe, ProbeRoute};
pub use probes::{PeerProbes, ROUND_MS, TunnelState};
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
        use EncryptionPhase::{Probe, ProbeClear};
        use TunnelState::{Connected, Connecting, Failed};
        let mut faults = Vec::new();
        for (node, tunnel) in self.tunnels {
            let fault = match (phase, *tunnel, self.clear.get(node)) {
                (Probe | ProbeClear, Connecting, _) => return None,
                (Probe, Failed(PathFault::Apart), Some(Failed(_))) => continue,
                (Probe, Failed(PathFault::Apart), Some(Connected)) => PathFault::Lost,
                (Probe, Failed(PathFault::Apart), _) => return None,
                (Probe, Failed(fault), _) => fault,
                (ProbeClear, Connected, None | Some(Connecting)) => return None,
                (ProbeClear, Connected, Some(Failed(_))) => PathFault::ClearLost,
                (ProbeClear, Connected, _) if self.without_esp.contains(node) => PathFault::EspLost,
                _ => continue,
            };
            faults.push(TunnelFault::Path(*node, fault));
        }
        Some(faults)
    }
}
