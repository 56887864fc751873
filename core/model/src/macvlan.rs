//! Macvlan networks of the cluster, which give containers addresses on their node's LAN.
//!
//! The parent interface and the addresses differ between nodes. So the cluster stores only the name of a config-only network, which an
//! operator creates in each node's engine. The engine allocates the addresses, and the cluster has no endpoints on such a network.

use crate::{DnsName, Driver, Network, NetworkId, NetworkSpec, ServiceNetwork, ServiceSpec, SpecError};
use alloc::string::String;
use serde::{Deserialize, Serialize};

pub const MAX_CONFIG_NETWORK_NAME: usize = 63;
/// How many config-only networks a node reports.
pub const MAX_CONFIG_NETWORKS: usize = 64;

/// What a node needs to create the network in its engine. Since `MACVLAN_LEVEL`.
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

impl NetworkSpec {
    pub(crate) fn check_config_from(&self) -> Result<(), SpecError> {
        let Some(name) = &self.config_from else { return Ok(()) };
        if self.driver != Driver::Macvlan {
            return Err(SpecError::ConfigFromWithoutMacvlan);
        }
        if name.is_empty() || name.len() > MAX_CONFIG_NETWORK_NAME || name.contains(char::is_control) {
            return Err(SpecError::ConfigFromName);
        }
        let has_options =
            !self.options.is_empty() || self.encrypted || self.mtu.is_some() || self.vni.is_some();
        let settings = [
            (!self.ipam.is_empty(), "--subnet"),
            (self.ipv6, "--ipv6"),
            (self.internal, "--internal"),
            (has_options, "--opt"),
        ];
        match settings.into_iter().find(|(is_given, _)| *is_given) {
            Some((_, flag)) => Err(SpecError::ConfigFromWith { flag }),
            None => Ok(()),
        }
    }
}

impl ServiceSpec {
    /// The networks on which its tasks have endpoints, without `ingress`.
    pub fn overlays(&self) -> impl Iterator<Item = &ServiceNetwork> {
        self.networks.iter().filter(|attachment| attachment.macvlan.is_none())
    }

    pub fn macvlans(&self) -> impl Iterator<Item = &MacvlanNetwork> {
        self.networks.iter().filter_map(|attachment| attachment.macvlan.as_ref())
    }
}
