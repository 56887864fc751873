//! Chooses the subnet of the gateway bridge, and the address of each sandbox there. Both belong to this host alone
//! and are never replicated.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::Ipv4Addr;
use ipnet::{IpNet, Ipv4Net};
use swarm_model::{SandboxId, overlaps};

/// First two octets of the candidate subnets. The last two candidates (RFC 2544) are for hosts that have a route to
/// all private addresses.
const CANDIDATES: [[u8; 2]; 16] = [
    [172, 18],
    [172, 19],
    [172, 20],
    [172, 21],
    [172, 22],
    [172, 23],
    [172, 24],
    [172, 25],
    [172, 26],
    [172, 27],
    [172, 28],
    [172, 29],
    [172, 30],
    [172, 31],
    [198, 18],
    [198, 19],
];
const PREFIX: u8 = 16;

/// Chooses the gateway's own address with its subnet. The subnet shares no address with `taken`: the host's
/// routes and the subnets of its networks.
///
/// The subnet in use (`held`) is preferred. If it overlaps with `taken`, a free subnet is chosen instead, because the
/// other network, such as one that Docker has created since, cannot move. If no subnet is free, `held` stays in use.
pub fn choose_subnet(held: Option<Ipv4Net>, taken: &[IpNet]) -> Option<Ipv4Net> {
    let candidates =
        || CANDIDATES.iter().filter_map(|[a, b]| Ipv4Net::new(Ipv4Addr::new(*a, *b, 0, 1), PREFIX).ok());
    let free = |net: &Ipv4Net| !taken.iter().any(|other| overlaps(&IpNet::V4(net.trunc()), other));
    let held = candidates().find(|net| Some(*net) == held);
    if held.as_ref().is_some_and(free) {
        return held;
    }
    candidates().find(free).or(held)
}

/// Gives every sandbox an address of its own. A sandbox keeps the address it has. Others get the one that their id
/// hashes to, or the next free one. `gateway` is the bridge's own address and subnet.
pub fn assign<'a>(
    gateway: Ipv4Net,
    sandboxes: impl Iterator<Item = (SandboxId, Option<Ipv4Addr>)> + Clone + 'a,
) -> BTreeMap<SandboxId, Ipv4Addr> {
    let mut assigned = BTreeMap::new();
    let mut used = BTreeSet::from([gateway.addr()]);
    for (id, held) in sandboxes.clone() {
        let Some(address) = held.filter(|address| gateway.contains(address)) else { continue };
        let is_free = used.insert(address);
        if is_free {
            assigned.insert(id, address);
        }
    }
    for (id, _) in sandboxes {
        if !assigned.contains_key(&id)
            && let Some(address) = choose(gateway, id, &used)
        {
            used.insert(address);
            assigned.insert(id, address);
        }
    }
    assigned
}

/// Chooses an address that is not in `used`. `None` if the subnet is full.
pub fn choose(gateway: Ipv4Net, sandbox: SandboxId, used: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
    let base = gateway.network().to_bits();
    let hosts = (1u32 << (32 - gateway.prefix_len())).saturating_sub(2);
    let start =
        sandbox.as_str().bytes().fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(u32::from(byte)));
    (0..hosts)
        .map(|step| Ipv4Addr::from_bits(base + 1 + start.wrapping_add(step) % hosts))
        .find(|address| *address != gateway.addr() && !used.contains(address))
}
