//! The statistics of this host's networks that the daemon exports as metrics. The kernel's counters are read only when
//! they are asked for.

use crate::context::WorkerContext;
use std::collections::BTreeMap;
use std::path::Path;
use swarm_kernel::{InterfaceCounters, KernelError};
use swarm_model::{DnsName, NetworkId, Scope};
use swarm_netns::{NetNs, NsError};
use swarm_overlay::{NetworkTraffic, OverlayNs};

/// The statistics of one network that has endpoints on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkFigures {
    pub name: DnsName,
    /// A network of the cluster and one of this host may have the same name.
    pub scope: Scope,
    pub traffic: NetworkTraffic,
}

type Readings = BTreeMap<NetworkId, Vec<InterfaceCounters>>;

/// Empty if the counters cannot be read. The next reading then includes the traffic since the last one.
pub(crate) async fn network_figures(host: &WorkerContext) -> Vec<NetworkFigures> {
    // Locked while reading. Otherwise an older reading could come after a newer one, and lower counters are taken for those of new interfaces.
    let mut totals = host.traffic.lock().await;
    let names: BTreeMap<NetworkId, (DnsName, Scope)> = host.known(|known| {
        let assigned = known.assigned.networks.values().map(|n| (n.id, (n.name().clone(), Scope::Swarm)));
        let own = known.own.values().map(|n| (n.id, (n.name().clone(), Scope::Local)));
        assigned.chain(own).collect()
    });
    let (netns_dir, networks) = (host.config.netns_dir(), names.keys().copied().collect::<Vec<_>>());
    let reading = move || read_counters(&netns_dir, networks).map_err(|e| e.to_string());
    let readings = match tokio::task::spawn_blocking(reading).await.unwrap_or_else(|e| Err(e.to_string())) {
        Ok(readings) => readings,
        Err(error) => {
            tracing::warn!("cannot read the traffic counters for the metrics: {error}");
            return Vec::new();
        }
    };
    let figures = |(id, traffic)| {
        let (name, scope) = names.get(&id)?.clone();
        Some(NetworkFigures { name, scope, traffic })
    };
    totals.update(readings).into_iter().filter_map(figures).collect()
}

/// The counters of those networks that have a namespace here.
fn read_counters(netns_dir: &Path, networks: Vec<NetworkId>) -> Result<Readings, KernelError> {
    let mut readings = Readings::new();
    for network in networks {
        readings.extend(read_network(netns_dir, network)?.map(|counters| (network, counters)));
    }
    Ok(readings)
}

/// The counters of a network's interfaces. `None` if it has no namespace here.
pub(crate) fn read_network(
    netns_dir: &Path,
    network: NetworkId,
) -> Result<Option<Vec<InterfaceCounters>>, KernelError> {
    let name = OverlayNs::of(network);
    match NetNs::open(&netns_dir.join(name.to_string())) {
        Ok(namespace) => Ok(Some(swarm_kernel::network_counters(&namespace)?)),
        Err(NsError::NoSuchNetNs { .. } | NsError::NotANetNs { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
