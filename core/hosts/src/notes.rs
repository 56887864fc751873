//! A command stores these facts on a host, because a repeated command could no longer observe them.

use crate::version::Version;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{Availability, Labels};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// Until the new node has passed its checks. It tells this pause from an operator's.
    pub joins_paused: bool,
    /// From before its former record is deleted, until the new node has its role.
    pub inheritance: Option<Inheritance>,
    /// From before an upgrade restarts the daemon, until that has passed its checks.
    pub baseline: Option<Baseline>,
    /// From the approval of `host reboot`, until all hosts have passed their checks.
    pub reboot: Option<RebootNote>,
}

impl Notes {
    pub fn begun_reboot(&self) -> Option<&BegunReboot> {
        self.reboot.as_ref()?.begun.as_ref()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebootNote {
    /// By the client's clock.
    pub queued_s: u64,
    /// `None` while it is the turn of other hosts.
    pub begun: Option<BegunReboot>,
}

/// How a host was before its tasks began to leave.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BegunReboot {
    pub availability: Availability,
    pub baseline: Baseline,
    /// The slots that leave, by the ID of their service.
    pub moved: BTreeMap<String, Vec<u32>>,
    /// How many tasks each of its services had in the whole cluster.
    pub running: BTreeMap<String, u32>,
}

/// The role and labels of a reinstalled host's former node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inheritance {
    pub cluster: String,
    pub is_manager: bool,
    pub labels: Labels,
}

/// A host's health before an upgrade or a reboot, which it must regain afterward.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    pub version: Option<Version>,
    pub has_docker: bool,
    /// Their URLs.
    pub routes: Vec<String>,
}
