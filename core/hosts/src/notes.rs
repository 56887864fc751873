//! A command stores these facts on a host, because a repeated command could no longer observe them.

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

/// The role and labels of a reinstalled host's former node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inheritance {
    pub cluster: String,
    pub is_manager: bool,
    pub labels: Labels,
}

/// A host's health before an upgrade, which it must regain afterward.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    pub version: Option<Version>,
    pub has_docker: bool,
    /// Their URLs.
    pub routes: Vec<String>,
}
