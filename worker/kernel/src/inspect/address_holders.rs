//! Finds out which machines on this node's network hold an IPv4 address, with the probe of RFC 5227. It changes no machine's
//! neighbor table.

use crate::KernelError;
use crate::netlink::query::{addresses, links};
use crate::netlink::socket::NetlinkSocket;
use crate::packets::neighbor_request::ask;
use std::net::{IpAddr, Ipv4Addr};
use swarm_model::MacAddr;

/// The machines that have answered the probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressHolders {
    /// The interface that has this node's address.
    pub interface: String,
    pub mac: MacAddr,
    /// Each address with the MAC of a machine that holds it. This host's own interfaces are left out.
    pub holders: Vec<(Ipv4Addr, MacAddr)>,
}

/// Asks for all of `wanted` on the interface that has the address `own`. Takes a third of a second. `None` if no Ethernet interface
/// of the calling thread's namespace has it.
pub fn address_holders(own: Ipv4Addr, wanted: &[Ipv4Addr]) -> Result<Option<AddressHolders>, KernelError> {
    let mut netlink = NetlinkSocket::route()?;
    let (addresses, links) = (addresses(&mut netlink)?, links(&mut netlink)?);
    let has_own =
        |index| addresses.get(&index).is_some_and(|all| all.iter().any(|net| net.addr() == IpAddr::V4(own)));
    let own_link = links.iter().find(|link| link.up && !link.loopback && !link.no_arp && has_own(link.index));
    let Some(link) = own_link else { return Ok(None) };
    let Some(mac) = link.mac.filter(|mac| mac.0 != [0; 6]) else { return Ok(None) };
    let wanted: Vec<IpAddr> = wanted.iter().copied().map(IpAddr::V4).collect();
    let answers = ask(link.index, (Ipv4Addr::UNSPECIFIED.into(), mac), &wanted)
        .map_err(|error| KernelError::io("probe for duplicates of this node's address", error))?;
    let is_ours = |mac: &MacAddr| links.iter().any(|link| link.mac == Some(*mac));
    let foreign_holder = |(ip, mac): (IpAddr, MacAddr)| match ip {
        IpAddr::V4(ip) if !is_ours(&mac) => Some((ip, mac)),
        _ => None,
    };
    let mut holders: Vec<_> = answers.into_iter().filter_map(foreign_holder).collect();
    holders.sort_unstable();
    holders.dedup();
    Ok(Some(AddressHolders { interface: link.name.clone(), mac, holders }))
}
