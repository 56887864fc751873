//! The probes of the tunnels. They are VXLAN packets of the data path check's network, so firewalls treat them like those of containers.
//!
//! After the Ethernet header come two bytes: 1 for an answer, and 1 for the route outside the tunnel.

use alloc::vec::Vec;
use swarm_model::{MacAddr, Vni};

/// The second EtherType that IEEE 802 reserves for experiments.
pub const ETHERTYPE: u16 = 0x88b6;
/// The flags of a header with a valid VNI (RFC 7348 §5).
const VXLAN_FLAGS: [u8; 4] = [0x08, 0, 0, 0];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeRoute {
    Tunnel,
    Clear,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    pub from: MacAddr,
    pub is_answer: bool,
    pub route: ProbeRoute,
}

impl Probe {
    /// The UDP payload, with its VXLAN header.
    pub fn encode(&self, to: MacAddr) -> Vec<u8> {
        let vni = (Vni::PATH_CHECK.get() << 8).to_be_bytes();
        let body = [self.is_answer, self.route == ProbeRoute::Clear].map(u8::from);
        [&VXLAN_FLAGS[..], &vni, &to.0, &self.from.0, &ETHERTYPE.to_be_bytes(), &body].concat()
    }

    /// Reads the Ethernet frame that the kernel has unpacked.
    pub fn decode(frame: &[u8]) -> Option<Self> {
        let from = MacAddr(frame.get(6..12)?.try_into().ok()?);
        let &[answer @ 0..=1, clear @ 0..=1] = frame.get(14..16)? else { return None };
        Some(Self {
            from,
            is_answer: answer == 1,
            route: if clear == 1 { ProbeRoute::Clear } else { ProbeRoute::Tunnel },
        })
    }
}
