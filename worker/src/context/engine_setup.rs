//! The settings and networks of the Docker engine, which the checks of this node examine.

use ipnet::IpNet;
use swarm_engine::DRIVER;
use swarm_engine::api::EngineNetwork;
use swarm_engine::client::DockerClient;
use swarm_engine::info::EngineInfo;
use swarm_health::engine_network::{ClusterNetwork, DockerNetwork};
use swarm_model::Network;

pub(crate) struct EngineSetup {
    pub(crate) docker: DockerClient,
    pub(crate) info: EngineInfo,
    pub(crate) own_networks: Vec<DockerNetwork>,
    pub(crate) cluster_networks: Vec<ClusterNetwork>,
}

impl EngineSetup {
    /// `existing`: all networks that the engine has. `wanted`: the cluster networks that it should have.
    pub(crate) fn new(
        docker: &DockerClient,
        info: &EngineInfo,
        existing: &[EngineNetwork],
        wanted: &[&Network],
    ) -> Self {
        let own = existing.iter().filter(|network| network.driver != DRIVER);
        Self {
            docker: docker.clone(),
            info: info.clone(),
            own_networks: own.map(docker_network).collect(),
            cluster_networks: wanted.iter().copied().map(cluster_network).collect(),
        }
    }

    /// The engine's `default-address-pools`. Empty if none are configured.
    pub(crate) fn address_pools(&self) -> Vec<IpNet> {
        self.info.default_address_pools.iter().filter_map(|pool| parse_subnet(&pool.base)).collect()
    }
}

fn docker_network(network: &EngineNetwork) -> DockerNetwork {
    DockerNetwork {
        name: network.name.clone(),
        is_bridge: network.driver == "bridge",
        subnets: network.ipam.config.iter().filter_map(|config| parse_subnet(&config.subnet)).collect(),
    }
}

fn cluster_network(network: &Network) -> ClusterNetwork {
    ClusterNetwork {
        name: network.name().to_string(),
        is_ingress: network.predefined,
        subnets: network.subnets.iter().map(|subnet| subnet.cidr).collect(),
    }
}

/// Older engines report a subnet as it was configured, which may be with host bits.
fn parse_subnet(text: &str) -> Option<IpNet> {
    text.parse::<IpNet>().ok().map(|subnet| subnet.trunc())
}
