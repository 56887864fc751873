//! The record of a node. It is written when the node is admitted. The comment on each field says who changes the field later. A
//! recovery of the cluster may change fields too.

use crate::{Engine, Incarnation, Labels, MemberTunnel, NodeId, NodeTunnel, TunnelIdentity};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::str::FromStr;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Never changed. Also the CN of its certificate.
    pub id: NodeId,
    /// Changed by the node's own registration.
    pub hostname: String,
    /// The role the node should have; the node may not have taken it yet. Changed by `promote` and `demote`.
    pub role: Role,
    /// Changed by `node update`.
    pub availability: Availability,
    /// True if a task that no other node can take keeps running here, and holds up the drain. Changed with `availability`.
    /// Since `KEPT_TASKS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub keeps_stuck_tasks: bool,
    /// When a reboot was last announced. Changed with `availability`, which is not `Active` meanwhile. Since `REBOOT_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reboot_announced_ms: Option<u64>,
    /// Changed by `node update`.
    pub labels: Labels,
    /// Where other nodes reach its daemon. Changed by the node's own registration.
    pub addr: IpAddr,
    /// The source address of its VXLAN packets. Changed by the node's own registration.
    pub data_path_addr: IpAddr,
    /// Version of its `swarmd`. Changed by the node's own registration.
    pub version: String,
    /// Changed by the manager with which the node has its session, by the leader, and when the node leaves.
    pub status: NodeStatus,
    /// Its membership in Raft; `None` for workers. Changed by the leader, and removed when the node leaves.
    pub manager: Option<ManagerInfo>,
    /// Milliseconds since 1970, by the proposer's clock. Never changed.
    pub joined_ms: u64,
    /// Log index of the last change of role, availability or labels. Changed by `node update`, `promote` and `demote`, and when
    /// the cluster's feature level rises.
    #[serde(default)]
    pub revision: u64,
    /// The highest feature level its `swarmd` knows. Changed by the node's own registration, and when the cluster's feature level
    /// rises.
    #[serde(default)]
    pub features: u32,
    /// The daemon's current incarnation, from which its keys for encrypted networks are derived. Changed by the
    /// manager with which the node has its session.
    #[serde(default)]
    pub incarnation: Option<Incarnation>,
    /// The container engine that runs the tasks of services. `None` if the node takes no tasks. Changed by the manager with which the
    /// node has its session. Since `SERVICES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<Engine>,
    /// True if other nodes cannot reach it, so new tasks avoid it. Changed by the leader. Since `REACHABILITY_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_cut_off: bool,
    /// True if its daemon has announced a restart, as for an upgrade, or has crashed on a live host. Its tasks then stay with it for a
    /// while. Changed by the manager with which the node had its session, by the leader, and by the node's own registration.
    /// Since `SERVICES_LEVEL`.
    #[serde(default)]
    pub announced_stop: bool,
    /// The last time that it was Down, or its engine did not respond. Changed with `status` and `engine`. Since `RESCHEDULE_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_absence: Option<Absence>,
    /// `None` while encryption is off. Changed by the manager with which the node has its session. Since `TUNNELS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Box<NodeTunnel>>,
}

impl Node {
    pub fn tunnel_identity(&self) -> Option<TunnelIdentity> {
        self.tunnel.as_ref()?.identity
    }

    pub fn member_tunnel(&self) -> Option<MemberTunnel> {
        let identity = self.tunnel_identity()?;
        Some(MemberTunnel { identity, outer_addr: self.data_path_addr, control_addr: self.addr })
    }

    /// True if it is behind NAT and advertises no outer address at all, so that clients cannot reach it.
    pub fn is_hidden_by_nat(&self) -> bool {
        self.tunnel_identity().is_some_and(|own| own.nat_gateway.is_some() && own.addr == self.addr)
    }

    pub fn is_drained(&self) -> bool {
        self.availability == Availability::Drain
    }

    /// True if only its tasks without data leave it. The others stop with the host, and start with it.
    pub fn prepares_reboot(&self) -> bool {
        self.reboot_announced_ms.is_some() && !self.is_drained()
    }

    /// True if tasks are leaving it. Load balancing avoids such a node.
    pub fn is_vacated(&self) -> bool {
        self.is_drained() || self.prepares_reboot()
    }

    /// True if a task that should leave it keeps running while no other node takes it.
    pub fn keeps_unreplaced_tasks(&self) -> bool {
        self.keeps_stuck_tasks || self.prepares_reboot()
    }

