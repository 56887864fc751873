//! Describes an existing cluster for the planners.

use crate::host::Host;
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use swarm_model::{Availability, ClusterSettings, Encryption, HttpSettings, Labels, NodeState, Role};

/// The port of a manager that these commands set up.
pub(crate) const CONTROL_PORT: u16 = 2377;

/// The default has no members, and stands for a cluster that is yet to be created.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    pub id: String,
    pub members: Vec<Member>,
    pub ports: Ports,
    /// `None` if the cluster is yet to be created, and its network decides.
    pub is_encrypted: Option<bool>,
    /// A manager needs the unlock key after a restart.
    pub is_locked: bool,
    pub raft_applied: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct Ports {
    pub data_path: u16,
    pub encryption: u16,
    /// For HTTP and HTTPS.
    pub web: [u16; 2],
}

impl Default for Ports {
    fn default() -> Self {
        let http = HttpSettings::default();
        Self {
            data_path: ClusterSettings::DEFAULT_DATA_PATH_PORT,
            encryption: Encryption::DEFAULT_PORT,
            web: [http.http_port, http.https_port],
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    pub name: String,
    pub address: IpAddr,
    pub data_address: IpAddr,
    pub state: NodeState,
    pub availability: Availability,
    /// It changes before `voter` does.
    pub role: Role,
    pub voter: Option<Voter>,
    pub version: Version,
    pub labels: Labels,
    pub is_edge: bool,
    pub duties: Duties,
}

/// The volumes and services that depend on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Duties {
    /// Those whose current data it holds.
    pub volumes: BTreeSet<String>,
    pub must_stay_worker: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Voter {
    pub address: SocketAddr,
    pub is_reachable: bool,
    pub is_leader: bool,
}

impl Member {
    pub fn is_ready(&self) -> bool {
        self.state == NodeState::Ready
    }

    pub fn is_gone(&self) -> bool {
        !matches!(self.state, NodeState::Ready | NodeState::Unknown)
    }

    /// Also during a promotion or demotion.
    pub fn is_manager(&self) -> bool {
        self.role == Role::Manager || self.voter.is_some()
    }

    pub fn works_in_its_role(&self) -> bool {
        if self.is_manager() { self.is_working_manager() } else { self.is_ready() }
    }

    pub fn is_working_manager(&self) -> bool {
        self.is_ready() && self.voter.is_some_and(|voter| voter.is_reachable)
    }
}

impl Cluster {
    pub fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// A host without a daemon is recognized by its address.
    pub fn member_on(&self, host: &Host) -> Option<&Member> {
        if host.is_copy {
            return None;
        }
        if host.is_stopped_node() {
            let here = self.members.iter().filter(|member| host.has_address(member.address));
            return here.min_by_key(|member| member.state == NodeState::Disconnected);
        }
        self.member(&host.node.as_ref()?.id)
    }

    /// The position of the member's host.
    pub fn host_of(&self, member: &Member, hosts: &[Host]) -> Option<usize> {
        hosts.iter().position(|host| self.member_on(host).is_some_and(|found| found.id == member.id))
    }

    /// The members that have not left.
    pub(crate) fn present(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.state != NodeState::Disconnected)
    }

    pub(crate) fn managers(&self) -> impl Iterator<Item = &Member> {
        self.present().filter(|member| member.is_manager())
    }

    pub fn addresses(&self) -> BTreeSet<IpAddr> {
        self.members.iter().flat_map(|member| [member.address, member.data_address]).collect()
    }

    pub fn control_ports(&self) -> BTreeSet<u16> {
        self.members
            .iter()
            .filter_map(|member| Some(member.voter?.address.port()))
            .chain([CONTROL_PORT])
            .collect()
    }

    /// The newest version of a manager. An older node could not be promoted after an upgrade that is under way.
    pub(crate) fn version(&self) -> Option<Version> {
        self.managers().map(|manager| manager.version).max()
    }
}
