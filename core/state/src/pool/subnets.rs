//! Allocates subnets from the cluster's address pools. They overlap no subnet in use and none of the routes to avoid.

use crate::Refusal;
use crate::indices::Indices;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_model::{ClusterSettings, bounds, overlaps};

/// Prefix length of the subnets of the IPv6 pool (RFC 4291 §2.5.1).
const IPV6_SUBNET: u8 = 64;

/// A pool, divided into blocks of one prefix length.
struct Blocks {
    pool: IpNet,
    prefix: u8,
}

impl Blocks {
    /// The number of host bits in a block.
    fn host_bits(&self) -> u32 {
        u32::from(self.pool.max_prefix_len() - self.prefix)
    }

    /// The number of blocks. Of a larger IPv6 pool, only the first 2^63 are used.
    fn count(&self) -> u64 {
        let number_bits = u32::from(self.prefix.saturating_sub(self.pool.prefix_len()));
        1u64 << number_bits.min(u64::BITS - 1)
    }

    fn block(&self, number: u64) -> Option<IpNet> {
        let (pool_start, _) = bounds(&self.pool);
        let first = pool_start + (u128::from(number) << self.host_bits());
        match self.pool {
            IpNet::V4(_) => {
                Ipv4Net::new(Ipv4Addr::from(u32::try_from(first).ok()?), self.prefix).ok().map(IpNet::V4)
            }
            IpNet::V6(_) => Ipv6Net::new(Ipv6Addr::from(first), self.prefix).ok().map(IpNet::V6),
        }
    }

    /// The number of the first block after the end of `net`. `net` overlaps block `number`, and the result is always above that.
    fn block_after(&self, net: &IpNet, number: u64) -> u64 {
        let (pool_start, _) = bounds(&self.pool);
        let (_, net_end) = bounds(net);
        let end_offset = net_end.saturating_sub(pool_start);
        let last_overlapped = u64::try_from(end_offset >> self.host_bits()).unwrap_or(u64::MAX);
        last_overlapped.max(number).saturating_add(1)
    }

    /// The first free block in `[from, to)`. Each step skips a whole obstacle, so there are at most as many steps as obstacles.
    fn first_free(&self, from: u64, to: u64, obstacles: &mut Obstacles<'_>) -> Option<(u64, IpNet)> {
        let mut number = from;
        while number < to {
            let block = self.block(number)?;
            match obstacles.find_overlap(&block) {
                None => return Some((number, block)),
                Some(obstacle) => number = self.block_after(&obstacle, number),
            }
        }
        None
    }
}

/// Networks that a new subnet must not overlap.
struct Obstacles<'a> {
    indices: &'a Indices,
    chosen: &'a [IpNet],
    avoid: &'a [IpNet],
    /// Set once a block was skipped only because of a route in `avoid`.
    hit_route: bool,
}

impl Obstacles<'_> {
    fn find_overlap(&mut self, block: &IpNet) -> Option<IpNet> {
        if let Some((in_use, _)) = self.indices.overlapping(block) {
            return Some(in_use);
        }
        if let Some(chosen) = self.chosen.iter().find(|net| overlaps(net, block)) {
            return Some(*chosen);
        }
        // A default route does not mean that addresses are in use.
        let route = self.avoid.iter().find(|net| net.prefix_len() > 0 && overlaps(net, block)).copied();
        self.hit_route |= route.is_some();
        route
    }

    /// The lowest subnet of this prefix length in `pool` that overlaps nothing. Each step skips a whole obstacle.
    fn first_gap(&mut self, pool: &IpNet, prefix: u8) -> Option<IpNet> {
        let mut start = pool.network();
        loop {
            let block = IpNet::new(start, prefix).ok().filter(|block| pool.contains(block))?;
            let Some(obstacle) = self.find_overlap(&block) else { return Some(block) };
            // One of the two contains the other, so the address after the larger one begins a block.
            start = match block.broadcast().max(obstacle.broadcast()) {
                IpAddr::V4(last) => Ipv4Addr::from(u32::from(last).checked_add(1)?).into(),
                IpAddr::V6(last) => Ipv6Addr::from(u128::from(last).checked_add(1)?).into(),
            };
        }
    }

    /// Says why a search has found no subnet.
    fn refusal(&self, prefix: u8, pools: Vec<IpNet>) -> Refusal {
        if self.hit_route {
            Refusal::SubnetsAllRouted { prefix, pools }
        } else {
            Refusal::SubnetsExhausted { prefix, pools }
        }
    }
}

