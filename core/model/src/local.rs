//! Networks that belong to one host.

use crate::node::text_enum;
use crate::{DnsName, MacAddr, NetworkId, NetworkSpec, Subnet, UnknownValue};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The bridge network that every host has. It is created when it is first used.
pub const HOST_BRIDGE: &str = "bridge";

/// The record of a network that belongs to one host. After the network is created, only `last` changes.
///
/// On this host its name always means this network, even if the cluster later gets a network with the same name: running
/// sandboxes must not be affected by what happens elsewhere.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    pub id: NetworkId,
    pub spec: NetworkSpec,
    pub subnets: Vec<Subnet>,
    /// Only set for a macvlan network.
    pub parent: Option<Parent>,
    /// For each subnet, the address allocated last. The next search starts after it, so a released address is not reused at
    /// once.
    pub last: Vec<Option<IpAddr>>,
    pub created_ms: u64,
}

impl LocalNetwork {
    pub fn name(&self) -> &DnsName {
        &self.spec.name
    }

    /// True for the network that every host has. It cannot be removed.
    pub fn is_predefined(&self) -> bool {
        self.name().as_str() == HOST_BRIDGE
    }
}

/// The host interface under a macvlan network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Parent {
    /// Name of an interface of the host.
    pub ifname: String,
    pub mode: MacvlanMode,
}

text_enum! {
    /// Which other interfaces on the same parent an interface can reach. In every mode, it reaches the network behind the
    /// parent.
    MacvlanMode {
        /// All of them.
        Bridge = "bridge",
        /// None of them.
        Private = "private",
        /// All of them, if the switch behind the parent sends their packets back.
        Vepa = "vepa",
        /// There is only one interface, and it uses the parent alone.
        Passthru = "passthru",
    } expected "bridge, private, vepa or passthru"
}

/// The addresses of an endpoint on a network of one host.
///
/// They are stored only in the record of the sandbox. A separate list of addresses in use could still contain the address of a
/// sandbox that no longer exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalAddresses {
    /// Each with the prefix length of its subnet: one of each family that the network has, IPv4 first.
    pub addresses: Vec<IpNet>,
    pub mac: MacAddr,
}
