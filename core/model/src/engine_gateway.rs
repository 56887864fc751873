//! The Docker engine's gateway network, which all of a host's containers on cluster networks share.

use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The engine connects containers on cluster networks to this one, for outbound traffic. It creates the network when the first
/// container needs it, unless an operator has done so.
pub const GATEWAY_NETWORK: &str = "docker_gwbridge";

/// The settings of [`GATEWAY_NETWORK`]. A worker stores them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineGateway {
    /// The name of the bridge's interface.
    pub bridge: String,
    pub subnets: Vec<IpNet>,
    /// Ports are published at the containers' own addresses, without NAT.
    pub is_ipv4_routed: bool,
    pub is_ipv6_routed: bool,
}
