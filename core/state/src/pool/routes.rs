//! Collects the networks outside the cluster that a new subnet must not overlap. The proposer does this, and the result travels
//! in the entry.

use alloc::vec::Vec;
use ipnet::IpNet;
use swarm_model::{ClusterSettings, HostRoutes, overlaps};

/// If a host has more routes into the pools than this, neighboring routes are merged.
const MAX_ROUTES: usize = 1024;

/// The networks that subnets from the pools must not overlap. Subnets chosen by an operator (`given`) may overlap any route
/// except the gateway bridge's, because every sandbox is on that bridge too.
pub fn routes_to_avoid(routes: &HostRoutes, given: &[IpNet], settings: &ClusterSettings) -> Vec<IpNet> {
    let pools: Vec<IpNet> = settings.default_addr_pools.iter().copied().map(IpNet::V4).collect();
    let is_covered = |pool: &IpNet| routes.destinations.iter().any(|route| route.contains(pool));
    // If the operator chose the pools and routes cover all of them, these routes are ignored, because otherwise no subnet could
    // be allocated. They are not ignored for the default pool, which nobody chose.
    let ignore_covering = !settings.has_default_pools() && pools.iter().all(is_covered);
    let is_relevant = |route: &IpNet| {
        let is_ignored_in = |pool: &IpNet| ignore_covering && route.contains(pool);
        let in_ipv4_pools = pools.iter().any(|pool| overlaps(pool, route) && !is_ignored_in(pool));
        in_ipv4_pools || overlaps(&IpNet::V6(settings.ipv6_pool), route)
    };
    let kept = merge_routes(routes.destinations.iter().copied().filter(is_relevant).collect());
    kept.into_iter().flat_map(|route| subtract(route, given)).chain(routes.gateway).collect()
}

/// The parts of `route` that are outside of all `subnets`.
fn subtract(route: IpNet, subnets: &[IpNet]) -> Vec<IpNet> {
    if subnets.iter().any(|subnet| subnet.contains(&route)) {
        return Vec::new();
    }
    match route.subnets(route.prefix_len() + 1) {
        Ok(halves) if subnets.iter().any(|subnet| route.contains(subnet)) => {
            halves.flat_map(|half| subtract(half, subnets)).collect()
        }
        _ => Vec::from([route]),
    }
}

/// Merges networks until there are at most [`MAX_ROUTES`]. Begins with the smallest ones, so that the result covers few other
/// addresses.
fn merge_routes(mut nets: Vec<IpNet>) -> Vec<IpNet> {
    let mut longest = nets.iter().map(IpNet::prefix_len).max().unwrap_or_default();
    while nets.len() > MAX_ROUTES && longest > 0 {
        let widen = |net: &IpNet| {
            IpNet::new(net.addr(), net.prefix_len().min(longest)).map_or(*net, |net| net.trunc())
        };
        nets = IpNet::aggregate(&nets.iter().map(widen).collect());
        longest -= 1;
    }
    nets
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{format, vec};

    fn nets(all: &[&str]) -> Vec<IpNet> {
        all.iter().map(|net| net.parse().unwrap()).collect()
    }

    fn settings(pool: &str) -> ClusterSettings {
        ClusterSettings::with_defaults(vec![pool.parse().unwrap()], "fd12:3456:789a::/48".parse().unwrap())
    }

    fn avoided(pool: &str, routes: &[&str], given: &[&str]) -> Vec<IpNet> {
        let routes =
            HostRoutes { destinations: nets(routes), gateway: Some("172.18.0.0/16".parse().unwrap()) };
        routes_to_avoid(&routes, &nets(given), &settings(pool))
    }

    #[test]
    fn a_chosen_subnet_may_overlap_a_route_but_not_the_gateway() {
        let routes = ["10.0.0.0/9", "10.200.0.0/16", "192.168.0.0/16"];
        assert_eq!(
            avoided("10.0.0.0/8", &routes, &[]),
            nets(&["10.0.0.0/9", "10.200.0.0/16", "172.18.0.0/16"])
        );
        assert_eq!(
            avoided("10.0.0.0/8", &routes, &["10.32.0.0/11", "10.200.0.0/15"]),
            nets(&["10.0.0.0/11", "10.64.0.0/10", "172.18.0.0/16"]),
            "the rest of a route is still avoided"
        );
        assert_eq!(avoided("10.0.0.0/8", &[], &["172.18.5.0/24"]), nets(&["172.18.0.0/16"]));
    }

    #[test]
    fn a_route_that_covers_a_chosen_pool_is_ignored() {
        let gateway = nets(&["172.18.0.0/16"]);
        assert_eq!(avoided("10.50.0.0/16", &["10.0.0.0/8"], &[]), gateway);
        assert_eq!(avoided("10.0.0.0/8", &["10.0.0.0/8"], &[]), nets(&["10.0.0.0/8", "172.18.0.0/16"]));
    }

    #[test]
    fn many_routes_are_merged() {
        let routes: Vec<IpNet> = (0..128u32)
            .flat_map(|a| (0..=255u32).map(move |b| format!("10.{a}.{b}.0/25").parse().unwrap()))
            .collect();
        let host = HostRoutes { destinations: routes.clone(), gateway: None };
        let kept = routes_to_avoid(&host, &[], &settings("10.0.0.0/8"));
        assert!(kept.len() <= MAX_ROUTES);
        assert!(routes.iter().all(|route| kept.iter().any(|net| net.contains(route))));
        assert!(!kept.iter().any(|net| overlaps(net, &"10.128.0.0/9".parse().unwrap())));
        let given = nets(&["10.5.5.0/24"]);
        assert!(
            !routes_to_avoid(&host, &given, &settings("10.0.0.0/8"))
                .iter()
                .any(|net| overlaps(net, &given[0]))
        );
    }
}
