//! The Docker engine's gateway network, which all of a host's containers on cluster networks share.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The engine connects containers on cluster networks to this one, for outbound traffic. It creates the network when the first
/// container needs it, unless an operator or swarmd has done so.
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
    /// The interfaces of the engine's other bridge networks.
    #[serde(default)]
    pub other_bridges: BTreeSet<String>,
}

/// What is known of the network before the engine creates it.
impl Default for EngineGateway {
    fn default() -> Self {
        Self {
            bridge: GATEWAY_NETWORK.into(),
            subnets: Vec::new(),
            is_ipv4_routed: false,
            is_ipv6_routed: false,
            other_bridges: BTreeSet::new(),
        }
    }
}
