//! What a command writes down on a host before it destroys the evidence, so that a repeated command still knows it.

use crate::version::Version;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::Labels;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// Until the new node has passed its checks. It tells this pause from an operator's.
    pub joins_paused: bool,
    /// From before its former record is deleted, until the new node has its role.
    pub inheritance: Option<Inheritance>,
    /// From before an upgrade restarts the daemon, until that has passed its checks.
    pub baseline: Option<Baseline>,
}

/// What a reinstalled host takes over from its former node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inheritance {
    pub cluster: String,
    pub is_manager: bool,
    pub labels: Labels,
}

/// What worked before an upgrade, and must work after it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    pub version: Option<Version>,
    pub has_docker: bool,
    /// Their URLs.
    pub routes: Vec<String>,
}
