//! The maps' keys and values, as `bpf/forward.c` declares them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use swarm_model::{HostPort, MacAddr, Protocol};

pub(crate) type SourceBytes = [u8; 44];
pub(crate) type MacBytes = [u8; 8];
pub(crate) type DestinationBytes = [u8; 8];
pub(crate) type AdmittedBytes = [u8; 10];

/// The source addresses that a device may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// A port: only from these addresses. Unused ones are unspecified.
    Port { mac: MacAddr, role: Role, ipv4: Ipv4Addr, ipv6: [Ipv6Addr; 2] },
    /// The VXLAN device: anything, because the sender's host has checked it.
    Vxlan,
}

/// `enum role` in the program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Plain = 0,
    Router = 2,
    Protected = 3,
}

const VXLAN_ROLE: u8 = 1;

impl Source {
    /// A port with these addresses. If there are more than the map has room for, the port's packets from the others take the bridge.
    pub fn of_port(mac: MacAddr, role: Role, addresses: impl IntoIterator<Item = IpAddr>) -> Self {
        let (mut ipv4, mut ipv6) = (Ipv4Addr::UNSPECIFIED, [Ipv6Addr::UNSPECIFIED; 2]);
        for address in addresses {
            match address {
                IpAddr::V4(ip) if ipv4.is_unspecified() => ipv4 = ip,
                IpAddr::V4(_) => {}
                IpAddr::V6(ip) => {
                    if let Some(free) = ipv6.iter_mut().find(|held| held.is_unspecified()) {
                        *free = ip;
                    }
                }
            }
        }
        Self::Port { mac, role, ipv4, ipv6 }
    }

    pub(crate) fn to_bytes(self, is_filtered: bool) -> SourceBytes {
        let (mac, role, ipv4, [first, second]) = match self {
            Self::Port { mac, role, ipv4, ipv6 } => (mac.0, role as u8, ipv4, ipv6),
            Self::Vxlan => ([0; 6], VXLAN_ROLE, Ipv4Addr::UNSPECIFIED, [Ipv6Addr::UNSPECIFIED; 2]),
        };
        let parts =
            [&mac[..], &[role, is_filtered.into()], &ipv4.octets(), &first.octets(), &second.octets()];
        let mut bytes = [0; 44];
        bytes.iter_mut().zip(parts.concat()).for_each(|(to, from)| *to = from);
        bytes
    }
}

/// The device that leads to a MAC address, by its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    Port(u32),
    Vxlan(u32),
}

impl Destination {
    pub(crate) fn to_bytes(self) -> DestinationBytes {
        let (index, is_vxlan) = match self {
            Self::Port(index) => (index, 0u32),
            Self::Vxlan(index) => (index, 1),
        };
        let ([a, b, c, d], [e, f, g, h]) = (index.to_ne_bytes(), is_vxlan.to_ne_bytes());
        [a, b, c, d, e, f, g, h]
    }

    pub(crate) fn from_bytes([a, b, c, d, e, f, g, h]: DestinationBytes) -> Self {
        let (index, is_vxlan) = (u32::from_ne_bytes([a, b, c, d]), u32::from_ne_bytes([e, f, g, h]));
        if is_vxlan == 0 { Self::Port(index) } else { Self::Vxlan(index) }
    }
}

/// An element of the filter of `ingress`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Admitted {
    pub mac: MacAddr,
    /// The port that routers may connect to. `None` if the MAC is that of a router.
    pub target: Option<HostPort>,
}

impl Admitted {
    pub(crate) fn to_bytes(self) -> AdmittedBytes {
        let (protocol, port) = self.target.map_or((0, 0), |target| (target.protocol.number(), target.port));
        let ([a, b, c, d, e, f], [high, low]) = (self.mac.0, port.to_be_bytes());
        [a, b, c, d, e, f, protocol, 0, high, low]
    }

    pub(crate) fn from_bytes([a, b, c, d, e, f, protocol, _, high, low]: AdmittedBytes) -> Self {
        let port = u16::from_be_bytes([high, low]);
        let target = Protocol::from_number(protocol).map(|protocol| HostPort { protocol, port });
        Self { mac: MacAddr([a, b, c, d, e, f]), target }
    }
}

pub(crate) fn mac_key(MacAddr([a, b, c, d, e, f]): MacAddr) -> MacBytes {
    [a, b, c, d, e, f, 0, 0]
}

pub(crate) fn mac_of([a, b, c, d, e, f, _, _]: MacBytes) -> MacAddr {
    MacAddr([a, b, c, d, e, f])
}

/// The traffic that a program has forwarded past the bridge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub to_other_hosts: Amount,
    pub from_other_hosts: Amount,
    pub within_host: Amount,
}

/// Packets that are segmented later count as one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amount {
    pub packets: u64,
    pub bytes: u64,
}

impl std::iter::Sum for Traffic {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, traffic| Self {
            to_other_hosts: sum.to_other_hosts + traffic.to_other_hosts,
            from_other_hosts: sum.from_other_hosts + traffic.from_other_hosts,
            within_host: sum.within_host + traffic.within_host,
        })
    }
}

impl std::ops::Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { packets: self.packets + other.packets, bytes: self.bytes + other.bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_has_the_layout_of_the_c_structure() {
        let mac = MacAddr([2, 0x42, 10, 0, 1, 2]);
        let addresses = ["10.0.1.2", "fd00::2", "10.0.1.3", "fe80::2", "fd00::3"];
        let addresses = addresses.map(|address| address.parse().unwrap());
        let bytes = Source::of_port(mac, Role::Protected, addresses).to_bytes(false);
        assert_eq!(bytes[..12], [2, 0x42, 10, 0, 1, 2, 3, 0, 10, 0, 1, 2]);
        assert_eq!((bytes[12], bytes[27], bytes[28], bytes[43]), (0xfd, 2, 0xfe, 2));
        assert_eq!(Source::Vxlan.to_bytes(true)[..8], [0, 0, 0, 0, 0, 0, 1, 1]);
    }
}
