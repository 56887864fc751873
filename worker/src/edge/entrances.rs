//! Tries the ports of the routes against this host's own firewall. `core/health/src/sites/firewalls.rs` judges the result.

use futures::future::join_all;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU8, Ordering};
use swarm_health::sites::{neighbor, outside_clients};
use swarm_kernel::{InboundProbe, KernelError};
use swarm_proto::v1;
use tokio::task::{JoinError, spawn_blocking};

/// For each IP version. Each takes a thread.
const MAX_ADDRESSES: usize = 8;

/// Leaves out the addresses that cannot be tried.
pub(super) async fn try_entrances(ports: [u16; 2]) -> Vec<v1::Entrance> {
    static ROUND: AtomicU8 = AtomicU8::new(0);
    let clients = outside_clients(ROUND.fetch_add(1, Ordering::Relaxed));
    join_all(clients.map(|client| try_as(client, ports))).await.concat()
}

async fn try_as(client: IpAddr, ports: [u16; 2]) -> Vec<v1::Entrance> {
    let probes = logged(spawn_blocking(move || InboundProbe::all_for(client)).await).unwrap_or_default();
    let start = |probe| spawn_blocking(move || try_entrance(probe, client, ports));
    let attempts = probes.into_iter().take(MAX_ADDRESSES).map(start);
    join_all(attempts).await.into_iter().filter_map(logged).collect()
}

fn try_entrance(probe: InboundProbe, client: IpAddr, ports: [u16; 2]) -> Result<v1::Entrance, KernelError> {
    let clients: Vec<IpAddr> = [client].into_iter().chain(neighbor(probe.address)).collect();
    let blocked_ports = probe.blocked_ports(&clients, &ports)?.into_iter().map(u32::from).collect();
    Ok(v1::Entrance { addr: probe.address.addr().to_string(), blocked_ports })
}

fn logged<T>(result: Result<Result<T, KernelError>, JoinError>) -> Option<T> {
    result.ok()?.inspect_err(|error| tracing::debug!(%error, "cannot try the ports of the routes")).ok()
}
