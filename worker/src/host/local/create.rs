//! Creates local networks, which belong to this host alone.

use super::list::host_network_id;
use super::show::show;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Networks, find_network};
use ipnet::IpNet;
use swarm_model::{
    DnsName, Driver, HOST_BRIDGE, HOST_NETWORKS, HostRoutes, LocalNetwork, NetworkId, NetworkSpec,
};
use swarm_os::now_ms;
use swarm_overlay::local::{ExistingNetworks, LocalRefusal, NetworkRequest, plan};
use swarm_proto::v1;

/// Creates a network, and returns once it is on disk.
pub(crate) async fn create(
    host: &WorkerContext,
    request: v1::CreateLocalNetworkRequest,
) -> Result<v1::CreateLocalNetworkResponse, WorkerError> {
    let spec: NetworkSpec = swarm_proto::required("spec", request.spec)?.try_into()?;
    if HOST_NETWORKS.contains(&spec.name.key().as_str()) {
        return Err(LocalRefusal::Reserved(spec.name).into());
    }
    if spec.driver == Driver::Macvlan
        && let Some(parent) = spec.options.get("parent")
    {
        swarm_kernel::check_parent(parent).map_err(|e| WorkerError::Precondition(e.to_string()))?;
    }
    let routes = routes(host)?;
    let network = make(host, swarm_identity::random::new_id(), spec, &routes).await?;
    // A macvlan network has the subnet of its parent, so the host always has a route to it. That needs no warning.
    let warnings = if network.spec.driver == Driver::Macvlan {
        Vec::new()
    } else {
        routes.warnings(network.spec.given_subnets()).collect()
    };
    Ok(v1::CreateLocalNetworkResponse { warnings, network: Some(show(&network)) })
}

fn routes(host: &WorkerContext) -> Result<HostRoutes, WorkerError> {
    let routes = swarm_kernel::host_routes().map_err(|e| WorkerError::Internal(e.to_string()))?;
    let gateway = host.kernel.facts.facts.borrow().gateway_cidr.map(|net| IpNet::V4(net.trunc()));
    Ok(HostRoutes { gateway, ..routes })
}

/// Creates the predefined network `bridge` when it is first referred to.
pub(crate) async fn make_host_bridge(host: &WorkerContext, references: &[&str]) -> Result<(), WorkerError> {
    let exists =
        || host.sandboxes.store.read(|contents| find_network(&contents.networks, HOST_BRIDGE).is_some());
    if !references.contains(&HOST_BRIDGE) || exists() {
        return Ok(());
    }
    let name: DnsName =
        HOST_BRIDGE.parse().map_err(|e| WorkerError::Internal(format!("{HOST_BRIDGE}: {e}")))?;
    let id = host_network_id(host.config.node, HOST_BRIDGE);
    match make(host, id, plain(name), &routes(host)?).await {
        // Another request has created it in the meantime.
        Err(_) if exists() => Ok(()),
        made => made.map(drop),
    }
}

fn plain(name: DnsName) -> NetworkSpec {
    NetworkSpec { attachable: true, ..NetworkSpec::new(name, Driver::Bridge) }
}

async fn make(
    host: &WorkerContext,
    id: NetworkId,
    spec: NetworkSpec,
    routes: &HostRoutes,
) -> Result<LocalNetwork, WorkerError> {
    let cluster = host.cluster.assignments.read(|assigned| assigned.networks.clone());
    let (made, change) = host.sandboxes.store.change(|contents| {
        let own: &Networks = &contents.networks;
        let existing = ExistingNetworks { own, cluster: &cluster, routes };
        let network = plan(NetworkRequest { id, spec, created_ms: now_ms() }, &existing)?;
        contents.networks.insert(network.id, network.clone());
        Ok::<_, LocalRefusal>(network)
    });
    let network = made?;
    host.sandboxes.store.saved(change).await?;
    tracing::info!(network = %network.name(), driver = %network.spec.driver, "created a local network");
    Ok(network)
}
