//! Infers from a host's routes which addresses are in use on the surrounding networks.

use crate::overlaps;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;

/// The routes of a host that show that addresses are in use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostRoutes {
    pub destinations: Vec<IpNet>,
    /// The subnet of the gateway bridge.
    pub gateway: Option<IpNet>,
}

impl HostRoutes {
    /// A warning for each subnet chosen by an operator to which this host already has a route.
    pub fn warnings<'a>(
        &'a self,
        given: impl Iterator<Item = IpNet> + 'a,
    ) -> impl Iterator<Item = String> + 'a {
        given
            .filter_map(move |subnet| self.overlap(subnet))
            .map(|found| format!("{}; {}", found.cause, found.effect))
    }

    /// `None` if this host has no route to any address of the subnet.
    pub fn overlap(&self, subnet: IpNet) -> Option<RouteOverlap> {
        let route = self.destinations.iter().find(|route| overlaps(route, &subnet))?;
        Some(RouteOverlap {
            cause: format!("{subnet} overlaps {route}, to which this host has a route"),
            effect: format!("other hosts with an address in {subnet} are unreachable from this network"),
        })
    }
}

/// The two clauses of a message about a subnet that overlaps a route.
#[derive(Debug)]
pub struct RouteOverlap {
    pub cause: String,
    pub effect: String,
}

/// Only this many leading bits of an address are counted.
const COUNTED_BITS: u8 = 64;

/// An eighth of all addresses. Routes through one interface that cover this much or more together are a default route in several
/// pieces: VPN clients split it into halves, quarters or everything that is not private. The limit is an eighth, because 2000::/3
/// is all of public IPv6.
const DEFAULT_ROUTE_SHARE: u128 = (1 << COUNTED_BITS) / 8;

/// The destinations of these routes (each with its interface). Leaves out default routes, even if they are split into several
/// routes.
pub fn destinations_in_use<I: Ord>(routes: impl Iterator<Item = (I, IpNet)>) -> Vec<IpNet> {
    let mut interfaces: BTreeMap<(I, bool), BTreeSet<IpNet>> = BTreeMap::new();
    for (interface, to) in routes {
        interfaces.entry((interface, to.addr().is_ipv4())).or_default().insert(to.trunc());
    }
    let mut found: BTreeSet<IpNet> = BTreeSet::new();
    for routes in interfaces.into_values() {
        found.extend(without_default_routes(routes));
    }
    found.into_iter().collect()
}

/// `routes` are those of one interface and IP version. Inside a split default route there may be another one, so they
/// are removed layer by layer.
fn without_default_routes(mut routes: BTreeSet<IpNet>) -> BTreeSet<IpNet> {
    loop {
        let layer = outermost(&routes);
        let is_default_route = layer.iter().map(share).sum::<u128>() >= DEFAULT_ROUTE_SHARE;
        if !is_default_route {
            return routes;
        }
        for route in &layer {
            routes.remove(route);
        }
    }
}

/// The routes that no other route contains.
fn outermost(routes: &BTreeSet<IpNet>) -> Vec<IpNet> {
    let mut found: Vec<IpNet> = Vec::new();
    // The set is sorted, so a network comes before the networks in it.
    for route in routes {
        let is_contained = found.last().is_some_and(|last| last.contains(route));
        if !is_contained {
            found.push(*route);
        }
    }
    found
}

/// The size of a network in units of 1/2^64 of all addresses.
fn share(net: &IpNet) -> u128 {
    COUNTED_BITS.checked_sub(net.prefix_len()).map_or(0, |bits| 1 << bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn in_use(routes: &[(&str, &str)]) -> Vec<String> {
        let routes = routes.iter().map(|(interface, to)| (*interface, to.parse().unwrap()));
        destinations_in_use(routes).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_split_default_route_is_recognized() {
        let lan =
            [("eth0", "0.0.0.0/0"), ("eth0", "192.168.1.0/24"), ("eth0", "::/0"), ("eth0", "fd01::/64")];
        let beside = |vpn: &[&'static str]| {
            in_use(&lan.into_iter().chain(vpn.iter().map(|to| ("tun0", *to))).collect::<Vec<_>>())
        };
        let only_lan = ["192.168.1.0/24", "fd01::/64"];
        let vpns: [&[&'static str]; 5] = [
            &[],
            &["0.0.0.0/1", "128.0.0.0/1", "::/1", "8000::/1"],
            &["0.0.0.0/2", "64.0.0.0/2", "128.0.0.0/2", "192.0.0.0/2"],
            &["2000::/3"],
            // Everything but 10.0.0.0/8, as configuration tools for WireGuard write it.
            &[
                "0.0.0.0/5",
                "8.0.0.0/7",
                "11.0.0.0/8",
                "12.0.0.0/6",
                "16.0.0.0/4",
                "32.0.0.0/3",
                "64.0.0.0/2",
                "128.0.0.0/1",
            ],
        ];
        for vpn in vpns {
            assert_eq!(beside(vpn), only_lan, "{vpn:?}");
        }
    }

    #[test]
    fn a_specific_route_means_that_addresses_are_in_use() {
        let company = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];
        assert_eq!(in_use(&company.map(|to| ("tun0", to))), company);
        let halves = [("tun0", "0.0.0.0/1"), ("tun0", "128.0.0.0/1"), ("tun0", "10.20.0.0/16")];
        assert_eq!(in_use(&halves), ["10.20.0.0/16"]);
        let same_interface =
            [("eth0", "0.0.0.0/0"), ("eth0", "0.0.0.0/1"), ("eth0", "128.0.0.0/1"), ("eth0", "10.1.0.0/24")];
        assert_eq!(in_use(&same_interface), ["10.1.0.0/24"]);
    }

    #[test]
    fn a_warning_names_the_subnet_and_the_route() {
        let destinations = ["10.0.0.0/8", "192.168.1.0/24"].map(|to| to.parse().unwrap()).to_vec();
        let routes = HostRoutes { destinations, gateway: None };
        let given = ["10.77.0.0/24", "172.30.0.0/24"].map(|subnet| subnet.parse().unwrap());
        let warnings: Vec<String> = routes.warnings(given.into_iter()).collect();
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("10.77.0.0/24 overlaps 10.0.0.0/8"), "{warnings:?}");
    }
}
