//! Finds a permanent neighbor entry that sends this host's packets to a wrong MAC.
//!
//! The kernel never corrects such an entry. To check the entry, this module asks all machines on the link, as
//! the kernel does for other entries.

use super::lookup::{Outgoing, RouteTo, neighbour_mac, outgoing_vxlan};
use crate::KernelError;
use crate::netlink::query::link_of;
use crate::netlink::socket::NetlinkSocket;
use crate::packets::neighbor_request::ask;
use std::net::IpAddr;
use swarm_model::MacAddr;
use swarm_overlay::blocking_routes::VxlanFlow;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrongNeighbour {
    pub ip: IpAddr,
    pub interface: String,
    /// The MAC of the entry, and the one that answers.
    pub mac: MacAddr,
    pub answers: MacAddr,
}

/// Checks the entry by which this host's VXLAN packets are sent. May take a third of a second. `None` if it is right, if it is not
/// permanent, or if nothing answers.
pub fn wrong_neighbour(flow: &VxlanFlow) -> Result<Option<WrongNeighbour>, KernelError> {
    let RouteTo::Leads(Outgoing { interface, via, is_local: false, .. }) = outgoing_vxlan(flow)? else {
        return Ok(None);
    };
    let ip = via.unwrap_or(flow.to);
    let Some(entry) = neighbour_mac(ip)?.filter(|entry| entry.is_permanent) else { return Ok(None) };
    let link = link_of(&mut NetlinkSocket::route()?, &interface)?;
    let Some((index, own)) = link.and_then(|link| Some((link.index, link.mac?))) else { return Ok(None) };
    let answers = ask(index, (flow.from, own), &[ip])
        .map_err(|e| KernelError::io("look up a neighbor's MAC address", e))?;
    // Several machines may answer, such as one that answers for others (proxy ARP).
    let is_right = answers.iter().any(|(_, mac)| *mac == entry.mac);
    if is_right {
        return Ok(None);
    }
    Ok(answers.first().map(|(_, replying_mac)| WrongNeighbour {
        ip,
        interface,
        mac: entry.mac,
        answers: *replying_mac,
    }))
}
