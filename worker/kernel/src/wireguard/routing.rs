//! Makes the rules and routes into the WireGuard device match the wanted ones.

use crate::KernelError;
use crate::netlink::messages;
use crate::netlink::query::{dump_family, dump_routes, link_of};
use crate::netlink::socket::{Answer, NetlinkSocket};
use crate::netlink::tunnel_routing::{
    add_route, add_rule, is_cached, is_of_tunnel_table, read_route, read_rule,
};
use crate::netlink::uapi::*;
use crate::netlink::wire::Messages;
use nix::errno::Errno;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use swarm_model::TUNNEL_DEVICE;
use swarm_overlay::tunnels::Routing;

/// Without a device, it sets up everything except the routes into it.
pub fn ensure_routing(wanted: &Routing) -> Result<(), KernelError> {
    let mut socket = NetlinkSocket::route()?;
    let device = link_of(&mut socket, TUNNEL_DEVICE)?.filter(|link| link.up).map(|link| link.index);
    let mut routes = dump_routes(&mut socket)?;
    routes.retain(|route| !is_cached(&route.body));
    let rules = match dump_family(&mut socket, GET_RULE, AF_UNSPEC, "read the routing rules") {
        Err(error) if error.errno() == Some(Errno::EOPNOTSUPP) => Vec::new(),
        rules => rules?,
    };
    let routes = compare(&routes, &wanted.routes, |body| read_route(body, device));
    let rules = compare(&rules, &wanted.rules, read_rule);
    let mut batch = Messages::default();
    for (kind, surplus) in [(DEL_RULE, rules.surplus), (DEL_ROUTE, routes.surplus)] {
        for body in surplus {
            batch.begin(kind, 0, body);
        }
    }
    for route in &routes.missing {
        add_route(&mut batch, route, device);
    }
    for rule in &rules.missing {
        add_rule(&mut batch, rule);
    }
    if let Some(index) = device.filter(|_| !batch.is_empty() && wanted.rules.iter().any(|rule| !rule.is_ipv4))
    {
        flush_ipv6_caches(&mut batch, index);
    }
    socket.run_ignoring(batch, &[Errno::ESRCH, Errno::ENOENT], "change the routes of the tunnels")
}

struct Difference<'a, T> {
    /// As the kernel lists them, which is also how it takes them for deletion.
    surplus: Vec<&'a [u8]>,
    missing: BTreeSet<T>,
}

fn compare<'a, T: Ord + Clone>(
    held: &'a [Answer],
    wanted: &BTreeSet<T>,
    read: impl Fn(&[u8]) -> Option<T>,
) -> Difference<'a, T> {
    let mut difference = Difference { surplus: Vec::new(), missing: wanted.clone() };
    for answer in held.iter().filter(|answer| is_of_tunnel_table(&answer.body)) {
        match read(&answer.body).filter(|one| wanted.contains(one)) {
            Some(one) => drop(difference.missing.remove(&one)),
            None => difference.surplus.push(&answer.body),
        }
    }
    difference
}

/// VXLAN devices cache their routes. With IPv6, a change in another table does not invalidate these, but the deletion of an address does.
fn flush_ipv6_caches(batch: &mut Messages, device: u32) {
    let address = IpAddr::from(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0x4790));
    for kind in [NEW_ADDR, DEL_ADDR] {
        messages::address(batch, kind, device, address.into());
    }
}
