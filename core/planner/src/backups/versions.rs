//! Says which programs have a volume's data open, and warns if a restore gives it to others.

use super::MINUTE_MS;
use super::inventory::{Inventory, describe};
use crate::counts::{count_wanted, finished_slots};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    Backup, BackupReason, DataVersion, NodeId, Release, ReleaseResult, SavedVolume, Service, SlotResult,
    StoredSpec, Task,
};
use swarm_services::{TaskTemplate, is_same_container};
use swarm_spec::image;
use swarm_state::State;

/// A program that rejects its data exits sooner.
const SHORTEST_RUN_MS: u64 = 5_000;

/// The services that may write to the copy of a volume on this node.
pub(super) fn writers<'s>(state: &'s State, node: NodeId, name: &'s str) -> Vec<&'s Service> {
    let records = state.volumes_named(name).filter(|volume| volume.node == node);
    let mounts =
        |service: &&Service, slot| service.volumes_of(service.version, slot).iter().any(|own| own == name);
    let users = records
        .filter_map(|volume| state.service_named(&volume.service).filter(|user| mounts(user, volume.slot)));
    let mut found = Vec::from_iter(users.filter(|user| writes(&user.spec, name)));
    found.dedup_by_key(|service| service.id);
    found
}

/// True unless the spec mounts the volume read-only.
pub(super) fn writes(spec: &StoredSpec, name: &str) -> bool {
    spec.backups.get(name).is_none_or(|policy| policy.is_writer)
}

pub(super) fn image_of(spec: &StoredSpec) -> String {
    TaskTemplate::parse(&spec.template).unwrap_or_default().container.image
}

/// A deploy may or may not have pinned the digest.
pub(super) fn is_same_image(one: &str, other: &str) -> bool {
    match image::digest(one).zip(image::digest(other)) {
        Some((own, theirs)) => own == theirs,
        None => image::has_same_tag(one, other),
    }
}

/// How a server fares on a copy. That of several servers is the greatest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Uptake {
    /// It starts, or waits for something else than the data.
    Unknown,
    Failing,
    /// It runs, but may still exit.
    Started,
    Up,
}

/// `None` if no server should run, as when only jobs write to the copy.
pub(super) fn uptake(state: &State, node: NodeId, name: &str, now_ms: u64) -> Option<Uptake> {
    let should_run = |service: &&Service| {
        let completed = finished_slots(state, service, SlotResult::Completed).len();
        !service.spec.mode.is_job() && count_wanted(state, service, now_ms) > completed
    };
    let servers = writers(state, node, name).into_iter().filter(should_run);
    let best = |server| tasks_on(state, server, node).map(|task| uptake_of(task, server, now_ms)).max();
    servers.map(|server| best(server).unwrap_or(Uptake::Unknown)).max()
}

fn uptake_of(task: &Task, server: &Service, now_ms: u64) -> Uptake {
    let stable_ms = server.spec.update.monitor_ms.clamp(SHORTEST_RUN_MS, MINUTE_MS);
    let has_lasted = task.is_running() && now_ms.abs_diff(task.status.since_ms) >= stable_ms;
    if has_lasted || task.status.is_periodic() {
        Uptake::Up
    } else if task.status.failures > 0 {
        Uptake::Failing
    } else if task.is_running() {
        Uptake::Started
    } else {
        Uptake::Unknown
    }
}

fn tasks_on<'s>(state: &'s State, service: &'s Service, node: NodeId) -> impl Iterator<Item = &'s Task> {
    state.tasks_of(&service.id).filter(move |task| task.node == node && task.wanted)
}

/// Leaves the flags to the caller.
pub(super) fn data_version(state: &State, node: NodeId, saved: &SavedVolume, now_ms: u64) -> DataVersion {
    let mut version = DataVersion::default();
    for service in writers(state, node, &saved.name) {
        let started =
            tasks_on(state, service, node).filter(|task| uptake_of(task, service, now_ms) >= Uptake::Started);
        let running = started.map(|task| task.version).max();
        let spec = running.or(service.stable_version()).and_then(|version| service.spec_of(version));
        version.images.insert(service.spec.name.to_string(), image_of(spec.unwrap_or(&service.spec)));
    }
    version.release = saved.stack.as_deref().and_then(|stack| release_in_effect(state, stack));
    version
}

/// A rollback counts as the release to which it has returned.
fn release_in_effect(state: &State, stack: &str) -> Option<u32> {
    let last = releases(state, stack).rfind(|release| release.result == Some(ReleaseResult::Succeeded))?;
    Some(last.restores.unwrap_or(last.number))
}

fn releases<'s>(state: &'s State, stack: &str) -> impl DoubleEndedIterator<Item = &'s Release> + use<'s> {
    state.history(stack).into_iter().flat_map(|history| &history.releases).map(AsRef::as_ref)
}

