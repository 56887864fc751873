//! Finds the client addresses to which a target on the gateway bridge could not reply, so that the host replaces them.
//!
//! A client on another private network can have an address in a subnet of the target's own networks. The target would send its replies
//! into that network. Its kernel even drops the requests, if the address is the target's own or the subnet's broadcast address. That
//! happens before any rule in the target can translate the source, so the host must do it.

use super::client_addresses::ipv4_subnets;
use crate::{LocalSandbox, SandboxKind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::net::Ipv4Addr;
use ipnet::Ipv4Net;
use swarm_model::{NodeAssignment, SandboxId};

/// For each subnet, the addresses on the gateway bridge of the targets that are attached to it.
pub type ConflictingClients = BTreeMap<Ipv4Net, BTreeSet<Ipv4Addr>>;

pub(super) fn derive(
    assigned: &NodeAssignment,
    sandboxes: &[Arc<LocalSandbox>],
    gateway_ip_of: impl Fn(SandboxId) -> Option<Ipv4Addr>,
) -> ConflictingClients {
    let mut conflicts = ConflictingClients::new();
    for sandbox in sandboxes {
        let endpoints = || sandbox.interfaces.keys().filter_map(|id| assigned.endpoints.get(id));
        let is_target = sandbox.kind == SandboxKind::Router
            || !sandbox.ports.is_empty()
            || endpoints().any(|endpoint| !endpoint.ports.is_empty());
        let Some(target) = gateway_ip_of(sandbox.id).filter(|_| is_target) else { continue };
        let networks = endpoints().filter_map(|endpoint| assigned.networks.get(&endpoint.network));
        for subnet in networks.flat_map(ipv4_subnets) {
            conflicts.entry(subnet).or_default().insert(target);
        }
    }
    conflicts
}