    /// True if it is known to get no assignments. It cannot answer containers that have started since, even if it still gossips.
    pub fn is_absent(&self) -> bool {
        self.status.state == NodeState::Down || (self.announced_stop && self.status.state != NodeState::Ready)
    }

    /// True if it is a voter, according to the record.
    pub fn votes(&self) -> bool {
        self.manager.as_ref().is_some_and(|manager| manager.member == MemberState::Voter)
    }

    /// True if the node is in Raft or about to join it. Then it must know every command that may be in the log.
    pub fn reads_log(&self) -> bool {
        let wanted = self.role == Role::Manager && self.status.state != NodeState::Disconnected;
        wanted || self.manager.is_some()
    }
}

/// A change that an operator makes to a node. Fields without a value stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUpdate {
    pub role: Option<Role>,
    pub availability: Option<Availability>,
    /// Only together with `Availability::Drain`. Since `KEPT_TASKS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub keeps_stuck_tasks: bool,
    /// Only together with `Availability::Pause` or `Drain`. Since `REBOOT_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub prepares_reboot: bool,
    #[serde(default)]
    pub labels_add: Labels,
    /// Removed before `labels_add` is added.
    #[serde(default)]
    pub labels_remove: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub state: NodeState,
    /// Why the node is in that state, as a text for operators. May be empty.
    pub message: String,
    /// When it entered the state, in milliseconds since 1970.
    pub since_ms: u64,
}

/// In milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
}

/// A manager as a member of Raft.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerInfo {
    /// A manager that lost its state joins Raft with a new id, never with the old one.
    pub raft_id: u64,
    /// The address it advertises to other managers.
    pub addr: SocketAddr,
    pub member: MemberState,
}

/// The text is not a value of the expected enum.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid value {given:?}: expected {expected}")]
pub struct UnknownValue {
    pub given: String,
    pub expected: &'static str,
}

/// An enum whose values are written as fixed texts. Reading ignores letter case and surrounding spaces.
macro_rules! text_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal),+ $(,)? } expected $expected:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[$variant_doc])* $variant),+ }
        impl $name {
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text),+ }
            }
        }
        impl FromStr for $name {
            type Err = UnknownValue;
            fn from_str(given: &str) -> Result<Self, UnknownValue> {
                match given.trim().to_ascii_lowercase().as_str() {
                    $($text => Ok(Self::$variant),)+
                    _ => Err(UnknownValue { given: given.chars().take(40).collect(), expected: $expected }),
                }
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { f.pad(self.as_str()) }
        }
    };
}
pub(crate) use text_enum;

text_enum! {
    /// The role of a node. Certificates contain it as their OU: `swarm-worker` or `swarm-manager`.
    Role { Worker = "worker", Manager = "manager" } expected "worker or manager"
}

text_enum! {
    /// Whether new endpoints can be created on a node.
    Availability {
        Active = "active",
        /// No new endpoints, except for sandboxes and containers that start again. Existing ones stay.
        Pause = "pause",
        /// As `Pause`, but its tasks move to other nodes, and load balancing avoids it.
        Drain = "drain",
    } expected "active, pause or drain"
}

text_enum! {
    /// The state of a node as the managers know it.
    NodeState {
        /// Admitted, but has not opened a session yet.
        Pending = "pending",
        /// Has a session with a manager.
        Ready = "ready",
        /// Its session has just ended, or the manager of that session is gone. The grace period runs.
        Unknown = "unknown",
        /// Did not come back within the grace period.
        Down = "down",
        /// Has left the cluster (`leave`).
        Disconnected = "disconnected",
    } expected "pending, ready, unknown, down or disconnected"
}

text_enum! {
    /// The kind of a manager's membership in Raft.
    MemberState {
        /// Receives the log but has no vote yet.
        Learner = "learner",
        Voter = "voter",
    } expected "learner or voter"
}

impl Role {
    /// The OU in certificates of this role.
    pub fn organizational_unit(self) -> &'static str {
        match self {
            Self::Worker => "swarm-worker",
            Self::Manager => "swarm-manager",
        }
    }

    pub fn from_organizational_unit(ou: &str) -> Option<Self> {
        match ou {
            "swarm-worker" => Some(Self::Worker),
            "swarm-manager" => Some(Self::Manager),
            _ => None,
        }
    }
}
