//! The id of an address pool, as the engine keeps it: a network and one of its subnets.
//!
//! The engine passes this id with every request, and keeps the cluster's id of a network among the network's options. So swarmd stores
//! nothing about the engine's networks, and nothing has to be recovered if its state is lost.

use ipnet::IpNet;
use std::fmt;
use std::str::FromStr;
use swarm_model::NetworkId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pool {
    pub(super) network: NetworkId,
    pub(super) subnet: IpNet,
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.network, self.subnet)
    }
}

impl FromStr for Pool {
    type Err = String;

    fn from_str(given: &str) -> Result<Self, String> {
        let read = || {
            let (network, subnet) = given.split_once('/')?;
            Some(Self { network: network.parse().ok()?, subnet: subnet.parse().ok()? })
        };
        read().ok_or_else(|| format!("{given:?} is not a swarmd address pool"))
    }
}
