//! Reads the routes of a namespace, of all routing tables and with all next hops.

use super::query::{dump_routes, links};
use super::read;
use super::read::{NextHop, ROUTE_HEADER, RouteWithHops, route_with_hops};
use super::socket::NetlinkSocket;
use super::tunnel_routing::is_of_tunnel_table;
use super::uapi::*;
use super::wire::{Messages, attr, u32_at};
use crate::KernelError;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use swarm_model::{HostRoutes, destinations_in_use};
use swarm_overlay::GATEWAY_BRIDGE;

/// The routes of the socket's namespace, except those into our WireGuard device.
pub fn read_all(route: &mut NetlinkSocket) -> Result<Vec<RouteWithHops>, KernelError> {
    let mut unresolved = Vec::new();
    let mut routes = Vec::new();
    for answer in dump_routes(route)?.into_iter().filter(|answer| !is_of_tunnel_table(&answer.body)) {
        let Some(mut parsed) = route_with_hops(&answer.body) else { continue };
        // If `net.ipv4.nexthop_compat_mode` is off, a route that uses a next-hop object has only its ID. The hops are looked up below.
        match attr(&answer.body, ROUTE_HEADER, RTA_NH_ID).and_then(|id| u32_at(id, 0)) {
            Some(id) if parsed.hops.is_empty() => unresolved.push((parsed, id)),
            _ => {
                parsed.hops.retain(|hop| hop.interface != 0);
                routes.push(parsed);
            }
        }
    }
    if !unresolved.is_empty() {
        let objects = read_objects(route)?;
        routes.extend(
            unresolved.into_iter().map(|(parsed, id)| RouteWithHops { hops: objects.hops(id), ..parsed }),
        );
    }
    Ok(routes)
}

/// Each destination with the interfaces that lead there.
pub fn destinations(routes: &[RouteWithHops]) -> impl Iterator<Item = (u32, IpNet)> + '_ {
    routes.iter().flat_map(|route| route.hops.iter().map(|hop| (hop.interface, route.to)))
}

/// The networks that are in use around the host of the calling thread's namespace, and the gateway bridge's subnet.
pub fn host_routes() -> Result<HostRoutes, KernelError> {
    let mut route = NetlinkSocket::route()?;
    let gateway = links(&mut route)?.into_iter().find(|link| link.name == GATEWAY_BRIDGE);
    let gateway = gateway.map(|link| link.index);
    let routes = read_all(&mut route)?;
    let (own, others): (Vec<_>, Vec<_>) = destinations(&routes)
        .filter(|(_, to)| leads_to_hosts(to))
        .partition(|(interface, _)| Some(*interface) == gateway);
    // The bridge also has host routes to its own addresses, so its subnet is the route with the shortest prefix.
    let subnet = own.iter().map(|(_, to)| *to).filter(|to| to.addr().is_ipv4()).min_by_key(IpNet::prefix_len);
    Ok(HostRoutes { destinations: destinations_in_use(others.into_iter()), gateway: subnet })
}

/// False for multicast and link-local addresses, which every interface has.
fn leads_to_hosts(to: &IpNet) -> bool {
    match to.addr() {
        IpAddr::V4(ip) => !ip.is_multicast() && !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_multicast() && !ip.is_unicast_link_local() && ip != Ipv6Addr::LOCALHOST,
    }
}

/// The next-hop objects of a namespace (`ip nexthop`).
#[derive(Default)]
struct NextHopObjects {
    single: BTreeMap<u32, NextHop>,
    /// The members of each group.
    groups: BTreeMap<u32, Vec<u32>>,
}

impl NextHopObjects {
    fn hops(&self, id: u32) -> Vec<NextHop> {
        let members = self.groups.get(&id).map_or(std::slice::from_ref(&id), Vec::as_slice);
        members.iter().filter_map(|id| self.single.get(id).copied()).collect()
    }

    fn add(&mut self, body: &[u8]) -> Option<()> {
        const HEADER: usize = 8;
        let value = |kind| attr(body, HEADER, kind);
        let id = u32_at(value(NHA_ID)?, 0)?;
        if let Some(members) = value(NHA_GROUP) {
            // `struct nexthop_grp`: the id, and four bytes about its weight.
            self.groups.insert(
                id,
                members.as_chunks::<8>().0.iter().filter_map(|member| u32_at(member, 0)).collect(),
            );
        } else if let Some(interface) = value(NHA_OIF).and_then(|index| u32_at(index, 0)) {
            self.single.insert(id, NextHop { interface, via: value(NHA_GATEWAY).and_then(read::ip) });
        }
        Some(())
    }
}

