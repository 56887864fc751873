//! Compares the releases in a stack's history, and turns one into a stack that a deploy can plan.

mod diff;
mod order;
mod restore;

pub use diff::diff;
pub use restore::{Restored, recorded_stack, restore};

use std::collections::BTreeMap;
use swarm_model::{NetworkSpec, Rescale, SecretOrConfigKind, StepWait};
use swarm_spec::{SecretOrConfigDocument, ServiceSpec};

/// The objects of a stack in one release. All maps are by name.
#[derive(Debug, Clone, Default)]
pub struct RecordedRelease {
    pub stack: String,
    pub number: u32,
    /// The specs name their networks, secrets and configs.
    pub services: BTreeMap<String, ServiceSpec>,
    /// Includes external networks.
    pub networks: BTreeMap<String, NetworkSpec>,
    /// The stack's own secrets and configs. One has several versions if its services had different data.
    pub files: BTreeMap<(SecretOrConfigKind, String), Vec<RecordedFile>>,
    /// The `depends_on` of the services. A release that a client has carried out has none.
    pub dependencies: BTreeMap<String, Vec<StepWait>>,
    /// The changes that undo the replica counts which later releases have set.
    pub rescales: BTreeMap<String, Rescale>,
}

/// One version of a secret or config. Its data stays on the managers.
#[derive(Debug, Clone, Default)]
pub struct RecordedFile {
    pub version: u64,
    pub document: SecretOrConfigDocument,
    /// The cluster has a secret or config with this name and this data.
    pub is_current: bool,
}

fn newest(versions: &[RecordedFile]) -> Option<&RecordedFile> {
    versions.iter().max_by_key(|file| file.version)
}

#[cfg(test)]
pub(crate) mod tests;
