//! Holds the commands of a release, from their upload until its result.

use crate::entry::Command;
use crate::entry::releases::StagedStep;
use crate::entry::services::ServiceChange;
use crate::size;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{EarlierVersion, ImageRef, RequestId, ServiceId, StoredSpec, Task};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    pub id: RequestId,
    pub stack: Arc<str>,
    /// When it last got steps, by the state's own clock. `None` once it is committed.
    pub staged_ms: Option<u64>,
    pub steps: Vec<Arc<StagedStep>>,
    /// The estimated size.
    pub bytes: usize,
    /// For each service that the release has changed, the version that was stable before.
    pub stable: BTreeMap<String, EarlierVersion>,
    /// By the position of each step of a transfer that has been taken. A service that had never run has none.
    #[serde(default)]
    pub replaced: BTreeMap<usize, Replaced>,
}

/// A service as it was before a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaced {
    pub id: ServiceId,
    pub version: EarlierVersion,
    pub has_passed_gates: bool,
    pub is_probed: bool,
    /// The tasks of a removed service that have anonymous volumes. Their slots return to the same nodes.
    pub tasks: Vec<Task>,
}

impl Stage {
    /// The specs to which the release can return.
    pub fn earlier_specs(&self) -> impl Iterator<Item = &Arc<StoredSpec>> {
        let replaced = self.replaced.values().map(|replaced| &replaced.version);
        self.stable.values().chain(replaced).map(|version| &version.spec)
    }

    /// May repeat an image.
    pub fn images(&self) -> impl Iterator<Item = &ImageRef> {
        let earlier = self.earlier_specs().map(|spec| &**spec);
        self.steps.iter().filter_map(|step| step.spec()).chain(earlier).flat_map(|spec| &spec.images)
    }
}

impl StagedStep {
    /// The spec that the step gives its service.
    pub fn spec(&self) -> Option<&StoredSpec> {
        match self.command.as_ref()? {
            Command::CreateService(create) => Some(&create.spec),
            Command::UpdateService(update) => match &update.change {
                ServiceChange::To(spec) => Some(spec),
                ServiceChange::Back => None,
            },
            _ => None,
        }
    }

    /// The estimated size in the log.
    pub fn bytes(&self) -> usize {
        let content = match &self.command {
            Some(Command::CreateNetwork(create)) => {
                size::of_network(&create.spec) + create.avoid.len() * size::ADDRESS
            }
            Some(Command::CreateFile(create)) => create.document.len() + create.data.0.len(),
            Some(Command::UpdateFile(update)) => {
                update.document.len()
                    + update.data.as_ref().map_or(0, |data| data.0.len())
                    + update.deferred.len() * size::ADDRESS
            }
            _ => self.spec().map_or(0, size::of_service),
        };
        size::of_step(&self.step) + size::of_waits(&self.depends_on) + content
    }
}
