//! Decides whether a release waits for a restore point: if it may migrate backed-up data, or gives it to another image.

use super::protected::{Capture, stack_captures};
use super::schedule::obstacle_to_capture;
use super::versions::{image_of, is_same_image, writers, writes};
use alloc::vec::Vec;
use swarm_model::{RESTORE_POINTS_LEVEL, Release, ReleaseRun, Service, StoredSpec, Volume};
use swarm_services::same_container_versions;
use swarm_state::State;

/// The volumes to back up before the stack's open release may change a service. Empty if it need not wait.
pub fn awaited_captures(state: &State, stack: &str) -> Vec<Capture> {
    let settings = state.backup_settings();
    let is_possible = state.feature_level() >= RESTORE_POINTS_LEVEL
        && settings.repository.is_some()
        && !settings.is_paused
        && !state.is_scheduling_paused();
    let open = state.history(stack).and_then(|history| history.running());
    let waiting = open.filter(|(_, run)| is_possible && run.restore_point.is_none() && !run.has_begun());
    let Some((release, run)) = waiting else { return Vec::new() };
    let all = stack_captures(state, stack);
    let mut specs =
        state.stage(&run.stage).into_iter().flat_map(|stage| &stage.steps).filter_map(|step| step.spec());
    let is_risky = |spec: &StoredSpec| {
        migrates(state, release, spec) || all.iter().any(|capture| changes_image(state, capture, spec))
    };
    if !all.is_empty() && specs.any(is_risky) { all } else { Vec::new() }
}

/// True once it is too late for the restore point of this release.
pub fn has_release_begun(state: &State, stack: &str, number: u32) -> bool {
    let releases = state.history(stack).into_iter().flat_map(|history| &history.releases);
    let mut runs =
        releases.filter(|release| release.number >= number).filter_map(|release| release.run.as_ref());
    runs.any(ReleaseRun::has_begun)
}

/// Why a release should not wait for this part of its restore point.
pub fn obstacle_to_restore_point(state: &State, capture: &Capture) -> Option<&'static str> {
    let has_failed = capture.has_failed(state).then_some("its last backup has failed");
    obstacle_to_capture(state, capture).or(has_failed)
}

/// A hook reaches a database over the network, so any hook of the stack counts. A rollback runs none.
fn migrates(state: &State, release: &Release, spec: &StoredSpec) -> bool {
    let is_needed = release.dependencies.values().flatten().any(|wait| wait.service == spec.name.as_str());
    let is_migration = spec.hook_steps > 0 || (spec.mode.is_job() && spec.schedule.is_none() && is_needed);
    // New data in a secret or a config makes a new container too.
    let has_run = spec.files.is_empty()
        && state.service_named(&spec.name).is_some_and(|service| is_unchanged(service, spec));
    is_migration && !has_run && release.restores.is_none()
}

fn is_unchanged(service: &Service, spec: &StoredSpec) -> bool {
    !service.awaits_hook() && same_container_versions(service, spec).contains(&service.version)
}

fn changes_image(state: &State, capture: &Capture, spec: &StoredSpec) -> bool {
    let image = image_of(spec);
    let has_image = |service: &&Service| is_same_image(&image_of(&service.spec), &image);
    let mut opened = capture.records(state).filter(|record| opens(spec, record));
    opened.any(|record| !writers(state, record.node, &record.name).iter().any(has_image))
}

/// A name with placeholders is found by its record's service.
fn opens(spec: &StoredSpec, record: &Volume) -> bool {
    let mounts_it = record.service == spec.name || spec.local_volumes.contains(&record.name);
    mounts_it && writes(spec, &record.name)
}
