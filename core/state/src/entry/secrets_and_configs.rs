//! The commands of secrets and configs. The rules are in `apply/secrets_and_configs.rs`.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{Revision, SecretOrConfigData, SecretOrConfigId, SecretOrConfigKind, ServiceId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateFile {
    pub id: SecretOrConfigId,
    pub kind: SecretOrConfigKind,
    pub name: String,
    /// As in [`SecretOrConfig`].
    pub document: Arc<str>,
    pub data: Arc<SecretOrConfigData>,
    #[serde(default)]
    pub is_template: bool,
}

/// Changes the labels or data of a secret or config. The services that use it get tasks with the new data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateFile {
    pub file: SecretOrConfigId,
    pub document: Arc<str>,
    /// `None`: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Arc<SecretOrConfigData>>,
    /// If set, the command is rejected unless the secret or config still has this revision.
    pub if_revision: Option<Revision>,
    /// Services that keep the old data for now, because a redeploy will give them the new data together with a new spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deferred: Vec<ServiceId>,
}
