//! Creates the engine's gateway network before the engine does, if the engine could give it the addresses of other nodes.

use super::api::{CreateNetwork, Ipam, IpamConfig};
use crate::context::WorkerContext;
use crate::context::engine_setup::EngineSetup;
use ipnet::IpNet;
use std::collections::HashMap;
use swarm_model::GATEWAY_NETWORK;
use swarm_model::gateway_subnet::HostAddresses;

/// As the engine sets them.
const OPTIONS: [(&str, &str); 3] =
    [("name", GATEWAY_NETWORK), ("enable_icc", "false"), ("enable_ip_masquerade", "true")];

/// `None` if the network exists, or may be left to the engine.
pub(super) fn request(host: &WorkerContext, setup: &EngineSetup) -> Option<CreateNetwork> {
    if setup.own_networks.iter().any(|network| network.name == GATEWAY_NETWORK) {
        return None;
    }
    let (nodes, pools) = host
        .cluster
        .assignments
        .read(|assigned| (assigned.node_addresses(), assigned.settings.address_pools.clone()));
    let routes = swarm_kernel::host_routes().unwrap_or_default();
    let of_engine = setup.own_networks.iter().flat_map(|network| &network.subnets);
    let of_cluster = setup.cluster_networks.iter().flat_map(|network| &network.subnets);
    let mut taken: Vec<IpNet> = of_engine.chain(of_cluster).copied().collect();
    taken.extend(pools.into_iter().map(IpNet::V4).chain(routes.gateway));
    let configured_pools = &setup.address_pools();
    let addresses =
        HostAddresses { configured_pools, nodes: &nodes, routes: &routes.destinations, taken: &taken };
    let config = IpamConfig { subnet: addresses.gateway_subnet()?.to_string(), ..IpamConfig::default() };
    let option = |(key, value): (&str, &str)| (format!("com.docker.network.bridge.{key}"), value.to_owned());
    Some(CreateNetwork {
        name: GATEWAY_NETWORK.into(),
        driver: "bridge".into(),
        internal: false,
        attachable: false,
        enable_ipv4: None,
        enable_ipv6: false,
        ipam: Ipam { driver: "default".into(), config: vec![config], options: HashMap::new() },
        options: OPTIONS.map(option).into(),
        labels: HashMap::new(),
    })
}
