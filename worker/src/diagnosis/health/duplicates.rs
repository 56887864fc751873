//! Finds out which hosts use this node's addresses, and those of nodes that seem dead. `core/health/src/host/duplicate.rs` decides whether
//! that is a fault.

use super::node_ref;
use crate::context::WorkerContext;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use swarm_health::host::{AddressProbe, NodeAddresses, ProbedNode};
use swarm_health::{Interface, NodeRef};
use swarm_kernel::{AddressHolders, address_holders};

/// The maximum number of nodes that are probed together with this one: those that seem dead, and some to compare with.
const MAX_DOUBTED: usize = 8;
const COMPARED: usize = 2;

/// Probes IPv4 addresses on the networks that this node's own addresses belong to.
pub(super) async fn probe(
    host: &WorkerContext,
    addresses: NodeAddresses,
    interfaces: &[Interface],
) -> Vec<AddressProbe> {
    let NodeAddresses { control, data_path } = addresses;
    let mut probes = probe_one(host, control, interfaces).await;
    if data_path != control {
        probes.extend(probe_one(host, data_path, interfaces).await);
    }
    probes
}

async fn probe_one(host: &WorkerContext, own: IpAddr, interfaces: &[Interface]) -> Vec<AddressProbe> {
    let subnet = interfaces.iter().find_map(|interface| interface.address(own));
    let (IpAddr::V4(own), Some(subnet)) = (own, subnet) else { return Vec::new() };
    let mut nodes = nodes(host);
    nodes.retain(|ip, _| *ip != own && subnet.contains(&IpAddr::V4(*ip)));
    let probed = |(address, node): (Ipv4Addr, NodeRef)| {
        let is_doubted = host.cluster.liveness.is_doubted(&node.id);
        ProbedNode { node, address, is_doubted }
    };
    let (doubted, healthy): (Vec<_>, Vec<_>) =
        nodes.into_iter().map(probed).partition(|other| other.is_doubted);
    let others: Vec<ProbedNode> =
        doubted.into_iter().take(MAX_DOUBTED).chain(healthy.into_iter().take(COMPARED)).collect();
    let wanted: Vec<Ipv4Addr> = others.iter().map(|other| other.address).chain([own]).collect();
    match tokio::task::spawn_blocking(move || address_holders(own, &wanted)).await {
        Ok(Ok(Some(AddressHolders { interface, mac, holders }))) => {
            vec![AddressProbe { interface, mac, own, others, holders }]
        }
        Ok(Ok(None)) | Err(_) => Vec::new(),
        Ok(Err(error)) => {
            tracing::debug!(%error, "cannot tell whether another machine uses this node's address");
            Vec::new()
        }
    }
}

/// The other nodes by their addresses. This node knows host names only of nodes that share a network with it.
fn nodes(host: &WorkerContext) -> BTreeMap<Ipv4Addr, NodeRef> {
    let own = host.config.node;
    host.cluster.assignments.read(|assigned| {
        let members = assigned.members.values().map(|member| {
            let ip = member.addr.ip();
            let unnamed = || NodeRef { id: member.node, hostname: ip.to_string() };
            (ip, assigned.peers.get(&member.node).map_or_else(unnamed, node_ref))
        });
        let peers = assigned.peers.values().map(|peer| (peer.data_path_addr, node_ref(peer)));
        let others = members.chain(peers).filter(|(_, node)| node.id != own);
        let ipv4 = |(ip, node)| match ip {
            IpAddr::V4(ip) => Some((ip, node)),
            IpAddr::V6(_) => None,
        };
        others.filter_map(ipv4).collect()
    })
}
