//! Virtual IPs: the names of a service have them on each of its networks, and on a network with `--opt vip` all aliases have them.
//! An alias gets its address with its first endpoint. This module only plans; it changes nothing.
//!
//! They are stored in the endpoints that have the alias. `pool::KeptAddresses` has those of aliases without endpoints.

use super::endpoint::Placement;
use crate::Refusal;
use crate::pool::FreeAddress;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use swarm_model::{DnsName, VirtualAddress};

impl Placement<'_> {
    /// The virtual IPs for these aliases. An alias that has endpoints keeps its address. Any other alias gets the first of
    /// these that is free: its address in `previous`, the address that it has kept without endpoints, the next free address.
    /// `own_addresses` holds the endpoint's own addresses, and `allocated` collects the addresses that are newly allocated.
    pub fn virtuals(
        &self,
        aliases: &[DnsName],
        previous: &[VirtualAddress],
        own_addresses: &[ipnet::IpNet],
        allocated: &mut Vec<FreeAddress>,
    ) -> Result<Vec<VirtualAddress>, Refusal> {
        let mut virtuals: Vec<VirtualAddress> = Vec::new();
        for alias in aliases.iter().filter(|alias| self.gives_virtual_address(alias)) {
            if virtuals.iter().any(|vip| vip.alias == *alias) {
                continue;
            }
            let is_taken = |ip: IpAddr| {
                own_addresses.iter().any(|net| net.addr() == ip) || virtuals.iter().any(|vip| vip.ip == ip)
            };
            let kept = self.kept_address(alias).filter(|ip| !is_taken((*ip).into()));
            let restored = address_of(previous, alias)
                .filter(|ip| !is_taken((*ip).into()) && self.check_requested((*ip).into()).is_ok());
            let ip = match self.existing_address(alias).or(restored).or(kept) {
                Some(ip) => ip,
                None => {
                    let is_unavailable = |ip: IpAddr| is_taken(ip) || self.is_kept_for(aliases, ip);
                    let (ipv4, with_mac) = (true, false);
                    let next = self.next_free_except(ipv4, with_mac, &is_unavailable)?;
                    // The search was for IPv4, so this always matches.
                    let IpAddr::V4(ip) = next.address.addr() else { continue };
                    allocated.push(next);
                    ip
                }
            };
            virtuals.push(VirtualAddress { alias: alias.clone(), ip });
        }
        Ok(virtuals)
    }

    /// The address that an alias without endpoints has kept.
    fn kept_address(&self, alias: &DnsName) -> Option<Ipv4Addr> {
        let leases = self.step.state.tables.leases.get(&self.network.id)?;
        leases.kept.address_of(alias).filter(|ip| self.holder((*ip).into()).is_none())
    }

    /// True for the addresses that these aliases have kept. An endpoint with these aliases must not reclaim them for another use.
    pub fn is_kept_for(&self, aliases: &[DnsName], ip: IpAddr) -> bool {
        aliases.iter().any(|alias| self.kept_address(alias).is_some_and(|kept| kept == ip))
    }

    /// The address that an alias has in an endpoint, whether that is stored already or only planned.
    fn existing_address(&self, alias: &DnsName) -> Option<Ipv4Addr> {
        let stored = self.step.state.indices.virtuals.get(&(self.network.id, alias.clone()));
        let planned = || self.planned().find_map(|endpoint| address_of(&endpoint.virtuals, alias));
        stored.map(|shared| shared.ip).or_else(planned)
    }
}

fn address_of(virtuals: &[VirtualAddress], alias: &DnsName) -> Option<Ipv4Addr> {
    virtuals.iter().find(|vip| vip.alias == *alias).map(|vip| vip.ip)
}
