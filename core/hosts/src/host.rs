//! A host that ssh has reached.

use crate::destination::SshDestination;
use crate::facts::Facts;
use crate::notes::Notes;
use crate::package::Package;
use alloc::string::String;
use alloc::vec::Vec;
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
    /// It has the files of a node that runs elsewhere. See [`mark_copies`].
    pub is_copy: bool,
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
    pub needs_reboot: bool,
    /// The host's own address that the daemon uses.
    pub data_path_addr: String,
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
        let node =
            self.node.as_ref().filter(|node| node.membership != Membership::Pending && !self.is_copy)?;
        Some(node.cluster_id.as_str()).filter(|id| !id.is_empty())
    }

    /// It is in some cluster, but no daemon can say in which.
    pub fn is_stopped_node(&self) -> bool {
        self.node.is_none() && self.facts.swarmd.has_state
    }

    /// The address that its daemon uses, if the host no longer has it.
    pub(crate) fn lost_address(&self) -> Option<IpAddr> {
        let node = self.node.as_ref().filter(|node| node.session_manager.is_empty() || node.is_manager)?;
        node.data_path_addr.parse().ok().filter(|ip: &IpAddr| !ip.is_loopback() && !self.has_address(*ip))
    }

    pub(crate) fn has_address(&self, ip: IpAddr) -> bool {
        self.facts.addresses.iter().any(|address| address.ip == ip)
    }
}

/// A host is a copy if its daemon has found that out, or if another host is the same node and has the node's address.
pub fn mark_copies(hosts: &mut [Host]) {
    let id = |host: &Host| host.node.as_ref().map(|node| node.id.clone());
    let is_original_of = |other: &Host, host: &Host| {
        id(other) == id(host) && host.lost_address().is_some_and(|address| other.has_address(address))
    };
    let is_copy =
        |host: &Host| host.facts.swarmd.is_copy || hosts.iter().any(|other| is_original_of(other, host));
    let verdicts: Vec<bool> = hosts.iter().map(is_copy).collect();
    for (host, is_copy) in hosts.iter_mut().zip(verdicts) {
        host.is_copy = is_copy;
    }
}
