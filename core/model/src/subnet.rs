//! Address arithmetic within one subnet: first and last address, reserved addresses, the next free one.

use crate::Subnet;
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use ipnet::IpNet;

/// First and last address of a subnet as numbers.
pub fn bounds(net: &IpNet) -> (u128, u128) {
    match net {
        IpNet::V4(net) => (u32::from(net.network()).into(), u32::from(net.broadcast()).into()),
        IpNet::V6(net) => (net.network().into(), net.broadcast().into()),
    }
}

/// True for addresses that no endpoint can have.
pub fn is_reserved(subnet: &Subnet, ip: IpAddr) -> bool {
    let broadcast = ip.is_ipv4() && ip == subnet.cidr.broadcast();
    // In IPv4 this is the network's address, in IPv6 the anycast address of routers (RFC 4291 §2.6.1).
    ip == subnet.cidr.network()
        || broadcast
        || ip == subnet.gateway
        || subnet.aux_addresses.values().any(|aux| *aux == ip)
}

/// The next address for which `free` is true. The search starts after `last`, the address allocated last, and wraps around.
pub fn first_free(subnet: &Subnet, last: Option<IpAddr>, free: &dyn Fn(IpAddr) -> bool) -> Option<IpAddr> {
    let (first, end) = bounds(&subnet.ip_range.unwrap_or(subnet.cidr));
    let ipv4 = subnet.cidr.addr().is_ipv4();
    let start = match last.map(number_of) {
        Some(previous) if (first..end).contains(&previous) => previous + 1,
        Some(_) | None => first,
    };
    let candidates = (start..=end).chain(first..start);
    candidates.filter_map(|number| address(number, ipv4)).find(|ip| free(*ip))
}

/// The first host address that is not an auxiliary one.
pub fn default_gateway(subnet: &IpNet, aux: &BTreeMap<String, IpAddr>) -> Option<IpAddr> {
    let (first, last) = bounds(subnet);
    // At most `aux.len()` addresses are taken, so one more is enough.
    (first + 1..last).take(aux.len() + 1).find_map(|number| {
        let ip = address(number, subnet.addr().is_ipv4())?;
        aux.values().all(|taken| *taken != ip).then_some(ip)
    })
}

fn number_of(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u32::from(ip).into(),
        IpAddr::V6(ip) => ip.into(),
    }
}

fn address(number: u128, ipv4: bool) -> Option<IpAddr> {
    if ipv4 {
        u32::try_from(number).ok().map(|number| IpAddr::V4(Ipv4Addr::from(number)))
    } else {
        Some(IpAddr::V6(Ipv6Addr::from(number)))
    }
}
