//! Tells public addresses from private ones.

use core::net::IpAddr;

/// In the order of preference for traffic between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressScope {
    Private,
    /// 100.64.0.0/10, which VPNs use.
    Shared,
    PrivateV6,
    Public,
    PublicV6,
}

impl AddressScope {
    pub fn of(ip: IpAddr) -> Self {
        match ip {
            IpAddr::V4(ip) if ip.is_private() || ip.is_link_local() || ip.is_loopback() => Self::Private,
            IpAddr::V4(ip) if matches!(ip.octets(), [100, 64..=127, ..]) => Self::Shared,
            IpAddr::V4(_) => Self::Public,
            IpAddr::V6(ip) if ip.is_unique_local() || ip.is_loopback() => Self::PrivateV6,
            IpAddr::V6(_) => Self::PublicV6,
        }
    }
}

pub fn is_public(ip: IpAddr) -> bool {
    AddressScope::of(ip) >= AddressScope::Public
}
