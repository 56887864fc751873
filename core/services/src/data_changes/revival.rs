//! Compares the data of one service that is rolled back, or scaled up from 0. A deploy may have given its storage to another service
//! meanwhile. No file says whether the two are meant to share it, so the stack's releases do.

use super::{
    LeftBehind, NewWriter, PredecessorKind, ServiceFate, ServiceTransition, Storage, compare_data,
    is_scaled_to_zero, writes_to,
};
use crate::document::parse_stored;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Release, ReleasedService};
use swarm_spec::ServiceSpec;

pub struct Revival<'s> {
    pub before: ServiceSpec,
    pub after: ServiceSpec,
    pub is_rollback: bool,
    pub neighbors: Vec<Neighbor>,
    pub releases: &'s [Arc<Release>],
}

/// Another service of the stack.
pub struct Neighbor {
    pub spec: ServiceSpec,
    /// The specs of its tasks that have not exited.
    pub running: Vec<ServiceSpec>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "service \"{service}\" would write to {storage} while service \"{holder}\" does; first run \
     `swarmctl service scale {holder}=0` and let its tasks exit, or deploy a file that gives the mount to both"
)]
pub struct SecondWriter {
    service: String,
    storage: Storage,
    holder: String,
}

impl Revival<'_> {
    /// Returns the data that the service leaves behind.
    pub fn check(&self) -> Result<Vec<LeftBehind>, Box<SecondWriter>> {
        let own = transition(&self.before, &[], ServiceFate::Deployed(&self.after));
        let others =
            self.neighbors.iter().map(|other| transition(&other.spec, &other.running, ServiceFate::Inactive));
        let changes = compare_data(&Vec::from_iter(others.chain([own])));
        if is_scaled_to_zero(&self.after) {
            return Ok(changes.left_behind);
        }
        for NewWriter { service, storage, predecessors } in changes.new_writers {
            let mut writing = predecessors.into_iter().filter(|other| other.kind != PredecessorKind::Stopped);
            if let Some(holder) = writing.find(|other| self.is_exclusive(&storage, &other.service)) {
                return Err(Box::new(SecondWriter { service, storage, holder: holder.service }));
            }
        }
        Ok(changes.left_behind)
    }

    /// True if deploys have given the storage to each of the two services, but never to both.
    fn is_exclusive(&self, storage: &Storage, other: &str) -> bool {
        let own = self.before.name.as_str();
        let has_had = |name| self.releases.iter().any(|release| writer(release, name, storage).is_some());
        let lists = |release, name| writer(release, name, storage).is_some_and(|found| !found.is_orphan);
        let is_shared = self.releases.iter().any(|release| lists(release, own) && lists(release, other));
        let may_predate_history =
            self.is_rollback && self.releases.first().is_some_and(|oldest| oldest.number > 1);
        (may_predate_history || has_had(own)) && has_had(other) && !is_shared
    }
}

fn writer<'r>(release: &'r Release, name: &str, storage: &Storage) -> Option<&'r ReleasedService> {
    let service = release.services.values().find(|service| service.spec.name.as_str() == name)?;
    writes_to(&Storage::of(&parse_stored(&service.spec)), storage).then_some(service)
}

fn transition<'s>(
    spec: &'s ServiceSpec,
    running: &'s [ServiceSpec],
    fate: ServiceFate<'s>,
) -> ServiceTransition<'s> {
    ServiceTransition {
        name: &spec.name,
        before: Some(spec),
        earlier: running.iter().collect(),
        has_live_tasks: !running.is_empty(),
        anonymous_volumes: Vec::new(),
        fate,
    }
}
