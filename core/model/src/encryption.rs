//! The switch that sends all traffic between nodes through WireGuard, and what nodes report about their tunnels.

use crate::reported_text::one_line;
use crate::{NodeId, Revision};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};

/// The WireGuard device of every node.
pub const TUNNEL_DEVICE: &str = "swarm-wg";
/// A node's record has at most this many faults. The next attempt to switch finds the others.
const MAX_RECORDED_FAULTS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    pub phase: EncryptionPhase,
    /// WireGuard's UDP port.
    pub port: u16,
    /// The revision at which the phase began. Nodes confirm this number, because a phase can come again.
    pub step: Revision,
}

impl Default for Encryption {
    fn default() -> Self {
        Self { phase: EncryptionPhase::Off, port: Self::DEFAULT_PORT, step: 0 }
    }
}

impl Encryption {
    pub const DEFAULT_PORT: u16 = 4790;

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Nodes in consecutive phases accept each other's packets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionPhase {
    #[default]
    Off,
    /// Nodes have tunnels and accept packets from them, but send outside them.
    Prepare,
    /// As `Prepare`. All keys are known, and nodes report the peers that they cannot reach through the tunnel.
    Probe,
    /// Nodes send through the tunnels, and still accept clear text.
    Send,
    /// Nodes neither send nor accept clear text.
    Require,
    /// As `Send`. Nodes report the peers that they could not reach without the tunnel.
    ProbeClear,
}

impl EncryptionPhase {
    pub fn has_tunnels(self) -> bool {
        self != Self::Off
    }

    pub fn uses_tunnels(self) -> bool {
        matches!(self, Self::Send | Self::Require | Self::ProbeClear)
    }

    pub fn is_on(self) -> bool {
        self == Self::Require
    }

    /// `None` if this phase is the goal.
    pub fn next(self, turns_on: bool) -> Option<Self> {
        match (self, turns_on) {
            (Self::Require, true) | (Self::Off, false) => None,
            (Self::Off, true) | (Self::ProbeClear, false) => Some(Self::Prepare),
            (Self::Prepare, true) => Some(Self::Probe),
            (Self::Probe, true) => Some(Self::Send),
            (Self::Send | Self::ProbeClear, true) => Some(Self::Require),
            (Self::Send | Self::Require, false) => Some(Self::ProbeClear),
            (Self::Prepare | Self::Probe, false) => Some(Self::Off),
        }
    }

    /// True while traffic has its old path, so that the switch can still be given up.
    pub fn is_trial(self, turns_on: bool) -> bool {
        if turns_on { matches!(self, Self::Prepare | Self::Probe) } else { self == Self::ProbeClear }
    }
}

/// The last request to turn encryption on or off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionSwitch {
    /// A failure reverses it.
    pub turns_on: bool,
    pub is_running: bool,
    pub began_ms: u64,
    /// Why it was given up.
    pub failure: Vec<SwitchProblem>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchProblem {
    pub what: String,
    pub fix: String,
}

/// A public WireGuard key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TunnelKey(pub [u8; 32]);

/// A node's end of its tunnels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelIdentity {
    pub key: TunnelKey,
    /// The address inside the tunnels: the data path address before any translation. Unique in the cluster.
    pub addr: IpAddr,
    /// The address at which managers see it, if it is behind a NAT gateway that it has not advertised.
    pub nat_gateway: Option<IpAddr>,
}

/// A member's tunnel, in an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTunnel {
    pub identity: TunnelIdentity,
    /// The data path address that it advertises.
    pub outer_addr: IpAddr,
    /// The address at which it gossips without the tunnels.
    pub control_addr: IpAddr,
}

impl MemberTunnel {
    /// The member's address for a node behind this gateway, or behind none. Two nodes behind NAT can only meet in a private network.
    pub fn reached_at(&self, from_gateway: Option<IpAddr>) -> IpAddr {
        let is_usable =
            |gateway: &IpAddr| from_gateway.is_none() && gateway.is_ipv4() == self.outer_addr.is_ipv4();
        self.identity.nat_gateway.filter(is_usable).unwrap_or(self.outer_addr)
    }
}

/// A node's report about its tunnel, and the record of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTunnel {
    pub identity: Option<TunnelIdentity>,
    /// The last [`Encryption::step`] that it has carried out.
    pub step: Revision,
    pub faults: Vec<TunnelFault>,
}

impl NodeTunnel {
    /// Limits the size of a report.
    pub fn bounded(mut self) -> Self {
        self.faults.truncate(MAX_RECORDED_FAULTS);
        for fault in &mut self.faults {
            if let TunnelFault::NoDevice(reason) | TunnelFault::NoEsp(reason) = fault {
                *reason = one_line(reason);
            }
        }
        self
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TunnelFault {
    /// The node cannot set up WireGuard, for this reason.
    NoDevice(String),
    /// The node's encrypted networks cannot return to IPsec, for this reason.
    NoEsp(String),
    /// This other node has the same address or key.
    IdentityTaken(NodeId),
    Path(NodeId, PathFault),
}

/// Why a node gets no response from a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathFault {
    /// No WireGuard packet arrives.
    Lost,
    /// WireGuard packets arrive, but no probe comes out of the tunnel.
    Blocked,
    /// The peer's probes arrive, but it does not get those of this node.
    Unanswered,
    /// The two are behind different NAT gateways.
    Apart,
    /// The tunnel works, but VXLAN outside it does not.
    ClearLost,
    /// The tunnel works, but gossip outside it does not.
    GossipLost,
    /// The tunnel works, but IPsec does not.
    EspLost,
}

#[cfg(test)]
mod tests {
    use super::EncryptionPhase::{self, *};

    const PHASES: [EncryptionPhase; 6] = [Off, Prepare, Probe, Send, Require, ProbeClear];

    fn accepts(receiver: EncryptionPhase, sender: EncryptionPhase) -> bool {
        if sender.uses_tunnels() { receiver.has_tunnels() } else { !receiver.is_on() }
    }

    #[test]
    fn every_step_is_lossless_and_traffic_moves_only_after_a_probe() {
        for (phase, turns_on) in PHASES.into_iter().flat_map(|phase| [(phase, true), (phase, false)]) {
            let last = core::iter::successors(Some(phase), |phase| phase.next(turns_on)).take(9).last();
            assert_eq!(last, Some(if turns_on { Require } else { Off }));
            let Some(next) = phase.next(turns_on) else { continue };
            assert!(accepts(phase, next) && accepts(next, phase), "{phase:?} and {next:?}");
            assert!(phase.uses_tunnels() == next.uses_tunnels() || matches!(phase, Probe | ProbeClear));
        }
    }
}
