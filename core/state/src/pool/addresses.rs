//! Allocates addresses of one network.

use super::{KeptAddresses, Resting, RetiredAddresses};
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarm_model::{Network, Subnet, first_free, is_reserved};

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

    pub fn take(&mut self, ip: IpAddr, now_ms: u64) {
        self.resting.remove_expired(now_ms);
        self.resting.remove(ip);
        self.kept.remove(ip);
    }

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

/// Finds the next free address of one family. If there is none, reclaims a retired address, or else the address of an alias without
/// endpoints. `taken` is true for addresses that must not be used.
pub fn find_address(
    network: &Network,
    leases: &Leases,
    ipv4: bool,
    now_ms: u64,
    taken: &dyn Fn(IpAddr) -> bool,
) -> Result<FreeAddress, NoFreeAddress> {
    let is_spared = |ip| leases.kept.contains(ip) || leases.retired.contains(ip);
    let mut full = match find_unused_address(network, leases, ipv4, now_ms, &|ip| is_spared(ip) || taken(ip))
    {
        Ok(found) => return Ok(found),
        Err(full) => full,
    };
    // Retired and kept addresses are always IPv4.
    if !ipv4 {
        return Err(full);
    }
    let retired = leases.retired.by_expiry().map(|(_, ip)| ip);
    let rested = retired.filter(|ip| !leases.resting.is_resting((*ip).into(), now_ms));
    let reclaimable = rested.chain(leases.kept.unused(now_ms)).map(IpAddr::V4);
    if let Some(found) = reclaimable.filter(|ip| !taken(*ip)).find_map(|ip| with_subnet(network, ip)) {
        return Ok(found);
    }
    for (ip, until_ms) in leases.kept.resting(now_ms) {
        if !taken(ip.into()) {
            full.add_one(until_ms);
        }
    }
    Err(full)
}

/// `None` if the address is in no subnet of the network.
fn with_subnet(network: &Network, ip: IpAddr) -> Option<FreeAddress> {
    let (number, subnet) =
        network.subnets.iter().enumerate().find(|(_, subnet)| subnet.cidr.contains(&ip))?;
    let address = IpNet::new(ip, subnet.cidr.prefix_len()).ok()?;
    Some(FreeAddress { address, subnet: number })
}

/// Uses the first subnet with a free address, and starts after the address that was allocated last there.
fn find_unused_address(
    network: &Network,
    leases: &Leases,
    ipv4: bool,
    now_ms: u64,
    taken: &dyn Fn(IpAddr) -> bool,
) -> Result<FreeAddress, NoFreeAddress> {
    let mut full = NoFreeAddress::default();
    for (number, subnet) in network.subnets.iter().enumerate() {
        if subnet.cidr.addr().is_ipv4() != ipv4 {
            continue;
        }
        let free = |ip| !is_reserved(subnet, ip) && !leases.resting.is_resting(ip, now_ms) && !taken(ip);
        let last = leases.last.get(number).copied().flatten();
        match first_free(subnet, last, &free) {
            Some(ip) => {
                // Cannot fail: the prefix length comes from the subnet.
                let address = IpNet::new(ip, subnet.cidr.prefix_len()).unwrap_or(subnet.cidr);
                return Ok(FreeAddress { address, subnet: number });
            }
            None => full.add(subnet, leases, now_ms),
        }
    }
    Err(full)
}

impl NoFreeAddress {
    fn add(&mut self, subnet: &Subnet, leases: &Leases, now_ms: u64) {
        let range = subnet.ip_range.unwrap_or(subnet.cidr);
        for (ip, until_ms) in leases.resting.resting_in(range.network(), range.broadcast(), now_ms) {
            if !is_reserved(subnet, ip) {
                self.add_one(until_ms);
            }
        }
    }

    fn add_one(&mut self, until_ms: u64) {
        self.first_free_ms = if self.resting == 0 { until_ms } else { self.first_free_ms.min(until_ms) };
        self.resting += 1;
    }
}
