//! Compares the data that the services of a stack use before and after a deploy or a rollback.
//!
//! Services may write to the same files if they did so before, or if both are deployed with that mount. Any other service that writes
//! there must stop before a new writer starts.

mod left_behind;
mod revival;
mod storage;

pub use left_behind::LeftBehind;
pub use revival::{Neighbor, Revival, SecondWriter};
pub use storage::Storage;

use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{AnonymousVolume, SCHEDULE_LABEL, ServiceMode};
use swarm_spec::ServiceSpec;

/// One service before and after the deploy.
pub struct ServiceTransition<'s> {
    pub name: &'s str,
    /// `None` for a new service.
    pub before: Option<&'s ServiceSpec>,
    /// Earlier specs that still have tasks, or to which an unfinished update may return.
    pub earlier: Vec<&'s ServiceSpec>,
    /// A task runs or starts, and has not been told to stop.
    pub has_live_tasks: bool,
    /// Those that have files.
    pub anonymous_volumes: Vec<&'s AnonymousVolume>,
    pub fate: ServiceFate<'s>,
}

#[derive(Clone, Copy)]
pub enum ServiceFate<'s> {
    Deployed(&'s ServiceSpec),
    /// It is in the files, but the deploy leaves it alone.
    Inactive,
    /// It has left the files, and stays.
    Orphaned,
    Pruned,
}

#[derive(Debug, Default)]
pub struct DataChanges {
    pub new_writers: Vec<NewWriter>,
    pub left_behind: Vec<LeftBehind>,
}

/// A service begins to write to some storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewWriter {
    pub service: String,
    pub storage: Storage,
    /// The services that have written there, and are not meant to share it.
    pub predecessors: Vec<Predecessor>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Predecessor {
    pub service: String,
    pub kind: PredecessorKind,
}

/// Says whether and when a predecessor stops writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PredecessorKind {
    /// It starts no tasks, but the last ones may not have exited.
    Stopped,
    /// It stops with its update.
    Updated,
    /// It stops with its removal.
    Pruned,
    /// It keeps writing, although it has left the files.
    Orphaned,
    /// It keeps writing, which the files may intend.
    Inactive,
}

pub fn compare_data(services: &[ServiceTransition<'_>]) -> DataChanges {
    let all: Vec<Usage<'_>> = services.iter().map(Usage::of).collect();
    DataChanges {
        new_writers: all.iter().flat_map(|usage| new_writers(usage, &all)).collect(),
        left_behind: all.iter().flat_map(|usage| left_behind::find(usage, &all)).collect(),
    }
}

/// The storage of one service.
struct Usage<'s> {
    service: &'s ServiceTransition<'s>,
    earlier: Vec<Storage>,
    before: Vec<Storage>,
    /// Empty unless the service is deployed.
    after: Vec<Storage>,
}

impl<'s> Usage<'s> {
    fn of(service: &'s ServiceTransition<'s>) -> Self {
        Self {
            service,
            earlier: service.earlier.iter().copied().flat_map(Storage::of).collect(),
            before: service.before.map(Storage::of).unwrap_or_default(),
            after: service.after().map(Storage::of).unwrap_or_default(),
        }
    }
}

impl ServiceTransition<'_> {
    fn after(&self) -> Option<&ServiceSpec> {
        match self.fate {
            ServiceFate::Deployed(spec) => Some(spec),
            ServiceFate::Inactive | ServiceFate::Orphaned | ServiceFate::Pruned => None,
        }
    }

    fn is_scaled_up_from_zero(&self) -> bool {
        self.before.is_some_and(is_scaled_to_zero) && !self.after().is_some_and(is_scaled_to_zero)
    }

    fn as_predecessor(&self) -> Predecessor {
        let kind = match self.fate {
            ServiceFate::Pruned => PredecessorKind::Pruned,
            _ if !self.has_live_tasks && !self.before.is_some_and(starts_tasks) => PredecessorKind::Stopped,
            ServiceFate::Deployed(_) => PredecessorKind::Updated,
            ServiceFate::Inactive => PredecessorKind::Inactive,
            ServiceFate::Orphaned => PredecessorKind::Orphaned,
        };
        Predecessor { service: self.name.into(), kind }
    }
}

fn is_scaled_to_zero(spec: &ServiceSpec) -> bool {
    spec.mode.resolve() == Some(ServiceMode::Replicated { replicas: 0 })
}

fn starts_tasks(spec: &ServiceSpec) -> bool {
    if spec.mode.is_job() { spec.labels.contains_key(SCHEDULE_LABEL) } else { !is_scaled_to_zero(spec) }
}

fn new_writers(usage: &Usage<'_>, all: &[Usage<'_>]) -> Vec<NewWriter> {
    let had = if usage.service.is_scaled_up_from_zero() { &[] } else { usage.before.as_slice() };
    let is_new = |new: &&Storage| !writable(had).any(|old| old.continues(new));
    let mut writers = Vec::new();
    for storage in writable(&usage.after).filter(is_new) {
        let others = all.iter().filter(|other| is_predecessor(other, storage, had));
        let predecessors = others.map(|other| other.service.as_predecessor()).collect();
        writers.push(NewWriter {
            service: usage.service.name.into(),
            storage: storage.clone(),
            predecessors,
        });
    }
    writers
}

/// `had`: the storage that the new writer used before.
fn is_predecessor(other: &Usage<'_>, storage: &Storage, had: &[Storage]) -> bool {
    let mut written = writable(&other.before).chain(writable(&other.earlier));
    written.any(|old| old.overlaps(storage) && !writes_to(had, old)) && !writes_to(&other.after, storage)
}

fn writable(mounted: &[Storage]) -> impl Iterator<Item = &Storage> {
    mounted.iter().filter(|storage| storage.is_writable)
}

fn writes_to(mounted: &[Storage], storage: &Storage) -> bool {
    writable(mounted).any(|own| own.overlaps(storage))
}
