//! A host that ssh has reached.

use crate::destination::SshDestination;
use crate::facts::Facts;
use crate::notes::Notes;
use crate::package::Package;
use alloc::string::String;
use core::net::IpAddr;
use serde::Deserialize;

#[derive(Debug, Clone)]
pub struct Host {
    pub destination: SshDestination,
    /// It is an argument of `init` or `add`. The other hosts come from the context.
    pub is_given: bool,
    /// From `NAME=DESTINATION`.
    pub given_name: Option<String>,
    pub facts: Facts,
    /// `None` if no daemon responds.
    pub node: Option<NodeInfo>,
    /// The package that was last installed from a laptop.
    pub kept_package: Option<Package>,
    pub notes: Notes,
    /// How far its clock is ahead of the client's.
    pub clock_offset_s: i64,
}

/// A part of `swarmctl info --format json`, which every release prints.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NodeInfo {
    #[serde(rename = "LocalNodeState")]
    pub membership: Membership,
    #[serde(rename = "NodeID")]
    pub id: String,
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    pub hostname: String,
    /// Empty without a session.
    pub session_manager: String,
    #[serde(rename = "ControlAvailable")]
    pub is_manager: bool,
    #[serde(rename = "Docker")]
    pub has_docker: bool,
    #[serde(rename = "Cluster")]
    pub replica: Option<Replica>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Replica {
    pub raft_applied: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Membership {
    #[default]
    Inactive,
    Pending,
    Active,
    Locked,
    #[serde(other)]
    Error,
}

impl Host {
    /// The name that its node has, or will get.
    pub fn name(&self) -> &str {
        self.given_name.as_deref().unwrap_or(self.present_name())
    }

    pub(crate) fn present_name(&self) -> &str {
        self.node.as_ref().map_or(&self.facts.system.hostname, |node| &node.hostname)
    }

    pub fn membership(&self) -> Option<Membership> {
        self.node.as_ref().map(|node| node.membership)
    }

    /// The cluster that the host believes to be in.
    pub fn cluster_id(&self) -> Option<&str> {
        let node = self.node.as_ref().filter(|node| node.membership != Membership::Pending)?;
        Some(node.cluster_id.as_str()).filter(|id| !id.is_empty())
    }

    /// It is in some cluster, but no daemon can say in which.
    pub fn is_stopped_node(&self) -> bool {
        self.node.is_none() && self.facts.swarmd.has_state
    }

    pub(crate) fn has_address(&self, ip: IpAddr) -> bool {
        self.facts.addresses.iter().any(|address| address.ip == ip)
    }
}
