//! Finds the volumes that have backups, and those that are captured together.
//!
//! The volumes of one task always are. A stack's other volumes on the node join them, unless that would make a backup fail that
//! succeeds alone.

use super::versions::{Uptake, data_version, uptake};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    BackupPolicy, BackupStatus, BackupSubject, NodeId, SavedVolume, Service, ServiceId, Volume, volume_name,
};
use swarm_services::next_due_ms;
use swarm_state::{MAX_VOLUMES_PER_MOVE, MigrationMark, State};

/// Volumes that one backup holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capture {
    pub node: NodeId,
    pub volumes: BTreeSet<String>,
    /// A backup fails rather than pause the writers for longer.
    pub max_pause_ms: u64,
    pub(super) stack: Option<Arc<str>>,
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

    /// True if the stack owns one of the volumes, or mounts one.
    fn is_of_stack(&self, state: &State, stack: &str) -> bool {
        let user = |volume: &Volume| state.service_named(&volume.service)?.stack.as_deref();
        self.records(state).any(|volume| [volume.stack.as_deref(), user(volume)].contains(&Some(stack)))
    }

    pub fn migration_mark(&self, state: &State) -> MigrationMark {
        self.stack.as_deref().map(|stack| state.migration_mark(stack)).unwrap_or_default()
    }

    /// True if a copy that began at `before` may hold half a migration.
    pub fn is_overtaken(&self, state: &State, before: MigrationMark) -> bool {
        !before.activity.may_write() && self.migration_mark(state) != before
    }

    fn statuses<'s>(&self, state: &'s State) -> impl Iterator<Item = &'s BackupStatus> + use<'s> {
        self.subjects().into_iter().filter_map(|subject| state.backup_status(&subject))
    }

    pub(super) fn has_failed(&self, state: &State) -> bool {
        self.statuses(state).any(|status| status.failure.is_some())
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
    pub fn saved_volumes(&self, state: &State, now_ms: u64) -> Vec<SavedVolume> {
        let first = |name: &String| {
            self.records(state).filter(|volume| volume.name == *name).min_by_key(|volume| volume.slot)
        };
        let is_migrating = self.migration_mark(state).activity.may_write();
        let mut all = Vec::from_iter(self.volumes.iter().filter_map(first).map(saved));
        for saved in &mut all {
            saved.version = data_version(state, self.node, saved, now_ms);
            saved.version.is_unproven = is_migrating || !self.is_proven(state, &saved.name, now_ms);
            saved.version.follows_failed_migration = self.follows_failed_migration(state, &saved.name);
        }
        all
    }

    pub(super) fn status<'s>(&self, state: &'s State, name: &str) -> Option<&'s BackupStatus> {
        state.backup_status(&BackupSubject::Volume { name: name.into(), node: self.node })
    }

    /// A restore begins a new status, so a failure on the former data does not count.
    fn follows_failed_migration(&self, state: &State, name: &str) -> bool {
        let known = self.stack.as_deref().zip(self.status(state, name));
        known.is_some_and(|(stack, status)| state.has_failed_migration(stack, status.since_ms))
    }

    /// Data that no server has tried since its last backup, as on a drained node, is as good as it was then.
    pub(super) fn is_proven(&self, state: &State, name: &str, now_ms: u64) -> bool {
        let was_proven =
            self.status(state, name).and_then(|status| status.success).map(|last| !last.is_unproven);
        match uptake(state, self.node, name, now_ms) {
            Some(Uptake::Up) => true,
            Some(Uptake::Failing) => false,
            Some(Uptake::Unknown) => was_proven.unwrap_or(false),
            Some(Uptake::Started) | None => was_proven.unwrap_or(true),
        }
    }

    pub(super) fn next_due_ms(&self, after_ms: u64) -> u64 {
        self.policies
            .iter()
            .filter_map(|policy| next_due_ms(&policy.schedule, after_ms))
            .min()
            .unwrap_or(u64::MAX)
    }

    /// Only if the last pauses fit into the shorter limit together, so no service is paused for longer than it allows.
    fn can_join(&self, other: &Self, state: &State) -> bool {
        let statuses = || self.statuses(state).chain(other.statuses(state));
        let pauses = BTreeSet::from_iter(
            statuses().filter_map(|status| status.success).map(|last| (last.order, last.pause_ms)),
        );
        let pause_ms: u64 = pauses.into_iter().map(|(_, pause_ms)| pause_ms).sum();
        self.belongs_with(other)
            && self.volumes.len() + other.volumes.len() <= MAX_VOLUMES_PER_MOVE
            && !self.has_failed(state)
            && !other.has_failed(state)
            && pause_ms <= self.max_pause_ms.min(other.max_pause_ms)
    }

    /// A dump has a moment of its own, when its job has ended.
    fn belongs_with(&self, other: &Self) -> bool {
        self.stack.is_some()
            && (self.node, &self.stack) == (other.node, &other.stack)
            && !self.needs_idle()
            && !other.needs_idle()
    }

    fn join(&mut self, other: Self) {
        let max_pause_ms = self.max_pause_ms.min(other.max_pause_ms);
        self.absorb(other);
        self.max_pause_ms = max_pause_ms;
    }

    /// The limit of the volume that needs the longest pause applies.
    fn absorb(&mut self, other: Self) {
        self.max_pause_ms = self.max_pause_ms.max(other.max_pause_ms);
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
    let mut by_place: BTreeMap<_, Vec<Capture>> = BTreeMap::new();
    for capture in captures_of_tasks(state) {
        let neighbors = by_place.entry((capture.node, capture.stack.clone())).or_default();
        match neighbors.iter_mut().find(|other| other.can_join(&capture, state)) {
            Some(other) => other.join(capture),
            None => neighbors.push(capture),
        }
    }
    by_place.into_values().flatten().collect()
}

/// The captures of the volumes that the stack owns or mounts.
pub fn stack_captures(state: &State, stack: &str) -> Vec<Capture> {
    let mut all = captures(state);
    all.retain(|capture| capture.is_of_stack(state, stack));
    all
}

/// The stacks whose volumes on one node are captured one after another, although each backup works.
pub fn stacks_captured_apart(state: &State) -> BTreeSet<Arc<str>> {
    let mut all = captures(state);
    all.retain(|capture| !capture.has_failed(state));
    let is_apart =
        |one: &&Capture| all.iter().any(|other| other.volumes != one.volumes && other.belongs_with(one));
    all.iter().filter(is_apart).filter_map(|capture| capture.stack.clone()).collect()
}

fn captures_of_tasks(state: &State) -> Vec<Capture> {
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
            max_pause_ms: 0,
            stack: home.stack.clone().or_else(|| service.stack.clone()),
            policies: Vec::new(),
            updated_ms: service.updated_ms,
            dumping_jobs: (!writes || service.spec.mode.is_job())
                .then(|| writes.then_some(service.id).into_iter().collect()),
            is_deploying: has_open_release || !(service.is_good || service.spec.mode.is_job()),
        });
        capture.volumes.insert(name);
        capture.max_pause_ms = capture.max_pause_ms.max(policy.max_pause_ms);
        capture.policies.push(policy.clone());
    }
    by_node.into_values().collect()
}

/// The volumes whose data a service needs, and a lost host would take with it.
pub fn unprotected_volumes(state: &State) -> BTreeSet<&str> {
    let protected: BTreeSet<String> =
        captures_of_tasks(state).into_iter().flat_map(|capture| capture.volumes).collect();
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
