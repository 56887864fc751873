//! Assigns addresses on a network of this host. The caller passes in which addresses are taken.

use super::LocalRefusal;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::{
    DnsName, LocalAddresses, LocalNetwork, MacAddr, Subnet, first_free, is_reserved, mac_for_ip,
};

/// The addresses requested for an endpoint. `None`: any.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestedAddresses {
    /// Up to one address of each family.
    pub ips: [Option<IpAddr>; 2],
    pub mac: Option<MacAddr>,
}

/// An endpoint on the network, with its addresses.
#[derive(Debug, Clone, Copy)]
pub struct Holder<'a> {
    pub name: &'a DnsName,
    pub given: &'a LocalAddresses,
}

/// Assigns one address of each family that the network has, and a MAC that no other endpoint on it has.
pub fn lease(
    network: &mut LocalNetwork,
    requested: RequestedAddresses,
    holders: &[Holder<'_>],
) -> Result<LocalAddresses, LocalRefusal> {
    let requested_nets = requested.ips.into_iter().flatten().map(|ip| check_requested(network, ip, holders));
    let requested_nets: Vec<IpNet> = requested_nets.collect::<Result<_, _>>()?;
    let mut addresses: Vec<IpNet> = Vec::new();
    for ipv4 in [true, false] {
        if let Some(net) = requested_nets.iter().find(|net| net.addr().is_ipv4() == ipv4) {
            addresses.push(*net);
        } else if network.subnets.iter().any(|s| s.cidr.addr().is_ipv4() == ipv4) {
            // Unless a MAC is requested, it is derived from the first address.
            let determines_mac = requested.mac.is_none() && addresses.is_empty();
            addresses.push(next_free(network, ipv4, determines_mac, holders)?);
        }
    }
    let derived = addresses.first().map(|net| mac_for_ip(net.addr()));
    let mac = requested.mac.or(derived);
    let mac = mac.ok_or_else(|| LocalRefusal::Exhausted { network: network.name().clone() })?;
    match holders.iter().find(|holder| holder.given.mac == mac) {
        None => Ok(LocalAddresses { addresses, mac }),
        Some(holder) => {
            Err(LocalRefusal::MacTaken { mac, network: network.name().clone(), by: holder.name.clone() })
        }
    }
}

fn check_requested(
    network: &LocalNetwork,
    ip: IpAddr,
    holders: &[Holder<'_>],
) -> Result<IpNet, LocalRefusal> {
    let name = || network.name().clone();
    let Some(subnet) = network.subnets.iter().find(|subnet| subnet.cidr.contains(&ip)) else {
        let subnets = network.subnets.iter().map(|subnet| subnet.cidr).collect();
        return Err(LocalRefusal::AddressOutside { ip, network: name(), subnets });
    };
    if is_reserved(subnet, ip) {
        return Err(LocalRefusal::AddressReserved { ip, network: name() });
    }
    match holders.iter().find(|holder| has_address(holder, ip)) {
        None => Ok(in_subnet(subnet, ip)),
        Some(holder) => Err(LocalRefusal::AddressTaken { ip, network: name(), by: holder.name.clone() }),
    }
}

/// Chooses a free address. `determines_mac`: the MAC will be derived from this address, so that MAC must be free too.
fn next_free(
    network: &mut LocalNetwork,
    ipv4: bool,
    determines_mac: bool,
    holders: &[Holder<'_>],
) -> Result<IpNet, LocalRefusal> {
    let of_family = |subnet: &Subnet| subnet.cidr.addr().is_ipv4() == ipv4;
    for (subnet, last) in network.subnets.iter().zip(&mut network.last).filter(|(s, _)| of_family(s)) {
        let mac_taken =
            |ip| determines_mac && holders.iter().any(|holder| holder.given.mac == mac_for_ip(ip));
        let free = |ip| {
            !is_reserved(subnet, ip)
                && !holders.iter().any(|holder| has_address(holder, ip))
                && !mac_taken(ip)
        };
        if let Some(ip) = first_free(subnet, *last, &free) {
            *last = Some(ip);
            return Ok(in_subnet(subnet, ip));
        }
    }
    Err(LocalRefusal::Exhausted { network: network.name().clone() })
}

fn has_address(holder: &Holder<'_>, ip: IpAddr) -> bool {
    holder.given.addresses.iter().any(|held| held.addr() == ip)
}

/// The prefix length comes from the subnet, so it is valid.
fn in_subnet(subnet: &Subnet, ip: IpAddr) -> IpNet {
    IpNet::new(ip, subnet.cidr.prefix_len()).unwrap_or(subnet.cidr)
}
