//! Allocates addresses of one network.

use super::{KeptAddresses, Resting, RetiredAddresses};
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarm_model::{Network, first_free, is_reserved};

/// The state of a network's address allocation: where the search for a free address begins, and which addresses rest. The leased
/// addresses themselves are stored with the endpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    /// For each subnet, the address allocated last. The next search begins after it.
    pub last: Vec<Option<IpAddr>>,
    pub resting: Resting,
    /// Only filled from `READINESS_LEVEL` on.
    #[serde(default, skip_serializing_if = "KeptAddresses::is_empty")]
    pub kept: KeptAddresses,
    /// Only filled from `HAND_OVER_LEVEL` on.
    #[serde(default, skip_serializing_if = "RetiredAddresses::is_empty")]
    pub retired: RetiredAddresses,
}

/// A free address with its subnet's prefix length, and the subnet's index in the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FreeAddress {
    pub address: IpNet,
    pub subnet: usize,
}

/// No address is free.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NoFreeAddress {
    /// How many unused addresses still rest, and will be free after that.
    pub resting: usize,
    /// When the first of them will be free, by the state's own clock.
    pub first_free_ms: u64,
}

impl Leases {
    pub fn for_network(network: &Network) -> Self {
        Self {
            last: network.subnets.iter().map(|_| None).collect(),
            resting: Resting::default(),
            kept: KeptAddresses::default(),
            retired: RetiredAddresses::default(),
        }
    }

    /// Notes that the address is in use again, so it no longer rests and no alias keeps it.
    pub fn take(&mut self, ip: IpAddr, now_ms: u64) {
        self.resting.remove_expired(now_ms);
        self.resting.remove(ip);
        self.kept.remove(ip);
    }

    /// Keeps a released address from being allocated automatically before `until_ms`.
    pub fn rest(&mut self, ip: IpAddr, now_ms: u64, until_ms: u64) {
        self.resting.remove_expired(now_ms);
        self.resting.insert(ip, until_ms);
    }

    /// The next search in that subnet begins after `ip`.
    pub fn move_cursor(&mut self, subnet: usize, ip: IpAddr) {
        if let Some(last) = self.last.get_mut(subnet) {
            *last = Some(ip);
        }
    }
}

/// Finds the next free address of one family. If there is none, reclaims one. `is_taken` is true for addresses that must not be used.
pub fn find_address(
    network: &Network,
    leases: &Leases,
    ipv4: bool,
    now_ms: u64,
    is_taken: &dyn Fn(IpAddr) -> bool,
) -> Result<FreeAddress, NoFreeAddress> {
    if let Some(found) = find_unused_address(network, leases, ipv4, now_ms, is_taken) {
        return Ok(found);
    }
    if ipv4 && let Some(found) = reclaim_ipv4(network, leases, now_ms, is_taken) {
        return Ok(found);
    }
    Err(count_resting(network, leases, ipv4, now_ms, is_taken))
}

/// Takes back the retired address of a stopped task, or else the virtual IP that an alias without endpoints has kept. Both kinds are
/// always IPv4.
fn reclaim_ipv4(
    network: &Network,
    leases: &Leases,
    now_ms: u64,
    is_taken: &dyn Fn(IpAddr) -> bool,
) -> Option<FreeAddress> {
    let retired = leases.retired.by_expiry().map(|(_, ip)| IpAddr::V4(ip));
    let of_tasks = retired.filter(|ip| !leases.resting.is_resting(*ip, now_ms));
    let of_aliases = leases.kept.unused(now_ms).map(IpAddr::V4);
    of_tasks.chain(of_aliases).filter(|ip| !is_taken(*ip)).find_map(|ip| with_subnet(network, ip))
}

/// `None` if the address is in no subnet of the network.
fn with_subnet(network: &Network, ip: IpAddr) -> Option<FreeAddress> {
    let (index, subnet) = network.subnets.iter().enumerate().find(|(_, subnet)| subnet.cidr.contains(&ip))?;
    let address = IpNet::new(ip, subnet.cidr.prefix_len()).ok()?;
    Some(FreeAddress { address, subnet: index })
}

/// Uses the first subnet with a free address, and starts after the address that was allocated last there.
fn find_unused_address(
    network: &Network,
    leases: &Leases,
    ipv4: bool,
    now_ms: u64,
    is_taken: &dyn Fn(IpAddr) -> bool,
) -> Option<FreeAddress> {
    let is_unused = |ip: IpAddr| {
        !leases.resting.is_resting(ip, now_ms)
            && !leases.kept.contains(ip)
            && !leases.retired.contains(ip)
            && !is_taken(ip)
    };
    for (index, subnet) in network.subnets.iter().enumerate() {
        if subnet.cidr.addr().is_ipv4() != ipv4 {
            continue;
        }
        let free = |ip| !is_reserved(subnet, ip) && is_unused(ip);
        let last = leases.last.get(index).copied().flatten();
        if let Some(ip) = first_free(subnet, last, &free) {
            // Cannot fail: the prefix length comes from the subnet.
            let address = IpNet::new(ip, subnet.cidr.prefix_len()).unwrap_or(subnet.cidr);
            return Some(FreeAddress { address, subnet: index });
        }
    }
    None
}

/// Counts the addresses of one family that can be allocated once their rest is over.
fn count_resting(
    network: &Network,
    leases: &Leases,
    ipv4: bool,
    now_ms: u64,
    is_taken: &dyn Fn(IpAddr) -> bool,
) -> NoFreeAddress {
    let mut count = NoFreeAddress::default();
    for subnet in network.subnets.iter().filter(|subnet| subnet.cidr.addr().is_ipv4() == ipv4) {
        let range = subnet.ip_range.unwrap_or(subnet.cidr);
        for (ip, until_ms) in leases.resting.resting_in(range.network(), range.broadcast(), now_ms) {
            if !is_reserved(subnet, ip) {
                count.add_resting(until_ms);
            }
        }
    }
    if ipv4 {
        for (ip, until_ms) in leases.kept.resting(now_ms) {
            if !is_taken(ip.into()) {
                count.add_resting(until_ms);
            }
        }
    }
    count
}

impl NoFreeAddress {
    fn add_resting(&mut self, until_ms: u64) {
        self.first_free_ms = if self.resting == 0 { until_ms } else { self.first_free_ms.min(until_ms) };
        self.resting += 1;
    }
}
