//! Macvlan networks of the cluster, which give containers addresses on their node's LAN.
//!
//! The parent interface and the addresses differ between nodes. So the cluster stores only the name of a config-only network, which an
//! operator creates in each node's engine. The engine allocates the addresses, and the cluster has no endpoints on such a network.

use crate::{DnsName, Network, NetworkId};
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// How many config-only networks a node reports.
pub const MAX_CONFIG_NETWORKS: usize = 64;

/// The settings from which a node creates the network in its engine. Since `MACVLAN_LEVEL`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MacvlanNetwork {
    pub id: NetworkId,
    pub name: DnsName,
    /// The name of the config-only network.
    pub config_from: String,
}

impl Network {
    /// `None` for an overlay network.
    pub fn as_macvlan(&self) -> Option<MacvlanNetwork> {
        let config_from = self.spec.config_from.clone()?;
        Some(MacvlanNetwork { id: self.id, name: self.name().clone(), config_from })
    }
}
