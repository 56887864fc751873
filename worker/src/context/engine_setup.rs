//! The settings and networks of the Docker engine, which the checks of this node examine.

use ipnet::IpNet;
use swarm_engine::DRIVER;
use swarm_engine::api::EngineNetwork;
use swarm_engine::client::DockerClient;
use swarm_engine::info::EngineInfo;
use swarm_health::engine_network::{ClusterNetwork, DockerNetwork};
use swarm_model::{EngineGateway, GATEWAY_NETWORK, Network};

pub(crate) struct EngineSetup {
    pub(crate) docker: DockerClient,
    pub(crate) info: EngineInfo,
    pub(crate) own_networks: Vec<DockerNetwork>,
    pub(crate) gateway: Option<EngineGateway>,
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
            gateway: existing.iter().find_map(as_gateway),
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

fn as_gateway(network: &EngineNetwork) -> Option<EngineGateway> {
    let DockerNetwork { name, is_bridge, subnets } = docker_network(network);
    if name != GATEWAY_NETWORK || !is_bridge {
        return None;
    }
    let option = |key: &str| network.options.get(&format!("com.docker.network.bridge.{key}"));
    let is_routed = |key: &str| option(key).is_some_and(|mode| mode == "routed");
    let chosen_name = option("name").filter(|name| !name.is_empty()).cloned();
    Some(EngineGateway {
        bridge: chosen_name.unwrap_or_else(|| format!("br-{:.12}", network.id)),
        subnets,
        is_ipv4_routed: is_routed("gateway_mode_ipv4"),
        is_ipv6_routed: is_routed("gateway_mode_ipv6"),
    })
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

#[cfg(test)]
#[test]
fn gateway_follows_the_options_of_its_network() {
    let mut network = EngineNetwork {
        id: "0123456789abcdef".into(),
        name: GATEWAY_NETWORK.into(),
        driver: "bridge".into(),
        ..EngineNetwork::default()
    };
    assert_eq!(as_gateway(&network).unwrap().bridge, "br-0123456789ab");
    for (key, value) in [("name", "gw0"), ("gateway_mode_ipv6", "routed")] {
        network.options.insert(format!("com.docker.network.bridge.{key}"), value.into());
    }
    let gateway = as_gateway(&network).unwrap();
    assert!(gateway.bridge == "gw0" && gateway.is_ipv6_routed && !gateway.is_ipv4_routed);
    network.name = "other".into();
    assert_eq!(as_gateway(&network), None);
}
