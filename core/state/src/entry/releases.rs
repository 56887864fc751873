//! The commands of a stack's history. The rules are in `apply/releases/`.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::DnsName;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeHistory {
    pub stack: String,
    pub change: HistoryChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryChange {
    /// → `Release`.
    Begin(NewRelease),
    /// The client has seen the deploy fail. Ignored if the release has a result already. → `Done`.
    Fail { number: u32, reason: String },
    /// → `Done`.
    Remove { number: u32 },
}

/// The fields without a comment are those of [`swarm_model::Release`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRelease {
    pub user: String,
    pub message: String,
    pub restores: Option<u32>,
    pub changes: Vec<String>,
    /// The services that the deploy will create or update, each with the release's number.
    pub changed: Vec<DnsName>,
    /// The other services that have to be stable for the release to succeed.
    pub kept: Vec<DnsName>,
    /// The services that the deploy will prune.
    pub removed: Vec<DnsName>,
    /// The services that have left the files, and stay. Since `ORPHANS_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orphans: Vec<DnsName>,
}

/// Says which deploy a change of a service belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasePart {
    /// The release of the service's stack that records the change.
    pub number: Option<u32>,
    /// The spec has run before, so it has no hook and no canaries to pass.
    pub is_rollback: bool,
}

impl ReleasePart {
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}