/// The next free subnet of the default pools, searched from block `cursor` on, and the cursor after it. `chosen`: subnets
/// already chosen for the same network.
pub fn next_ipv4(
    settings: &ClusterSettings,
    cursor: u64,
    indices: &Indices,
    chosen: &[IpNet],
    avoid: &[IpNet],
) -> Result<(IpNet, u64), Refusal> {
    let prefix = settings.subnet_prefix;
    let pools: Vec<Blocks> =
        settings.default_addr_pools.iter().map(|pool| Blocks { pool: IpNet::V4(*pool), prefix }).collect();
    let mut obstacles = Obstacles { indices, chosen, avoid, hit_route: false };
    search(&pools, cursor, &mut obstacles).ok_or_else(|| obstacles.refusal(prefix, ipv4_pools(settings)))
}

/// The lowest free subnet of the pools with the address family and prefix length of `size`. The search ignores the cursors, so that
/// small subnets share a block instead of each spoiling one.
pub fn first_of_size(
    settings: &ClusterSettings,
    size: IpNet,
    indices: &Indices,
    chosen: &[IpNet],
    avoid: &[IpNet],
) -> Result<IpNet, Refusal> {
    let pools = match size {
        IpNet::V4(_) => ipv4_pools(settings),
        IpNet::V6(_) => Vec::from([IpNet::V6(settings.ipv6_pool.trunc())]),
    };
    let mut obstacles = Obstacles { indices, chosen, avoid, hit_route: false };
    let found = pools.iter().find_map(|pool| obstacles.first_gap(pool, size.prefix_len()));
    found.ok_or_else(|| obstacles.refusal(size.prefix_len(), pools))
}

fn ipv4_pools(settings: &ClusterSettings) -> Vec<IpNet> {
    settings.default_addr_pools.iter().copied().map(IpNet::V4).collect()
}

/// The next free /64 of the IPv6 pool.
pub fn next_ipv6(
    settings: &ClusterSettings,
    cursor: u64,
    indices: &Indices,
    chosen: &[IpNet],
    avoid: &[IpNet],
) -> Result<(IpNet, u64), Refusal> {
    let pool = IpNet::V6(settings.ipv6_pool.trunc());
    let prefix = IPV6_SUBNET.max(pool.prefix_len());
    let mut obstacles = Obstacles { indices, chosen, avoid, hit_route: false };
    search(&[Blocks { pool, prefix }], cursor, &mut obstacles)
        .ok_or_else(|| Refusal::SubnetsExhausted { prefix, pools: [pool].into() })
}

/// Searches all pools in order: from the cursor to the end, then from the start to the cursor. The cursor counts blocks through all
/// pools. Returns a free block and the cursor after it.
fn search(pools: &[Blocks], cursor: u64, obstacles: &mut Obstacles<'_>) -> Option<(IpNet, u64)> {
    let total: u64 = pools.iter().map(Blocks::count).sum();
    let cursor = if cursor < total { cursor } else { 0 };
    for (from, to) in [(cursor, total), (0, cursor)] {
        let mut blocks_before: u64 = 0;
        for pool in pools {
            let from_in_pool = from.saturating_sub(blocks_before);
            let to_in_pool = to.saturating_sub(blocks_before).min(pool.count());
            if let Some((number, block)) = pool.first_free(from_in_pool, to_in_pool, obstacles) {
                return Some((block, blocks_before + number + 1));
            }
            blocks_before += pool.count();
        }
    }
    None
}