fn read_objects(route: &mut NetlinkSocket) -> Result<NextHopObjects, KernelError> {
    let request = |messages: &mut Messages| {
        messages.begin(GET_NEXT_HOP, 0, &[0; 8]);
    };
    let mut objects = NextHopObjects::default();
    for answer in route.dump(request, "read the next-hop objects")? {
        objects.add(&answer.body);
    }
    Ok(objects)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::read::next_hops;
    use std::process::Command;

    /// What `read` returns in a new namespace in which the script has run.
    fn in_namespace<T: Send>(script: &str, read: impl FnOnce() -> T + Send) -> T {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ns");
        let ns = swarm_netns::NetNs::create(&path).unwrap();
        let found = ns.run(|| {
            assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success());
            read()
        });
        swarm_netns::remove(&path).unwrap();
        found.unwrap()
    }

    const LINKS: &str = "ip link add a0 type veth peer name b0; ip link add a1 type veth peer name b1; \
                         for i in a0 b0 a1 b1; do ip link set $i up; done; \
                         ip addr add 192.0.2.1/24 dev a0; ip addr add 198.51.100.1/24 dev a1; ";

    #[test]
    fn every_next_hop_of_a_route_is_read() {
        let objects = "ip nexthop add id 1 via 192.0.2.9 dev a0; ip nexthop add id 2 via 198.51.100.9 dev a1; \
                       ip nexthop add id 3 group 1/2; ip route add 10.1.0.0/16 nhid";
        let [first, second]: [IpAddr; 2] = ["192.0.2.9", "198.51.100.9"].map(|ip| ip.parse().unwrap());
        let sixth: IpAddr = "fe80::9".parse().unwrap();
        for (add, expected) in [
            ("ip route add 10.1.0.0/16 via 192.0.2.9".to_owned(), vec![("a0", Some(first))]),
            ("ip route add 10.1.0.0/16 dev a1".to_owned(), vec![("a1", None)]),
            ("ip route add 10.1.0.0/16 via inet6 fe80::9 dev a0".to_owned(), vec![("a0", Some(sixth))]),
            (
                "ip route add 10.1.0.0/16 nexthop via 192.0.2.9 nexthop via inet6 fe80::9 dev a1".to_owned(),
                vec![("a0", Some(first)), ("a1", Some(sixth))],
            ),
            (format!("{objects} 1"), vec![("a0", Some(first))]),
            (format!("{objects} 3"), vec![("a0", Some(first)), ("a1", Some(second))]),
            (
                format!("sysctl -qw net.ipv4.nexthop_compat_mode=0; {objects} 3"),
                vec![("a0", Some(first)), ("a1", Some(second))],
            ),
            ("ip route add 10.1.0.0/16 via 192.0.2.9 table 52".to_owned(), vec![("a0", Some(first))]),
        ] {
            let (routes, names) = in_namespace(&format!("{LINKS}{add}"), || {
                let mut route = NetlinkSocket::route().unwrap();
                (read_all(&mut route).unwrap(), links(&mut route).unwrap())
            });
            let to: IpNet = "10.1.0.0/16".parse().unwrap();
            let found = routes.iter().find(|route| route.to == to).unwrap_or_else(|| panic!("{add}"));
            let name = |index| names.iter().find(|link| link.index == index).unwrap().name.as_str();
            let hops: Vec<_> = found.hops.iter().map(|hop| (name(hop.interface), hop.via)).collect();
            assert_eq!(hops, expected, "{add}");
        }
    }

    #[test]
    fn networks_in_all_tables_are_in_use() {
        let script = format!(
            "{LINKS}ip route add default via 192.0.2.9; ip route add 10.0.0.0/16 via 192.0.2.9 table 52; \
             ip route add 10.2.0.0/16 nexthop via 192.0.2.9 nexthop via 198.51.100.9; \
             ip route add unreachable 10.3.0.0/16; ip addr add 10.4.0.1/32 dev lo; \
             ip -6 route add fd01::/64 dev a0 table 53; ip link add {GATEWAY_BRIDGE} up type bridge; \
             ip addr add 172.18.0.1/16 dev {GATEWAY_BRIDGE}"
        );
        let found = in_namespace(&script, || host_routes().unwrap());
        let nets = |all: &[&str]| all.iter().map(|net| net.parse().unwrap()).collect::<Vec<IpNet>>();
        for net in nets(&["10.0.0.0/16", "10.2.0.0/16", "10.4.0.1/32", "192.0.2.0/24", "fd01::/64"]) {
            assert!(found.destinations.contains(&net), "{net} of {found:?}");
        }
        let unused = nets(&["10.3.0.0/16", "0.0.0.0/0", "172.18.0.0/16", "fe80::/64", "ff00::/8"]);
        assert!(!found.destinations.iter().any(|net| unused.contains(net)), "{found:?}");
        assert_eq!(found.gateway, Some("172.18.0.0/16".parse().unwrap()));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            let _ = (route_with_hops(&body), next_hops(&body), NextHopObjects::default().add(&body));
        }
    }
}
