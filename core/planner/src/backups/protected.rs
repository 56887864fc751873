//! Finds the volumes that have backups, and those that are captured together.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    BackupPolicy, BackupSubject, NodeId, SavedVolume, Service, ServiceId, Volume, volume_name,
};
use swarm_services::next_due_ms;
use swarm_state::State;

/// Volumes that one backup holds, because tasks mount them together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capture {
    pub node: NodeId,
    pub volumes: BTreeSet<String>,
    policies: Vec<BackupPolicy>,
    /// The last change of a service that asks for the backup.
    pub(super) updated_ms: u64,
    /// True while such a service is not stable, or its stack is being deployed.
    pub(super) is_deploying: bool,
    /// The jobs that write to the volumes. `None` if another service does too.
    pub(super) dumping_jobs: Option<Vec<ServiceId>>,
}

impl Capture {
    pub fn subjects(&self) -> Vec<BackupSubject> {
        self.volumes
            .iter()
            .map(|name| BackupSubject::Volume { name: name.clone(), node: self.node })
            .collect()
    }

    /// The limit of the volume that needs the longest pause.
    pub fn max_pause_ms(&self) -> u64 {
        self.policies.iter().map(|policy| policy.max_pause_ms).max().unwrap_or(BackupPolicy::DEFAULT_PAUSE_MS)
    }

    /// True if only jobs write to the volumes. A database recovers from a crash, but half a dump is useless.
    pub fn needs_idle(&self) -> bool {
        self.dumping_jobs.as_ref().is_some_and(|jobs| !jobs.is_empty())
    }

    /// The records of all slots.
    pub fn records<'s>(&'s self, state: &'s State) -> impl Iterator<Item = &'s Volume> {
        self.volumes
            .iter()
            .flat_map(|name| state.volumes_named(name))
            .filter(|volume| volume.node == self.node)
    }

    /// Without sizes.
    pub fn saved_volumes(&self, state: &State) -> Vec<SavedVolume> {
        let first = |name: &String| {
            self.records(state).filter(|volume| volume.name == *name).min_by_key(|volume| volume.slot)
        };
        self.volumes.iter().filter_map(first).map(saved).collect()
    }

    pub(super) fn next_due_ms(&self, after_ms: u64) -> u64 {
        self.policies
            .iter()
            .filter_map(|policy| next_due_ms(&policy.schedule, after_ms))
            .min()
            .unwrap_or(u64::MAX)
    }

    fn absorb(&mut self, other: Self) {
        self.volumes.extend(other.volumes);
        self.policies.extend(other.policies);
        self.policies.dedup();
        self.updated_ms = self.updated_ms.max(other.updated_ms);
        self.is_deploying |= other.is_deploying;
        self.dumping_jobs =
            self.dumping_jobs.take().zip(other.dumping_jobs).map(|(own, more)| [own, more].concat());
    }
}

fn saved(volume: &Volume) -> SavedVolume {
    SavedVolume {
        name: volume.name.clone(),
        slot: volume.slot.max(1),
        stack: volume.stack.clone(),
        ..SavedVolume::default()
    }
}

/// Each volume with data and a policy is in exactly one capture.
pub fn captures(state: &State) -> Vec<Capture> {
    let mut all: Vec<Capture> = Vec::new();
    for service in state.services().filter(|service| !service.spec.backups.is_empty()) {
        let slots: BTreeSet<u32> =
            state.volumes_of(service).iter().map(|volume| volume.slot).chain([1]).collect();
        for mut capture in slots.into_iter().flat_map(|slot| of_slot(state, service, slot)) {
            while let Some(index) = all
                .iter()
                .position(|other| other.node == capture.node && !other.volumes.is_disjoint(&capture.volumes))
            {
                capture.absorb(all.swap_remove(index));
            }
            all.push(capture);
        }
    }
    all
}

fn of_slot(state: &State, service: &Service, slot: u32) -> Vec<Capture> {
    let mut by_node: BTreeMap<NodeId, Capture> = BTreeMap::new();
    let has_open_release =
        service.stack.as_deref().and_then(|stack| state.history(stack)?.running()).is_some();
    let writes = service.spec.backups.values().any(|policy| policy.is_writer);
    for (source, policy) in &service.spec.backups {
        let name = volume_name(source, &service.spec.name, service.id, slot).unwrap_or_default();
        let Some(home) = state.volume_for(service, slot, &name).filter(|home| home.has_data) else {
            continue;
        };
        let capture = by_node.entry(home.node).or_insert(Capture {
            node: home.node,
            volumes: BTreeSet::new(),
            policies: Vec::new(),
            updated_ms: service.updated_ms,
            dumping_jobs: (!writes || service.spec.mode.is_job())
                .then(|| writes.then_some(service.id).into_iter().collect()),
            is_deploying: has_open_release || !(service.is_good || service.spec.mode.is_job()),
        });
        capture.volumes.insert(name);
        capture.policies.push(policy.clone());
    }
    by_node.into_values().collect()
}

/// The volumes whose data a service needs, and a lost host would take with it.
pub fn unprotected_volumes(state: &State) -> BTreeSet<&str> {
    let protected: BTreeSet<String> =
        captures(state).into_iter().flat_map(|capture| capture.volumes).collect();
    let needed = state.volumes().filter(|volume| volume.has_data && is_needed(state, volume));
    needed.map(|volume| volume.name.as_str()).filter(|name| !protected.contains(*name)).collect()
}

/// True if a task would wait for this volume.
pub(super) fn is_needed(state: &State, volume: &Volume) -> bool {
    let mounts_it =
        |service: &Service| service.volumes_of(service.version, volume.slot).contains(&volume.name);
    state
        .service_named(&volume.service)
        .is_some_and(|service| !service.spec.leaves_volumes && mounts_it(service))
}
