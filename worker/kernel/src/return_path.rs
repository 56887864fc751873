//! Sets up the return path of published ports in the calling thread's namespace: routing rules, routes and an nftables table.

use crate::netfilter::tables;
use crate::netlink::policy_routing::{self, ipv4, is_in_main_table, read_route, read_rule};
use crate::netlink::query::{addresses, dump_family, link_at};
use crate::netlink::read::{self, ROUTE_HEADER};
use crate::netlink::socket::{Answer, NetlinkSocket};
use crate::netlink::uapi::*;
use crate::netlink::wire::{Messages, attr};
use crate::{KernelError, sysctl};
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use swarm_overlay::mesh::{RETURN_TABLE, ReturnPath, Routing, SourceRoute, TableRoute};

/// `None` removes the return path. Returns false, and changes nothing, while the path's interface is missing or down.
pub fn ensure_return_path(wanted: Option<&ReturnPath>) -> Result<bool, KernelError> {
    let mut socket = NetlinkSocket::route()?;
    let routes = dump_family(&mut socket, GET_ROUTE, AF_INET, "read the routes")?;
    let Some(path) = wanted else {
        tables::ensure(RETURN_TABLE, None)?;
        return ensure_routing(&mut socket, &routes, 0, &Routing::default()).map(|()| true);
    };
    let addresses = addresses(&mut socket)?;
    let holder =
        addresses.iter().find(|(_, own)| own.iter().any(|net| net.addr() == path.interface_address()));
    let link = holder.map(|(index, _)| link_at(&mut socket, *index)).transpose()?.flatten();
    let Some(link) = link.filter(|link| link.up) else { return Ok(false) };
    ensure_routing(&mut socket, &routes, link.index, &path.routing())?;
    let main_routes: Vec<_> =
        routes.iter().filter_map(|route| source_route(&route.body, &addresses)).collect();
    let table = path.table(&main_routes);
    if table.is_some() {
        sysctl::loosen_reverse_path(&link.name)?;
    }
    tables::ensure(RETURN_TABLE, table.as_ref()).map(|_| true)
}

fn ensure_routing(
    socket: &mut NetlinkSocket,
    routes: &[Answer],
    interface: u32,
    wanted: &Routing,
) -> Result<(), KernelError> {
    let rules = dump_family(socket, GET_RULE, AF_INET, "read the routing rules")?;
    let held_rules: BTreeSet<_> = rules.iter().filter_map(|rule| read_rule(&rule.body)).collect();
    let held_routes: BTreeSet<_> = routes.iter().filter_map(|route| read_route(&route.body)).collect();
    let with_interface = |route: &TableRoute| (route.via.map_or(0, |_| interface), *route);
    let wanted_routes: BTreeSet<_> = wanted.routes.iter().map(with_interface).collect();
    let mut batch = Messages::default();
    for (index, route) in held_routes.difference(&wanted_routes) {
        policy_routing::route(&mut batch, DEL_ROUTE, *index, route);
    }
    for (index, route) in wanted_routes.difference(&held_routes) {
        policy_routing::route(&mut batch, NEW_ROUTE, *index, route);
    }
    held_rules.difference(&wanted.rules).for_each(|rule| policy_routing::rule(&mut batch, DEL_RULE, rule));
    wanted.rules.difference(&held_rules).for_each(|rule| policy_routing::rule(&mut batch, NEW_RULE, rule));
    if batch.is_empty() { Ok(()) } else { socket.run_all(batch, "change the routing rules") }
}

/// Like the kernel, takes the route's preferred source, or else the interface's address in the subnet of the next hop, or else any.
fn source_route(body: &[u8], addresses: &BTreeMap<u32, BTreeSet<IpNet>>) -> Option<SourceRoute> {
    let route = read::route_with_hops(body).filter(|_| is_in_main_table(body))?;
    let (IpNet::V4(to), Some(hop)) = (route.to, route.hops.first()) else { return None };
    let own = || addresses.get(&hop.interface).into_iter().flatten();
    let near = own().find(|net| net.contains(&hop.via.unwrap_or(route.to.addr()))).or_else(|| own().next());
    let preferred = attr(body, ROUTE_HEADER, RTA_PREFSRC).and_then(read::ip);
    Some(SourceRoute { to, source: ipv4(preferred.or(near.map(IpNet::addr))?)? })
}
