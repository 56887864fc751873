//! Single lookups in the calling thread's namespace: where a packet to an address would go, whether the next hop
//! answers, and how many packets were encrypted.

use crate::KernelError;
use crate::netlink::query::{dump_family, link_of};
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{
    AF_INET, AF_INET6, GET_NEIGH, GET_ROUTE, GET_RULE, NUD_FAILED, NUD_INCOMPLETE, NUD_PERMANENT,
    ROUTE_LOCAL, ROUTE_UNICAST, RTA_OIF, RTA_PREFSRC,
};
use crate::netlink::wire::{Messages, attr, u32_at};
use crate::netlink::{messages, query, read, xfrm};
use nix::errno::Errno;
use std::net::IpAddr;
use swarm_model::MacAddr;
use swarm_overlay::blocking_routes::{Refusal, VxlanFlow, refusal};

/// What the kernel would do with a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    pub interface: String,
    /// MTU of the interface.
    pub mtu: u32,
    /// The address that the packet would come from.
    pub source: Option<IpAddr>,
    pub via: Option<IpAddr>,
    /// The destination is an address of this namespace.
    pub is_local: bool,
}

/// The result of [`outgoing`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteTo {
    Leads(Outgoing),
    /// No route matches.
    Missing,
    /// The route refuses packets: its type is unreachable, prohibit or blackhole.
    Refuses,
}

/// Asks for the route to an address.
pub fn outgoing(to: IpAddr) -> Result<RouteTo, KernelError> {
    let mut request = Messages::default();
    messages::get_route(&mut request, to);
    look_up_route(request)
}

/// Asks for the route of this host's VXLAN packets to another host.
pub fn outgoing_vxlan(flow: &VxlanFlow) -> Result<RouteTo, KernelError> {
    let mut request = Messages::default();
    messages::get_vxlan_route(&mut request, flow);
    look_up_route(request)
}

/// The routing rule or the route that refuses these packets.
pub fn refusal_of(flow: &VxlanFlow) -> Result<Option<Refusal>, KernelError> {
    let mut route = NetlinkSocket::route()?;
    let family = if flow.to.is_ipv4() { AF_INET } else { AF_INET6 };
    let rules = dump_family(&mut route, GET_RULE, family, "read the routing rules")?;
    let routes = dump_family(&mut route, GET_ROUTE, family, "read the routes")?;
    let rules: Vec<_> = rules.iter().filter_map(|answer| read::refusing_rule(&answer.body)).collect();
    let routes: Vec<_> = routes.iter().filter_map(|answer| read::refusing_route(&answer.body)).collect();
    Ok(refusal(&rules, &routes, flow))
}

fn look_up_route(request: Messages) -> Result<RouteTo, KernelError> {
    let mut route = NetlinkSocket::route()?;
    let answer = match route.get(request, "look up a route") {
        Ok(Some(answer)) => answer.body,
        Ok(None) => return Ok(RouteTo::Missing),
        Err(error) => {
            return match error.errno() {
                Some(Errno::ENETUNREACH) => Ok(RouteTo::Missing),
                // The errors of the route types unreachable, prohibit and blackhole.
                Some(Errno::EHOSTUNREACH | Errno::EACCES | Errno::EINVAL) => Ok(RouteTo::Refuses),
                _ => Err(error),
            };
        }
    };
    // `rtmsg` has the route's type at byte 7.
    let kind = answer.get(7).copied().unwrap_or_default();
    if ![ROUTE_UNICAST, ROUTE_LOCAL].contains(&kind) {
        return Ok(RouteTo::Refuses);
    }
    let index = attr(&answer, read::ROUTE_HEADER, RTA_OIF).and_then(|value| u32_at(value, 0));
    let link = query::links(&mut route)?.into_iter().find(|link| Some(link.index) == index);
    let link = link.unwrap_or_default();
    Ok(RouteTo::Leads(Outgoing {
        interface: link.name,
        mtu: link.mtu,
        source: attr(&answer, read::ROUTE_HEADER, RTA_PREFSRC).and_then(read::ip),
        via: read::router(&answer, read::ROUTE_HEADER),
        is_local: kind == ROUTE_LOCAL,
    }))
}

/// The entries for an address in the neighbor table of this namespace.
fn neighbour_entries(neighbour: IpAddr) -> Result<Vec<read::Neighbour>, KernelError> {
    let family = if neighbour.is_ipv4() { AF_INET } else { AF_INET6 };
    let answers = dump_family(&mut NetlinkSocket::route()?, GET_NEIGH, family, "read the neighbor table")?;
    let entries = answers.iter().filter_map(|answer| read::neighbour(&answer.body));
    Ok(entries.filter(|entry| entry.to == Some(neighbour)).collect())
}

/// True if a neighbor has not answered the last ARP requests or neighbor solicitations of this namespace.
pub fn is_silent(neighbour: IpAddr) -> Result<bool, KernelError> {
    let entries = neighbour_entries(neighbour)?;
    Ok(entries.iter().any(|entry| entry.state & (NUD_INCOMPLETE | NUD_FAILED) != 0))
}

/// A neighbor's MAC, as an entry of this namespace has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeighbourMac {
    pub mac: MacAddr,
    /// An operator or a program has set it, and the kernel never corrects it.
    pub is_permanent: bool,
}

/// The MAC to which packets for a neighbor are sent.
pub fn neighbour_mac(neighbour: IpAddr) -> Result<Option<NeighbourMac>, KernelError> {
    let entries = neighbour_entries(neighbour)?;
    Ok(entries.iter().find_map(|entry| {
        Some(NeighbourMac { mac: entry.mac?, is_permanent: entry.state & NUD_PERMANENT != 0 })
    }))
}

/// The MTU of an interface; `None` if it does not exist or is down.
pub fn mtu_if_up(interface: &str) -> Result<Option<u32>, KernelError> {
    Ok(link_of(&mut NetlinkSocket::route()?, interface)?.filter(|link| link.up).map(|link| link.mtu))
}

/// Returns how many packets our security associations have carried, in the host's namespace: from this host's address to the other's
/// (encrypted here), and back (decrypted here).
pub fn encrypted_packets(own: IpAddr, other: IpAddr, port: u16) -> Result<(u64, u64), KernelError> {
    let observed = xfrm::observe(&mut NetlinkSocket::xfrm()?, port)?;
    let count = |from: IpAddr, to: IpAddr| -> u64 {
        let of_pair = observed.sas.iter().filter(|(id, _)| (id.src, id.dst) == (from, to));
        of_pair.map(|(_, seen)| seen.packets).sum()
    };
    Ok((count(own, other), count(other, own)))
}
