//! Chooses the subnet of the engine's gateway network. The engine's own choice avoids only the networks that the host is attached to,
//! so it can cover nodes that the host reaches through a router.

use crate::overlaps;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use ipnet::{IpNet, Ipv4Net};

/// The pools of an engine that has none configured.
const BUILT_IN_POOLS: [&str; 5] =
    ["172.17.0.0/16", "172.18.0.0/15", "172.20.0.0/14", "172.24.0.0/13", "192.168.0.0/16"];
/// From RFC 2544, for a host that has routes to all private addresses.
const LAST_RESORT: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(198, 19, 0, 0), 16);
/// Enough for 4,000 containers.
const PREFIX: u8 = 20;
/// Later nodes probably get addresses near those of the present ones.
const NEIGHBORHOOD_PREFIX: u8 = 16;

/// `configured`: the engine's `default-address-pools`.
pub fn engine_pools(configured: &[IpNet]) -> Vec<IpNet> {
    match configured.is_empty() {
        true => BUILT_IN_POOLS.iter().filter_map(|pool| pool.parse().ok()).collect(),
        false => configured.to_vec(),
    }
}

/// The ranges around these nodes that a bridge should stay out of.
pub fn node_neighborhoods(nodes: &BTreeSet<IpAddr>) -> Vec<IpNet> {
    let ipv4 = nodes.iter().filter(|ip| ip.is_ipv4());
    let mut ranges: Vec<IpNet> =
        ipv4.filter_map(|ip| Some(IpNet::new(*ip, NEIGHBORHOOD_PREFIX).ok()?.trunc())).collect();
    ranges.dedup();
    ranges
}

/// The addresses that are in use around one host.
#[derive(Debug, Clone, Copy)]
pub struct HostAddresses<'a> {
    /// The engine's `default-address-pools`.
    pub configured_pools: &'a [IpNet],
    pub nodes: &'a BTreeSet<IpAddr>,
    pub routes: &'a [IpNet],
    /// The subnets of the host's bridges, and the pools of the cluster.
    pub taken: &'a [IpNet],
}

impl HostAddresses<'_> {
    /// `None` if the engine may choose, because none of its subnets could hide a node or a route.
    pub fn gateway_subnet(&self) -> Option<Ipv4Net> {
        let pools = engine_pools(self.configured_pools);
        let mut reachable = node_neighborhoods(self.nodes);
        reachable.extend(self.routes.iter().filter(|route| !self.taken.contains(route)));
        if !pools.iter().any(|pool| reachable.iter().any(|range| overlaps(pool, range))) {
            return None;
        }
        let ipv4 =
            pools.iter().filter_map(|pool| if let IpNet::V4(pool) = pool { Some(*pool) } else { None });
        let subnets = |pool: Ipv4Net| pool.subnets(PREFIX.max(pool.prefix_len())).into_iter().flatten();
        let mut candidates = ipv4.chain([LAST_RESORT]).flat_map(subnets);
        let avoids = |subnet: Ipv4Net, ranges: &[IpNet]| {
            !self.taken.iter().chain(ranges).any(|range| overlaps(&subnet.into(), range))
        };
        // A VPN may have routes to all addresses.
        let nodes: Vec<IpNet> = self.nodes.iter().copied().map(IpNet::from).collect();
        candidates
            .clone()
            .find(|subnet| avoids(*subnet, &reachable))
            .or_else(|| candidates.find(|subnet| avoids(*subnet, &nodes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::{String, ToString};

    /// The host has Docker's default bridge.
    fn chosen(pools: &[&str], node: &str, routes: &[&str]) -> Option<String> {
        let nets = |all: &[&str]| all.iter().map(|net| net.parse().unwrap()).collect::<Vec<IpNet>>();
        let taken = nets(&["172.17.0.0/16"]);
        let routes = [nets(routes), taken.clone()].concat();
        let nodes = [node.parse().unwrap()].into();
        let host =
            HostAddresses { configured_pools: &nets(pools), nodes: &nodes, routes: &routes, taken: &taken };
        host.gateway_subnet().map(|subnet| subnet.to_string())
    }

    #[test]
    fn gateway_avoids_nodes_and_routes_inside_the_engines_pools() {
        assert_eq!(chosen(&[], "10.0.0.1", &["10.0.0.0/16"]), None);
        assert_eq!(chosen(&[], "172.18.200.1", &[]).unwrap(), "172.19.0.0/20");
        assert_eq!(chosen(&[], "10.0.0.1", &["172.16.0.0/12"]).unwrap(), "192.168.0.0/20");
        assert_eq!(chosen(&[], "192.168.1.1", &["172.16.0.0/12"]).unwrap(), "198.19.0.0/20");
        assert_eq!(chosen(&["10.8.0.0/15"], "10.8.0.1", &[]).unwrap(), "10.9.0.0/20");
        assert_eq!(chosen(&[], "172.18.0.1", &["128.0.0.0/1"]).unwrap(), "172.18.16.0/20");
    }
}
