//! Reads the traffic counters of this host's endpoints, for `swarmctl top`.

use super::figures;
use crate::context::WorkerContext;
use crate::context::health_board::ms;
use crate::store::Sandbox;
use nix::time::{ClockId, clock_gettime};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::time::Duration;
use swarm_kernel::InterfaceCounters;
use swarm_model::{EndpointId, NetworkId};
use swarm_proto::v1;

/// The endpoints of each network, by the names of their ports.
type Ports = BTreeMap<NetworkId, HashMap<String, EndpointId>>;

/// Endpoints on networks of this host are left out, because managers do not know them.
pub(crate) async fn read_traffic(host: &WorkerContext) -> v1::Traffic {
    let ports = host.sandboxes.store.read(|contents| ports(contents.sandboxes.values()));
    let netns_dir = host.config.netns_dir();
    let clock_ms = clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(0, |time| ms(Duration::from(time)));
    let read = move || {
        let networks = ports.iter();
        networks.flat_map(|(network, ports)| read_network(&netns_dir, (*network, ports))).collect()
    };
    let endpoints = tokio::task::spawn_blocking(read).await.unwrap_or_default();
    v1::Traffic { clock_ms, endpoints }
}

fn ports<'a>(sandboxes: impl Iterator<Item = &'a Sandbox>) -> Ports {
    let mut ports = Ports::new();
    for (sandbox, link) in sandboxes.flat_map(|sandbox| sandbox.links.iter().map(move |link| (sandbox, link)))
    {
        if let (Some(network), Some(endpoint)) = (link.network, link.cluster_endpoint()) {
            ports.entry(network).or_default().insert(sandbox.port_name(link).to_string(), endpoint);
        }
    }
    ports
}

/// Empty if the network is being built or removed.
fn read_network(
    netns_dir: &Path,
    (network, ports): (NetworkId, &HashMap<String, EndpointId>),
) -> Vec<v1::EndpointTraffic> {
    let counters = figures::read_network(netns_dir, network).unwrap_or_else(|error| {
        tracing::debug!(%network, %error, "cannot read the traffic counters");
        None
    });
    counters
        .iter()
        .flatten()
        .filter_map(|port| Some(endpoint_traffic(*ports.get(&port.name)?, port)))
        .collect()
}

/// Swaps the directions of the counters: a port receives the packets that its endpoint sends.
fn endpoint_traffic(endpoint: EndpointId, port: &InterfaceCounters) -> v1::EndpointTraffic {
    let counters = |traffic: swarm_overlay::Traffic| {
        Some(v1::PacketCounters { bytes: traffic.bytes, packets: traffic.packets, dropped: traffic.dropped })
    };
    v1::EndpointTraffic {
        endpoint: endpoint.to_string(),
        received: counters(port.sent),
        sent: counters(port.received),
    }
}
