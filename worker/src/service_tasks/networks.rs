//! Finds the networks that this node's tasks need, and their ids in the engine.

use crate::context::WorkerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_engine::NETWORK_OPTION;
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, Endpoint, EndpointId, Network, NetworkId, NodeAssignment};
use swarm_services::{ContainerNetwork, mesh_endpoint};

/// The networks of this node's tasks that have not ended. The engine needs them in addition to the attachable networks.
pub(crate) fn task_networks(assigned: &NodeAssignment) -> Vec<Network> {
    let unfinished = assigned.tasks.values().filter(|task| !task.status.state.is_final());
    let endpoints = unfinished.flat_map(|task| &task.endpoints).filter_map(|id| assigned.endpoints.get(id));
    let networks: BTreeSet<NetworkId> = endpoints.map(|endpoint| endpoint.network).collect();
    networks.iter().filter_map(|id| assigned.networks.get(id).cloned()).collect()
}

/// The endpoints to which the engine connects the task's container.
fn engine_endpoints<'t>(
    assigned: &NodeAssignment,
    task: &'t AssignedTask,
) -> impl Iterator<Item = &'t EndpointId> + use<'t> {
    let mesh = mesh_endpoint(assigned, task).map(|endpoint| endpoint.id);
    task.endpoints.iter().filter(move |id| Some(**id) != mesh)
}

/// The engine's networks for a task, with the task's addresses there. The inner error says which network or endpoint is still missing.
pub(super) async fn find(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<Result<Vec<ContainerNetwork>, String>, DockerError> {
    if task.endpoints.is_empty() {
        return Ok(Ok(Vec::new()));
    }
    let engine_ids = docker.list_our_networks().await?.into_iter();
    let engine_ids: BTreeMap<NetworkId, String> = engine_ids
        .filter_map(|network| Some((network.options.get(NETWORK_OPTION)?.parse().ok()?, network.id)))
        .collect();
    Ok(host.cluster.assignments.read(|assigned| {
        engine_endpoints(assigned, task).map(|id| container_network(assigned, id, &engine_ids)).collect()
    }))
}

/// The error says what is still missing.
fn container_network(
    assigned: &NodeAssignment,
    id: &EndpointId,
    engine_ids: &BTreeMap<NetworkId, String>,
) -> Result<ContainerNetwork, String> {
    let endpoint = assigned.endpoints.get(id).ok_or("its addresses are not assigned yet")?;
    let Some(network) = engine_ids.get(&endpoint.network).cloned() else {
        let name = assigned.networks.get(&endpoint.network).map_or("", |network| network.name().as_str());
        return Err(format!("the engine has no network {name} yet"));
    };
    let ipv4 = endpoint.ips().find_map(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None });
    let ipv6 = endpoint.ips().find_map(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None });
    Ok(ContainerNetwork { id: endpoint.network, network, ipv4, ipv6 })
}

/// The name of a network on which the task's running container no longer has the task's address, as after `docker network disconnect`.
pub(super) fn lost(
    host: &WorkerContext,
    task: &AssignedTask,
    container: &ContainerDetails,
) -> Option<String> {
    if !container.state.running {
        return None;
    }
    let joined = container.network_settings.networks.values();
    let addresses: Vec<IpAddr> = joined.filter_map(|settings| settings.ip_address.parse().ok()).collect();
    let is_lost = |endpoint: &&Endpoint| endpoint.ips().any(|ip| ip.is_ipv4() && !addresses.contains(&ip));
    host.cluster.assignments.read(|assigned| {
        let lost =
            engine_endpoints(assigned, task).filter_map(|id| assigned.endpoints.get(id)).find(is_lost)?;
        Some(assigned.networks.get(&lost.network)?.name().to_string())
    })
}
