//! Derives the published ports and their targets from an assignment and the sandboxes of this host.
//!
//! In this module a `Service` is the set of targets of one published port, not a service of the cluster. The managers
//! send no list of these sets. Every node knows the endpoints of the predefined network `ingress`, and groups them by
//! the ports that they publish.

use super::ClientAddresses;
use super::conflicting_clients::{self, ConflictingClients};
use super::eligible::{Eligible, Standing, choose};
use super::virtual_addresses::{self, VirtualService};
use crate::{Desired, IndexedAssignment, LocalSandbox, PortName, SandboxKind, Scope};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use ipnet::Ipv4Net;
use swarm_model::{AvoidedNodes, Endpoint, HostPort, NodeAssignment, SandboxId};

/// All published ports and virtual IPs that a host needs tables for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mesh {
    /// The gateway bridge's address and subnet; `None` if there is no such bridge.
    pub gateway_cidr: Option<Ipv4Net>,
    /// A sandbox of this host can send packets to the external network.
    pub has_way_out: bool,
    pub services: BTreeMap<HostPort, Service>,
    /// The router, and its address on the gateway bridge. `None` until it exists.
    pub router: Option<(SandboxId, Ipv4Addr)>,
    /// Virtual IPs, by the sandbox that can call them.
    pub balanced: BTreeMap<SandboxId, Arc<[VirtualService]>>,
    pub clients: ClientAddresses,
    pub conflicting_clients: ConflictingClients,
    /// The HTTP proxy runs on this host, in the router's namespace.
    pub is_edge: bool,
}

/// The targets of one published port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    /// Published on this host alone. These targets take precedence over those in `ingress`.
    pub host: BTreeSet<HostTarget>,
    /// Published on every node.
    pub ingress: Vec<(Standing, Hop)>,
    /// The targets of `ingress` that are on this host and have `swarm.prefer-local`.
    pub preferred: Vec<Hop>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostTarget {
    /// The host's address at which the port is published. `None` stands for all addresses and sorts last.
    pub at: core::cmp::Reverse<Option<Ipv4Addr>>,
    pub to: SocketAddrV4,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hop {
    /// An endpoint on this host, with its address on the gateway bridge.
    Local(SocketAddrV4),
    /// An endpoint on another host, with its address on `ingress`. It is reached through the router.
    Ingress(SocketAddrV4),
}

impl Mesh {
    pub fn derive(assigned: &IndexedAssignment, sandboxes: &[Arc<LocalSandbox>], desired: &Desired) -> Self {
        let gateway = desired.segment(Scope::Gateway);
        let gateway_cidr =
            gateway.and_then(|segment| segment.bridge.as_ref()).and_then(|bridge| bridge.address);
        let gateway_ip_of = |sandbox: SandboxId| {
            let port = gateway?.ports.get(&PortName::of_gateway(sandbox))?;
            port.allowed.iter().find_map(|ip| if let IpAddr::V4(v4) = ip { Some(*v4) } else { None })
        };
        let mut services: BTreeMap<HostPort, Service> = BTreeMap::new();
        for endpoint in assigned.balanced_endpoints() {
            for (port, target) in targets(assigned, endpoint, gateway_ip_of(endpoint.sandbox)) {
                // While an update replaces routes with such a port, or the reverse, the proxy reaches the tasks of the other version.
                if !endpoint.readiness.is_ready()
                    && assigned.edge.as_ref().is_some_and(|edge| edge.listens_on(port))
                {
                    continue;
                }
                let service = services.entry(port).or_default();
                service.ingress.push(target);
                if endpoint.prefers_local() && endpoint.node == assigned.node() {
                    service.preferred.push(target.1);
                }
            }
        }
        for sandbox in sandboxes.iter().filter(|sandbox| !sandbox.ports.is_empty()) {
            let Some(ip) = gateway_ip_of(sandbox.id) else { continue };
            for publication in &sandbox.ports {
                let at = core::cmp::Reverse(publication.ip);
                let to = SocketAddrV4::new(ip, publication.port.target);
                services.entry(publication.port.host_port()).or_default().host.insert(HostTarget { at, to });
            }
        }
        let router = sandboxes
            .iter()
            .filter(|s| s.kind == SandboxKind::Router)
            .find_map(|s| Some((s.id, gateway_ip_of(s.id)?)));
        let has_way_out = gateway.is_some_and(|segment| !segment.ports.is_empty());
        let balanced = virtual_addresses::derive(assigned, sandboxes);
        let clients = ClientAddresses::derive(assigned, sandboxes, gateway_cidr, router, |id| {
            gateway_ip_of(id).is_some()
        });
        Self {
            gateway_cidr,
            has_way_out,
            services,
            router,
            balanced,
            clients,
            conflicting_clients: conflicting_clients::derive(assigned, sandboxes, gateway_ip_of),
            is_edge: assigned.edge.is_some(),
        }
    }

    /// True on an edge node, and if a published port has endpoints that can be reached only through the router.
    pub fn needs_router(&self) -> bool {
        let mut all = self.services.values().flat_map(|service| &service.ingress);
        self.is_edge || all.any(|(_, hop)| matches!(hop, Hop::Ingress(_)))
    }

    /// The endpoints that are used for each published port.
    pub(super) fn eligible(&self, avoided: &AvoidedNodes) -> BTreeMap<HostPort, Eligible<Hop>> {
        self.services.iter().map(|(port, service)| (*port, service.eligible(avoided))).collect()
    }
}

impl Service {
    pub(super) fn eligible(&self, avoided: &AvoidedNodes) -> Eligible<Hop> {
        let mut eligible = choose(&self.ingress, avoided);
        if self.preferred.iter().any(|hop| eligible.new.contains(hop)) {
            eligible.new.retain(|hop| self.preferred.contains(hop));
        }
        eligible
    }
}

/// The endpoint as a target of each port that it publishes. `gateway_ip`: its sandbox's address on this host's gateway
/// bridge. Without one, as on another host, the endpoint is reached at its address on `ingress`.
fn targets(
    assigned: &NodeAssignment,
    endpoint: &Endpoint,
    gateway_ip: Option<Ipv4Addr>,
) -> impl Iterator<Item = (HostPort, (Standing, Hop))> {
    let standing = Standing::of(endpoint, assigned);
    let ingress_ip = endpoint.ipv4();
    endpoint.ports.iter().filter_map(move |port| {
        let hop = match gateway_ip {
            Some(ip) => Hop::Local(SocketAddrV4::new(ip, port.target)),
            None => Hop::Ingress(SocketAddrV4::new(ingress_ip?, port.target)),
        };
        Some((port.host_port(), (standing, hop)))
    })
}
