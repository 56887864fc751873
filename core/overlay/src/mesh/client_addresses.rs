//! Derives for which endpoints this host's router keeps the client's address, and the return paths that this needs.

use super::return_path::{EndpointPath, ReturnPath};
use crate::{IndexedAssignment, LocalSandbox, SandboxKind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use ipnet::{IpNet, Ipv4Net};
use swarm_model::{Endpoint, MacAddr, Network, Protocol, SandboxId};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientAddresses {
    return_paths: BTreeMap<SandboxId, ReturnPath>,
    /// Begins with this host's router, if it has one.
    routers: Arc<[(MacAddr, Ipv4Addr)]>,
    /// The endpoints of other hosts that have `swarm.keep-client-ip`.
    remote: BTreeSet<Ipv4Addr>,
    /// An endpoint could not reply to these addresses, so the router always replaces them.
    hidden: Vec<Ipv4Net>,
}

impl ClientAddresses {
    /// `gateway_cidr` and `router` are as in [`Mesh`](super::Mesh). `is_on_gateway`: true if the host reaches a sandbox without its router.
    pub(super) fn derive(
        assigned: &IndexedAssignment,
        sandboxes: &[Arc<LocalSandbox>],
        gateway_cidr: Option<Ipv4Net>,
        router: Option<(SandboxId, Ipv4Addr)>,
        is_on_gateway: impl Fn(SandboxId) -> bool,
    ) -> Self {
        let Some(ingress) = assigned.networks.values().find(|network| network.predefined) else {
            return Self::default();
        };
        let subnets: Arc<[Ipv4Net]> = ipv4_subnets(ingress).collect();
        let endpoints_of = |sandbox: &LocalSandbox| -> Vec<&Endpoint> {
            sandbox.interfaces.keys().filter_map(|id| assigned.endpoints.get(id)).collect()
        };
        let own_router = sandboxes.iter().find(|sandbox| sandbox.kind == SandboxKind::Router);
        let own_endpoints = own_router.map(|sandbox| endpoints_of(sandbox)).unwrap_or_default();
        let has_own_router = !own_endpoints.is_empty();
        let routers = own_endpoints.into_iter().chain(assigned.remote_routers(&ingress.id));
        let routers: Arc<[(MacAddr, Ipv4Addr)]> =
            routers.filter_map(|router| Some((router.mac, router.ipv4()?))).collect();
        let is_remote_keeper =
            |endpoint: &&Endpoint| endpoint.keeps_client_ip() && endpoint.node != assigned.node();
        let mut derived = Self {
            return_paths: BTreeMap::new(),
            routers: routers.clone(),
            remote: assigned
                .balanced_endpoints()
                .filter(is_remote_keeper)
                .filter_map(Endpoint::ipv4)
                .collect(),
            hidden: subnets.iter().copied().chain(gateway_cidr.map(|cidr| cidr.trunc())).collect(),
        };
        for sandbox in sandboxes.iter().filter(|sandbox| sandbox.kind != SandboxKind::VirtualMachine) {
            let endpoints = endpoints_of(sandbox);
            let published = endpoints
                .iter()
                .find(|endpoint| endpoint.network == ingress.id && !endpoint.ports.is_empty());
            let published =
                published.filter(|endpoint| !is_on_gateway(sandbox.id) || endpoint.keeps_client_ip());
            if let Some(path) =
                published.and_then(|endpoint| endpoint_path(endpoint, &subnets, &routers, has_own_router))
            {
                derived.return_paths.insert(sandbox.id, ReturnPath::Endpoint(path));
                let rejected = endpoints.into_iter().flat_map(rejected_sources);
                derived.hidden.extend(rejected.map(Ipv4Net::from));
            }
        }
        let ingress_interface = own_router.and_then(|sandbox| sandbox.interfaces.values().next().cloned());
        if let (Some((id, gateway_ip)), Some(cidr), Some(ingress_interface)) =
            (router, gateway_cidr, ingress_interface)
        {
            derived
                .return_paths
                .insert(id, ReturnPath::Router { ingress_interface, gateway_ip, host_ip: cidr.addr() });
        }
        derived
    }

    /// The sandboxes that need a return path.
    pub fn sandboxes(&self) -> impl Iterator<Item = SandboxId> {
        self.return_paths.keys().copied()
    }

    /// The path that replaces `loaded`. After `swarm.keep-client-ip` is removed, it still serves the connections that began before.
    pub fn return_path(&self, sandbox: SandboxId, loaded: Option<&ReturnPath>) -> Option<ReturnPath> {
        let mut wanted = self.return_paths.get(&sandbox)?.clone();
        if let (ReturnPath::Endpoint(wanted), Some(ReturnPath::Endpoint(loaded))) = (&mut wanted, loaded)
            && loaded.routers.len() > 1
        {
            wanted.routers = self.routers.clone();
        }
        Some(wanted)
    }

    /// The condition under which the router keeps a connection's source. `loaded`: the sandboxes whose return path works.
    pub(super) fn condition(&self, loaded: &BTreeSet<SandboxId>) -> Option<String> {
        let address = |id| match self.return_paths.get(id)? {
            ReturnPath::Endpoint(path) => Some(path.address),
            ReturnPath::Router { .. } => None,
        };
        let targets: BTreeSet<Ipv4Addr> =
            loaded.iter().filter_map(address).chain(self.remote.iter().copied()).collect();
        let hidden = list(Ipv4Net::aggregate(&self.hidden));
        (!targets.is_empty()).then(|| format!("ip daddr {} ip saddr != {hidden}", list(targets)))
    }
}

fn endpoint_path(
    endpoint: &Endpoint,
    subnets: &Arc<[Ipv4Net]>,
    routers: &Arc<[(MacAddr, Ipv4Addr)]>,
    has_own_router: bool,
) -> Option<EndpointPath> {
    let nearest = *routers.first()?;
    let has_udp = endpoint.ports.iter().any(|port| port.protocol == Protocol::Udp);
    let own_marks = || has_udp.then_some(nearest).into_iter().collect();
    Some(EndpointPath {
        address: endpoint.ipv4()?,
        ingress_subnets: subnets.clone(),
        nearest_router: nearest.1,
        has_own_router,
        routers: if endpoint.keeps_client_ip() { routers.clone() } else { own_marks() },
        has_udp,
    })
}

pub(super) fn list(items: impl IntoIterator<Item: ToString>) -> String {
    format!("{{ {} }}", items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", "))
}

/// The kernel of the endpoint's namespace drops packets from these addresses, whatever the routing rules say.
fn rejected_sources(endpoint: &Endpoint) -> impl Iterator<Item = Ipv4Addr> {
    endpoint.addresses.iter().copied().filter_map(ipv4_net).flat_map(|own| [own.addr(), own.broadcast()])
}

pub(super) fn ipv4_subnets(network: &Network) -> impl Iterator<Item = Ipv4Net> {
    network.subnets.iter().filter_map(|subnet| ipv4_net(subnet.cidr))
}

fn ipv4_net(net: IpNet) -> Option<Ipv4Net> {
    if let IpNet::V4(v4) = net { Some(v4) } else { None }
}