/// Warns if the current services may reject this data, or migrate it again.
pub(super) fn version_warnings(state: &State, backup: &Backup, name: &str) -> Vec<String> {
    let Some(saved) = backup.volume(name) else { return Vec::new() };
    let id = backup.short_id();
    if saved.version.is_unproven {
        return Vec::from([format!(
            "backup {id} of {name} was made while its service was not up or was migrating, so it may not start on that data"
        )]);
    }
    let changed = saved.version.images.iter().filter_map(|(service, then)| other_image(state, service, then));
    let advice = advice(state, saved);
    let of_images = changed.map(|how| format!("backup {id} of {name} {how}; {advice}"));
    of_images.chain(migration_warning(state, backup, saved)).collect()
}

/// The text is the same for all volumes of a backup.
pub(super) fn failed_migration_warning(
    inventory: &Inventory<'_>,
    backup: &Backup,
    name: &str,
) -> Option<String> {
    let slot = backup.volume(name).filter(|saved| saved.version.follows_failed_migration)?.slot;
    let is_clean = |saved: &SavedVolume| saved.slot == slot && !saved.version.follows_failed_migration;
    let mut earlier =
        inventory.line().filter(|other| other.cluster == backup.cluster && other.order < backup.order);
    let clean =
        earlier.find(|other| inventory.is_working(other, name) && other.volume(name).is_some_and(is_clean));
    let advice = clean.map(|clean| {
        format!("; for the last one before that, {}, pass `--at {}`", describe(clean), clean.short_id())
    });
    Some(format!(
        "backup {} was made after a migration had failed, and may hold a part of it{}",
        backup.short_id(),
        advice.unwrap_or_default()
    ))
}

/// A paused rollout keeps the stable version.
fn spec_in_effect(service: &Service) -> &StoredSpec {
    let stable = service.stable_version().filter(|_| service.is_paused());
    stable.and_then(|version| service.spec_of(version)).unwrap_or(&service.spec)
}

fn other_image(state: &State, service: &str, then: &str) -> Option<String> {
    let now = image_of(spec_in_effect(state.service_named(&service.parse().ok()?)?));
    let shown = |image| {
        if image::has_same_tag(then, &now) { with_short_digest(image) } else { image::without_digest(image) }
    };
    (!is_same_image(then, &now))
        .then(|| format!("was written by {}, but {service} now has the image {}", shown(then), shown(&now)))
}

fn with_short_digest(image: &str) -> &str {
    image.get(..image::without_digest(image).len() + "@sha256:".len() + 12).unwrap_or(image)
}

/// Migrations only lead forward, and run again on restored data. The text is the same for all volumes of a restore point.
fn migration_warning(state: &State, backup: &Backup, saved: &SavedVolume) -> Option<String> {
    let stack = saved.stack.as_deref()?;
    let history = state.history(stack)?;
    let then = history.release(saved.version.release?)?;
    let has_changed = |service: &&Service| {
        let before = then.services.get(&service.spec.name);
        before.is_none_or(|before| !is_same_container(&before.spec, spec_in_effect(service)))
    };
    let services = state.services().filter(|service| service.stack.as_deref() == Some(stack));
    let name = &services.filter(|service| state.is_migration(service)).find(has_changed)?.spec.name;
    let number = then.number;
    if release_in_effect(state, stack).is_some_and(|now| now < number) {
        return Some(format!(
            "the data is from release {number}, and may have migrations that {name} no longer knows"
        ));
    }
    let is_suspect = history.is_open() || matches!(backup.reason(), Some(BackupReason::Release(_)));
    is_suspect.then(|| {
        format!(
            "the data is from before the current migrations of {name}, which run on it again; if they did the damage, first run \
             `swarmctl stack rollback --to {number} {stack}`"
        )
    })
}

fn advice(state: &State, saved: &SavedVolume) -> String {
    let stack = saved.stack.as_deref().unwrap_or_default();
    let fitting =
        releases(state, stack).filter(|release| release.is_rollback_target() && fits(release, saved));
    match fitting.max_by_key(|release| Some(release.number) == saved.version.release) {
        Some(Release { number, .. }) => {
            format!("release {number} fits the data; to return to it, run `swarmctl stack rollback --to {number} {stack}`")
        }
        None => "no release in the stack's history fits the data; if the service rejects it, deploy the former image".into(),
    }
}

fn fits(release: &Release, saved: &SavedVolume) -> bool {
    saved.version.images.iter().all(|(name, image)| {
        let service = release.services.iter().find(|(own, _)| own.as_str() == name);
        service.is_some_and(|(_, then)| is_same_image(&image_of(&then.spec), image))
    })
}
