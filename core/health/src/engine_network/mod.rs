//! Checks the Docker engine's own networks, on which containers of the cluster depend.

mod egress;
mod overlap;

pub use egress::{BridgeEgress, GatewayPings, Masquerading};
pub use overlap::AddressPlan;
pub(crate) use overlap::DOCKER_SUBNET_OVERLAP;

use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;
use swarm_model::GATEWAY_NETWORK;

/// The engine connects a container without other networks to this one.
const DEFAULT_NETWORK: &str = "bridge";
const CONFIG_FILE: &str = "/etc/docker/daemon.json";

/// A network of the engine that does not belong to the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerNetwork {
    pub name: String,
    /// The host has a route to the subnets of a bridge network.
    pub is_bridge: bool,
    pub subnets: Vec<IpNet>,
}

impl DockerNetwork {
    /// The IPv4 subnet, if the outbound traffic of tasks leaves through this network.
    pub fn egress_subnet(&self) -> Option<IpNet> {
        let subnet = self.subnets.iter().find(|subnet| subnet.addr().is_ipv4()).copied();
        subnet.filter(|_| [DEFAULT_NETWORK, GATEWAY_NETWORK].contains(&self.name.as_str()))
    }
}

/// A cluster network that the engine has, or should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterNetwork {
    pub name: String,
    pub is_ingress: bool,
    pub subnets: Vec<IpNet>,
}
