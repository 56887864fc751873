//! The history of a stack: each deploy that has changed it is a release.
//!
//! A release has everything that a rollback needs, because the stack's services, secrets and networks may be gone by then.

use crate::{
    DnsName, NetworkId, NetworkSpec, Revision, SecretOrConfigData, SecretOrConfigId, SecretOrConfigKind,
    ServiceId, ServiceSpec,
};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Releases that a stack keeps.
pub const MAX_RELEASES: usize = 10;
pub const MAX_RELEASE_MESSAGE_BYTES: usize = 256;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackHistory {
    pub stack: Arc<str>,
    /// Numbers are not used again, even if their releases are removed.
    pub last_number: u32,
    /// Oldest first.
    pub releases: Vec<Arc<Release>>,
    /// Each version of the stack's own secrets and configs that a release needs, once.
    pub files: Vec<ReleasedFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// From 1.
    pub number: u32,
    pub started_ms: u64,
    /// As in the audit log.
    pub user: String,
    pub message: String,
    /// The release to which this one has rolled back.
    pub restores: Option<u32>,
    /// The lines of the deploy's plan. They have no secrets and no values of environment variables.
    pub changes: Vec<String>,
    /// All services of the stack, as the deploy has asked for them.
    pub services: BTreeMap<DnsName, ReleasedService>,
    /// The networks of these services.
    pub networks: BTreeMap<NetworkId, NetworkSpec>,
    /// Set once it is final.
    pub result: Option<ReleaseResult>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedService {
    pub id: ServiceId,
    /// Without a registry login.
    pub spec: Arc<ServiceSpec>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedFile {
    pub id: SecretOrConfigId,
    pub version: Revision,
    pub kind: SecretOrConfigKind,
    pub name: String,
    /// As in [`crate::SecretOrConfig`].
    pub document: Arc<str>,
    pub data: Arc<SecretOrConfigData>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseResult {
    Succeeded,
    /// The text is safe for viewers.
    Failed(String),
    /// A later change came before it had a result.
    Superseded,
}
