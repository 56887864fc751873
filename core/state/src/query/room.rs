//! Checks whether a network has addresses for another task, so that the scheduler proposes none that would be rejected.

use super::services::needs_ingress;
use crate::State;
use crate::limits::{MAX_ENDPOINTS, MAX_ENDPOINTS_PER_HOST};
use crate::pool::find_address;
use alloc::collections::BTreeSet;
use core::net::IpAddr;
use swarm_model::{DISCOVERY_LEVEL, Discovery, DnsName, Network, NetworkId, NodeId, StoredSpec, mac_for_ip};

/// A time at which no released address rests anymore.
const AFTER_ALL_RESTS_MS: u64 = u64::MAX;

impl State {
    /// True if a network has addresses for this many tasks of a spec, and for the virtual IPs that it does not have yet. Addresses that were
    /// released a moment ago count as free, and so do those of a subnet that the network would add.
    pub fn has_addresses(&self, spec: &StoredSpec, id: NetworkId, tasks: usize) -> bool {
        let (Some(network), Some(leases)) = (self.network(&id), self.tables.leases.get(&id)) else {
            return false;
        };
        let has_virtuals = !network.predefined || self.feature_level() >= DISCOVERY_LEVEL;
        let aliases =
            spec.overlays().filter(|attached| attached.network == id).flat_map(|attached| &attached.aliases);
        let names_with_virtual_ip: BTreeSet<&DnsName> = match spec.discovery {
            Discovery::VirtualAddress if has_virtuals => aliases.chain([&spec.name]).collect(),
            Discovery::VirtualAddress | Discovery::Tasks => BTreeSet::new(),
        };
        // The addresses that the service has or would get. The search below must not find them again.
        let mut found: BTreeSet<IpAddr> = BTreeSet::new();
        let mut new_virtual_ips: usize = 0;
        for name in names_with_virtual_ip {
            if let Some(existing) = self.virtual_address(&id, name) {
                found.insert(existing.addr());
            } else {
                new_virtual_ips += 1;
            }
        }
        let has_family =
            |ipv4: &bool| network.subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv4() == *ipv4);
        for ipv4 in [true, false].into_iter().filter(has_family) {
            // Virtual IPs are always IPv4.
            let needed = if ipv4 { tasks + new_virtual_ips } else { tasks };
            for _ in 0..needed {
                let is_taken = |ip| {
                    found.contains(&ip)
                        || self.indices.holder(id, ip).is_some()
                        || self.indices.macs.contains_key(&(id, mac_for_ip(ip)))
                };
                let free = find_address(network, leases, ipv4, AFTER_ALL_RESTS_MS, &is_taken);
                if free.is_ok_and(|free| found.insert(free.address.addr())) {
                    continue;
                }
                if ipv4 && self.can_grow(network) {
                    break;
                }
                return false;
            }
        }
        true
    }

    /// The networks on which a task of this spec has endpoints.
    pub fn networks_of_task<'s>(&'s self, spec: &'s StoredSpec) -> impl Iterator<Item = &'s Network> {
        let ingress = if needs_ingress(spec) { self.indices.predefined.first() } else { None };
        spec.overlays().map(|attachment| &attachment.network).chain(ingress).filter_map(|id| self.network(id))
    }

    /// How many more endpoints fit on a network of one node.
    pub fn room_for_endpoints_on(&self, network: NetworkId, node: NodeId) -> usize {
        MAX_ENDPOINTS_PER_HOST.saturating_sub(self.indices.count_on(network, node))
    }

    /// How many more endpoints fit in the cluster.
    pub fn room_for_endpoints(&self) -> usize {
        MAX_ENDPOINTS.saturating_sub(self.tables.endpoints.len())
    }
}
