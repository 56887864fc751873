//! The settings and networks of the Docker engine, which the checks of this node examine.

use ipnet::IpNet;
use std::collections::BTreeSet;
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
    /// The IDs of all networks that are not internal.
    pub(crate) external_networks: BTreeSet<String>,
    /// `None` if the network exists and is not a bridge.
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
        let external = existing.iter().filter(|network| !network.internal);
        Self {
            docker: docker.clone(),
            info: info.clone(),
            own_networks: own.map(docker_network).collect(),
            external_networks: external.map(|network| network.id.clone()).collect(),
            gateway: gateway(existing),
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

fn gateway(networks: &[EngineNetwork]) -> Option<EngineGateway> {
    let Some(network) = networks.iter().find(|network| network.name == GATEWAY_NETWORK) else {
        return Some(EngineGateway::default());
    };
    let is_routed = |key: &str| bridge_option(network, key).is_some_and(|mode| mode == "routed");
    let others = networks.iter().filter(|other| other.id != network.id);
    Some(EngineGateway {
        bridge: bridge_name(network)?,
        subnets: docker_network(network).subnets,
        is_ipv4_routed: is_routed("gateway_mode_ipv4"),
        is_ipv6_routed: is_routed("gateway_mode_ipv6"),
        other_bridges: others.filter_map(bridge_name).collect(),
    })
}

/// `None` if the network has another driver.
fn bridge_name(network: &EngineNetwork) -> Option<String> {
    let chosen = bridge_option(network, "name").filter(|name| !name.is_empty()).cloned();
    (network.driver == "bridge").then(|| chosen.unwrap_or_else(|| format!("br-{:.12}", network.id)))
}

fn bridge_option<'n>(network: &'n EngineNetwork, key: &str) -> Option<&'n String> {
    network.options.get(&format!("com.docker.network.bridge.{key}"))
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
    let network = |id: &str, name: &str, driver: &str| EngineNetwork {
        id: id.into(),
        name: name.into(),
        driver: driver.into(),
        ..EngineNetwork::default()
    };
    let mut hand_made = network("1", GATEWAY_NETWORK, "bridge");
    for (key, value) in [("name", "gw0"), ("gateway_mode_ipv6", "routed")] {
        hand_made.options.insert(format!("com.docker.network.bridge.{key}"), value.into());
    }
    let found = gateway(&[network("0123456789abcdef", "other", "bridge"), hand_made]).unwrap();
    assert!(found.bridge == "gw0" && found.is_ipv6_routed && !found.is_ipv4_routed);
    assert_eq!(Vec::from_iter(found.other_bridges), ["br-0123456789ab"]);
    assert_eq!(gateway(&[]), Some(EngineGateway::default()));
    assert_eq!(gateway(&[network("1", GATEWAY_NETWORK, "macvlan")]), None);
}
