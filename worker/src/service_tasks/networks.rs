//! Finds the networks that this node's tasks need, and their ids in the engine.

use crate::cluster::task_board::stand_ins::Substitutions;
use crate::context::WorkerContext;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_engine::api::{ContainerDetails, EngineNetwork};
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, Endpoint, EndpointId, MacvlanNetwork, Network, NetworkId, NodeAssignment};
use swarm_services::{ContainerNetwork, mesh_endpoint};

/// The networks of this node's tasks that have not ended. The engine needs them in addition to the attachable networks.
pub(crate) struct TaskNetworks {
    pub(crate) overlays: Vec<Network>,
    pub(crate) macvlans: Vec<MacvlanNetwork>,
}

impl TaskNetworks {
    pub(crate) fn of(assigned: &NodeAssignment) -> Self {
        let unfinished = || assigned.tasks.values().filter(|task| !task.status.state.is_final());
        let endpoints =
            unfinished().flat_map(|task| &task.endpoints).filter_map(|id| assigned.endpoints.get(id));
        let overlays: BTreeSet<NetworkId> = endpoints.map(|endpoint| endpoint.network).collect();
        let macvlans: BTreeSet<&MacvlanNetwork> = unfinished().flat_map(|task| &task.macvlans).collect();
        Self {
            overlays: overlays.iter().filter_map(|id| assigned.networks.get(id).cloned()).collect(),
            macvlans: macvlans.into_iter().cloned().collect(),
        }
    }

    pub(crate) fn ids(&self) -> BTreeSet<NetworkId> {
        let overlays = self.overlays.iter().map(|network| network.id);
        overlays.chain(self.macvlans.iter().map(|network| network.id)).collect()
    }
}

/// The endpoints to which the engine connects the task's container.
fn engine_endpoints<'t>(
    assigned: &NodeAssignment,
    task: &'t AssignedTask,
) -> impl Iterator<Item = &'t EndpointId> + use<'t> {
    let mesh = mesh_endpoint(assigned, task).map(|endpoint| endpoint.id);
    task.endpoints.iter().filter(move |id| Some(**id) != mesh)
}

/// How a task's container is connected.
#[derive(Default)]
pub(super) struct Connections {
    /// The engine's networks, with the addresses that the container asks for.
    pub(super) networks: Vec<ContainerNetwork>,
    pub(super) substitutions: Substitutions,
}

/// The inner error says which network or endpoint is still missing.
pub(super) async fn find(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<Result<Connections, String>, DockerError> {
    let mut connections = Connections::default();
    if task.endpoints.is_empty() && task.macvlans.is_empty() {
        return Ok(Ok(connections));
    }
    let in_engine = docker.list_our_networks().await?.into_iter();
    let in_engine: BTreeMap<NetworkId, EngineNetwork> =
        in_engine.filter_map(|network| Some((network.cluster_id()?.parse().ok()?, network))).collect();
    let added = host.cluster.assignments.read(|assigned| {
        engine_endpoints(assigned, task).try_for_each(|id| connections.add(assigned, id, &in_engine))
    });
    let added = added.and_then(|()| {
        task.macvlans.iter().try_for_each(|network| connections.add_macvlan(network, &in_engine))
    });
    Ok(added.map(|()| connections))
}

impl Connections {
    fn add_macvlan(
        &mut self,
        MacvlanNetwork { id, name, config_from }: &MacvlanNetwork,
        in_engine: &BTreeMap<NetworkId, EngineNetwork>,
    ) -> Result<(), String> {
        let held = in_engine
            .get(id)
            .ok_or_else(|| format!("the engine has not created network {name} from {config_from} yet"))?;
        self.networks.push(ContainerNetwork {
            id: *id,
            network: held.id.clone(),
            ipv4: None,
            ipv6: None,
            own_names: Vec::new(),
        });
        Ok(())
    }

    /// The error says what is still missing.
    fn add(
        &mut self,
        assigned: &NodeAssignment,
        id: &EndpointId,
        in_engine: &BTreeMap<NetworkId, EngineNetwork>,
    ) -> Result<(), String> {
        let endpoint = assigned.endpoints.get(id).ok_or("its addresses are not assigned yet")?;
        let network = assigned.networks.get(&endpoint.network).ok_or("its network is not assigned yet")?;
        let held = in_engine
            .get(&network.id)
            .ok_or_else(|| format!("the engine has no network {} yet", network.name()))?;
        let is_known = |ip: &IpAddr| {
            held.ipam
                .config
                .iter()
                .any(|known| known.subnet.parse::<IpNet>().is_ok_and(|net| net.contains(ip)))
        };
        let mut requested = endpoint.ipv4().map(IpAddr::V4);
        if let Some(address) = requested.filter(|ip| !is_known(ip))
            && let Some(stand_in) =
                network.subnets.iter().map(|subnet| subnet.gateway).find(|ip| ip.is_ipv4() && is_known(ip))
        {
            self.substitutions.insert((network.id, stand_in), address);
            requested = Some(stand_in);
        }
        let ipv4 = requested.and_then(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None });
        let ipv6 = endpoint.ips().find_map(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None });
        let own_names = endpoint
            .virtuals
            .iter()
            .filter_map(|vip| Some((vip.alias.to_string(), endpoint.ipv4()?)))
            .collect();
        self.networks.push(ContainerNetwork {
            id: network.id,
            network: held.id.clone(),
            ipv4,
            ipv6,
            own_names,
        });
        Ok(())
    }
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
    let joined = &container.network_settings.networks;
    if let Some(macvlan) = task.macvlans.iter().find(|macvlan| !joined.contains_key(macvlan.name.as_str())) {
        return Some(macvlan.name.to_string());
    }
    let addresses: Vec<IpAddr> =
        joined.values().filter_map(|settings| settings.ip_address.parse().ok()).collect();
    let is_lost = |endpoint: &&Endpoint| endpoint.ips().any(|ip| ip.is_ipv4() && !addresses.contains(&ip));
    host.cluster.assignments.read(|assigned| {
        let lost =
            engine_endpoints(assigned, task).filter_map(|id| assigned.endpoints.get(id)).find(is_lost)?;
        Some(assigned.networks.get(&lost.network)?.name().to_string())
    })
}
