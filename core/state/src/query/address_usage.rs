//! Measures how full networks and the default address pools are. Only IPv4 counts, because IPv6 subnets do not run out.

use crate::State;
use core::net::{IpAddr, Ipv4Addr};
use ipnet::IpNet;
use swarm_model::{Endpoint, Network, Subnet};

/// In addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressUsage {
    pub used: u64,
    pub capacity: u64,
}

impl State {
    /// Counts the addresses of endpoints and virtual IPs, but not those outside an `--ip-range` or released a moment ago.
    pub fn network_usage(&self, network: &Network) -> AddressUsage {
        let ipv4 = (network.id, IpAddr::from(Ipv4Addr::UNSPECIFIED))
            ..=(network.id, IpAddr::from(Ipv4Addr::BROADCAST));
        let virtual_ips = self.indices.virtual_ips.range(ipv4).map(|((_, ip), _)| *ip);
        let addresses = self.endpoints_on(&network.id).flat_map(Endpoint::ips).filter(IpAddr::is_ipv4);
        let is_in_range = |ip: &IpAddr| {
            network.subnets.iter().any(|subnet| subnet.ip_range.unwrap_or(subnet.cidr).contains(ip))
        };
        let used = addresses.chain(virtual_ips).filter(is_in_range).count();
        AddressUsage { used: used as u64, capacity: network.subnets.iter().map(capacity).sum() }
    }

    pub fn pool_usage(&self) -> AddressUsage {
        let mut usage = AddressUsage { used: 0, capacity: 0 };
        for pool in self.cluster().into_iter().flat_map(|cluster| &cluster.settings.default_addr_pools) {
            let inside =
                self.indices.subnets.range(IpAddr::from(pool.network())..=IpAddr::from(pool.broadcast()));
            let size_of_pool = size(IpNet::V4(*pool));
            usage.used += inside.map(|(_, (subnet, _))| size(*subnet)).sum::<u64>().min(size_of_pool);
            usage.capacity += size_of_pool;
        }
        usage
    }
}

fn size(net: IpNet) -> u64 {
    if let IpNet::V4(v4) = net { 1 << (32 - v4.prefix_len()) } else { 0 }
}

fn capacity(subnet: &Subnet) -> u64 {
    let range = subnet.ip_range.unwrap_or(subnet.cidr);
    let reserved = [subnet.cidr.network(), subnet.cidr.broadcast(), subnet.gateway].into_iter();
    let reserved = reserved.chain(subnet.aux_addresses.values().copied()).filter(|ip| range.contains(ip));
    size(range).saturating_sub(reserved.count() as u64)
}
