//! The probes of the tunnels. They are VXLAN packets of the data path check's network, so firewalls treat them like those of containers.
//!
//! After the Ethernet header come two bytes: 1 for an answer, and the number of the route.

use alloc::vec::Vec;
use swarm_model::{MacAddr, Vni};

/// The second EtherType that IEEE 802 reserves for experiments.
pub const ETHERTYPE: u16 = 0x88b6;
/// The flags of a header with a valid VNI (RFC 7348 §5).
const VXLAN_FLAGS: [u8; 4] = [0x08, 0, 0, 0];
const VXLAN_HEADER_BYTES: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeRoute {
    Tunnel,
    Clear,
    /// Outside the tunnel, to the port of gossip.
    Gossip,
}

impl ProbeRoute {
    pub const ALL: [Self; 3] = [Self::Tunnel, Self::Clear, Self::Gossip];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probe {
    pub from: MacAddr,
    pub is_answer: bool,
    pub route: ProbeRoute,
}

impl Probe {
    /// The UDP payload, with its VXLAN header.
    pub fn encode(&self, to: MacAddr) -> Vec<u8> {
        let vni = (Vni::PATH_CHECK.get() << 8).to_be_bytes();
        let body = [u8::from(self.is_answer), self.route as u8];
        [&VXLAN_FLAGS[..], &vni, &to.0, &self.from.0, &ETHERTYPE.to_be_bytes(), &body].concat()
    }

    /// Reads the Ethernet frame that the kernel has unpacked.
    pub fn decode(frame: &[u8]) -> Option<Self> {
        let from = MacAddr(frame.get(6..12)?.try_into().ok()?);
        let &[answer @ 0..=1, route] = frame.get(14..16)? else { return None };
        Some(Self { from, is_answer: answer == 1, route: *ProbeRoute::ALL.get(usize::from(route))? })
    }

    /// Reads a datagram that has arrived at the port of gossip. `None` if it is anything but a probe of that port.
    pub fn among_gossip(datagram: &[u8]) -> Option<Self> {
        let frame = datagram.get(VXLAN_HEADER_BYTES..)?;
        let to = MacAddr(*frame.first_chunk()?);
        Self::decode(frame).filter(|probe| probe.route == ProbeRoute::Gossip && probe.encode(to) == datagram)
    }
}
