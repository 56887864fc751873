//! Finds routes of the host into the subnets of networks that its sandboxes are on.
//!
//! A sandbox looks for all addresses of a subnet on its own network. So it cannot reach other machines with such
//! addresses, although the host can. The check fires if the host has a route to a part of the subnet, or to a network
//! around it that is no wider than a /16 (IPv6: /48). It clears when the route is gone. Wider routes are not reported,
//! because a VPN often claims all private addresses and uses few of them.

use crate::commands::remove_route;
use crate::{Finding, Interface, NodeRef, Severity};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use ipnet::IpNet;

pub(crate) const SUBNET_OVERLAP: &str = "subnet-overlap";

/// A network that sandboxes of this host are on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsedNetwork {
    pub name: String,
    pub subnets: Vec<IpNet>,
}

pub(super) fn check(node: &NodeRef, networks: &[UsedNetwork], interfaces: &[Interface]) -> Vec<Finding> {
    let first_overlap = |network: &UsedNetwork| {
        let overlap = network.subnets.iter().find_map(|subnet| Overlap::find(*subnet, interfaces))?;
        Some(overlap.finding(node, &network.name))
    };
    networks.iter().filter_map(first_overlap).collect()
}

/// A route through one of the host's interfaces that overlaps the subnet of a network.
struct Overlap<'a> {
    subnet: IpNet,
    route: IpNet,
    interface: &'a Interface,
}

impl<'a> Overlap<'a> {
    fn find(subnet: IpNet, interfaces: &'a [Interface]) -> Option<Self> {
        for interface in interfaces.iter().filter(|interface| !interface.is_ours) {
            for route in &interface.routes {
                if is_specific(route) && swarm_model::overlaps(route, &subnet) {
                    return Some(Self { subnet, route: *route, interface });
                }
            }
        }
        None
    }

    /// `name`: the network that has the subnet.
    fn finding(self, node: &NodeRef, name: &str) -> Finding {
        let Self { subnet, route, interface } = self;
        // Without this route, the host would lose its own subnet.
        let is_own = interface.addresses.iter().any(|address| swarm_model::overlaps(address, &route));
        let (host, interface) = (&node.hostname, &interface.name);
        let elsewhere = format!("use a network with a subnet to which {host} has no route");
        let overlap = if route.contains(&subnet) { subnet } else { route };
        Finding {
            object: name.to_string(),
            what: format!(
                "{host} has a route to {route} through {interface}, which overlaps the subnet {subnet} of network \"{name}\"."
            ),
            breaks: format!(
                "Sandboxes on network \"{name}\" cannot reach machines behind {interface} that have an address in {overlap}."
            ),
            fix: match is_own {
                true => format!("Instead of \"{name}\", {elsewhere}."),
                false => format!(
                    "If nothing on {host} needs the route, run `{}`. Otherwise {elsewhere} instead of \"{name}\"",
                    remove_route(route, interface)
                ),
            },
            ..Finding::on(node, SUBNET_OVERLAP, Severity::Risk)
        }
    }
}

fn is_specific(route: &IpNet) -> bool {
    let widest = if route.addr().is_ipv4() { 16 } else { 48 };
    route.prefix_len() >= widest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{codes, node};
    use alloc::vec;

    fn found(routes: &[&str], is_ours: bool) -> Vec<Finding> {
        let network = UsedNetwork { name: "my_net".into(), subnets: vec!["10.0.1.0/24".parse().unwrap()] };
        let routes = routes.iter().map(|route| route.parse().unwrap()).collect();
        check(
            &node(),
            &[network],
            &[Interface { name: "tun0".into(), is_ours, routes, ..Interface::default() }],
        )
    }

    #[test]
    fn route_into_a_subnet_is_named_with_its_interface() {
        for route in ["10.0.1.0/24", "10.0.1.7/32", "10.0.0.0/16"] {
            let all = found(&["192.168.1.0/24", route], false);
            assert_eq!(codes(&all), ["subnet-overlap"], "{route}");
            assert!(all[0].what.contains(route) && all[0].what.contains("tun0"), "{all:?}");
        }
    }

    /// Regression: the command would have cut the host off.
    #[test]
    fn route_to_the_own_subnet_of_the_host_is_not_to_be_removed() {
        assert!(found(&["10.0.1.0/24"], false)[0].fix.contains("ip route del"));
        let network = UsedNetwork { name: "my_net".into(), subnets: vec!["10.0.1.0/24".parse().unwrap()] };
        let eth0 = Interface {
            addresses: vec!["10.0.1.7/24".parse().unwrap()],
            routes: vec!["10.0.1.0/24".parse().unwrap()],
            ..Interface::default()
        };
        let found = check(&node(), &[network], &[eth0]);
        assert!(!found[0].fix.contains("ip route del"), "{found:?}");
    }

    #[test]
    fn wide_routes_and_our_own_are_not_reported() {
        assert!(found(&["0.0.0.0/0", "0.0.0.0/1", "10.0.0.0/8", "10.0.2.0/24", "::/0"], false).is_empty());
        assert!(found(&["10.0.1.0/24"], true).is_empty(), "the route leads through an interface of swarmd");
    }
}
