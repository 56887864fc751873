//! Finds the stacks whose latest release needs an operator's attention.

use super::unhealthy_services::{has_earlier_container, unhealthy_services};
use crate::replica::release_status;
use swarm_health::{BadRelease, ReleaseFacts};
use swarm_model::{
    Release, ReleaseResult, ReleaseRun, ReleaseStep, ReleasedService, RolloutCause, Service, StackHistory,
    StepKind, Task, UpdatePhase,
};
use swarm_planner::{broken_site, count_running, is_task_lost};
use swarm_services::has_writable_data;
use swarm_state::State;

/// A site that breaks within this time after an update points at that update.
const SUSPECT_MS: u64 = 30 * 60_000;

pub fn unhealthy_releases(state: &State, now_ms: u64) -> Vec<ReleaseFacts> {
    state.histories().filter_map(|history| latest_release(state, history, now_ms)).collect()
}

pub fn release_notes(state: &State, now_ms: u64) -> Vec<String> {
    let releases = unhealthy_releases(state, now_ms);
    if releases.is_empty() {
        return Vec::new();
    }
    let services = unhealthy_services(state, now_ms);
    releases.iter().filter_map(|release| release.note(&services)).collect()
}

/// The sites that are down because their new version has not come up, and then those that a recent release could explain.
pub fn bad_releases(state: &State, now_ms: u64) -> Vec<BadRelease> {
    let sites = state.services().filter(|service| has_taken_site_down(state, service, now_ms));
    let failed = sites.map(|service| BadRelease {
        service: service.spec.name.to_string(),
        changed: service.spec.name.to_string(),
        release: release_of_version(state, service),
        has_data: has_writable_data(&service.spec),
        has_succeeded: false,
    });
    failed.chain(state.histories().flat_map(|history| suspected(state, history, now_ms))).collect()
}

/// The sites of a stack whose latest release has replaced containers a short time ago.
fn suspected(state: &State, history: &StackHistory, now_ms: u64) -> Vec<BadRelease> {
    let replaced = recently_replaced(state, history, now_ms);
    let Some(first) = replaced.iter().find(|service| state.has_visitors(service)).or(replaced.first()) else {
        return Vec::new();
    };
    let Some(release) = release_of_version(state, first) else { return Vec::new() };
    let has_data = replaced.iter().any(|service| has_writable_data(&service.spec));
    let changed_for =
        |site: &Service| *replaced.iter().find(|service| service.id == site.id).unwrap_or(first);
    let sites =
        state.services().filter(|service| service.stack == first.stack && state.has_visitors(service));
    sites
        .map(|site| BadRelease {
            service: site.spec.name.to_string(),
            changed: changed_for(site).spec.name.to_string(),
            release: Some(release.clone()),
            has_data,
            has_succeeded: true,
        })
        .collect()
}

/// Empty unless the latest release is a deploy that has succeeded.
fn recently_replaced<'s>(state: &'s State, history: &StackHistory, now_ms: u64) -> Vec<&'s Service> {
    let is_success =
        |release: &&Release| release.result == Some(ReleaseResult::Succeeded) && release.restores.is_none();
    let is_recent = |service: &&Service| {
        let update = service.update.as_ref().filter(|update| update.phase == UpdatePhase::Completed);
        update
            .and_then(|update| update.ended_ms)
            .is_some_and(|ended_ms| now_ms.saturating_sub(ended_ms) < SUSPECT_MS)
    };
    let latest = history.release(history.last_number).filter(is_success);
    let updated = latest
        .into_iter()
        .flat_map(|release| release.services.values())
        .filter(|released| is_updated(state, released));
    updated.filter_map(|released| state.service(&released.id)).filter(is_recent).collect()
}

fn has_taken_site_down(state: &State, service: &Service, now_ms: u64) -> bool {
    let is_update = service.update.is_some() && !service.is_going_back();
    let has_been_tried = |task: &Task| {
        task.version == service.version
            && !task.is_held
            && (task.status.has_had_container() || task.status.failures > 0)
            && !is_task_lost(state, task, now_ms)
    };
    is_update
        && !service.is_good
        && state.has_visitors(service)
        && has_earlier_container(service)
        && (count_running(state, service, now_ms) == 0 || broken_site(state, service).is_some())
        && state.tasks_of(&service.id).any(has_been_tried)
        && (service.had_stable_version || state.tasks_of(&service.id).any(|task| task.was_good))
}

fn release_of_version(state: &State, service: &Service) -> Option<(String, u32)> {
    let history = state.history(service.stack.as_deref()?)?;
    let latest = history.release(history.last_number)?;
    let released = latest.services.get(&service.spec.name)?;
    let can_roll_back = history
        .releases
        .iter()
        .any(|earlier| earlier.number != latest.number && earlier.is_rollback_target());
    (released.container == service.container() && can_roll_back)
        .then(|| (history.stack.to_string(), latest.number))
}

fn latest_release(state: &State, history: &StackHistory, now_ms: u64) -> Option<ReleaseFacts> {
    let release = history.release(history.last_number)?;
    let status = release_status(state, &history.stack, release, now_ms);
    let reason = status.reason()?;
    let ended = release.run.as_ref().filter(|_| release.result.is_some());
    let updated =
        release.services.iter().find(|(_, released)| ended.is_some() && is_updated(state, released));
    Some(ReleaseFacts {
        stack: history.stack.to_string(),
        number: release.number,
        verb: status.verb(),
        reason,
        failed_service: ended.and_then(ReleaseRun::failure).map(|(step, _)| step.name.clone()),
        updated: updated.map(|(name, _)| name.to_string()),
        outdated: outdated_services(state, &history.stack, release),
        can_roll_back: history.releases.iter().any(|earlier| earlier.is_rollback_target()),
    })
}

fn is_updated(state: &State, released: &ReleasedService) -> bool {
    let runs_it = |service: &Service| service.container() == released.container && !service.awaits_hook();
    released.is_changed && state.service(&released.id).is_some_and(runs_it)
}

fn outdated_services(state: &State, stack: &str, release: &Release) -> Vec<String> {
    let Some(run) = &release.run else { return Vec::new() };
    let deploys = run.steps.iter().filter(|step| step.kind == StepKind::Deploy);
    let outdated =
        deploys.filter(|step| is_outdated(release, step, state.service_of_stack(stack, &step.name)));
    outdated.map(|step| step.name.clone()).collect()
}

/// An operator who has since updated, rolled back or removed the service has chosen its version.
fn is_outdated(release: &Release, step: &ReleaseStep, service: Option<&Service>) -> bool {
    let recorded = release.services.iter().find(|(name, _)| name.as_str() == step.name);
    match (recorded, service) {
        (None, None) => true,
        (None, Some(_)) | (Some(_), None) => false,
        (Some((_, released)), Some(service)) if released.is_changed => was_rolled_back_automatically(service),
        (Some((_, released)), Some(service)) => service.container() == released.container,
    }
}

fn was_rolled_back_automatically(service: &Service) -> bool {
    service
        .update
        .as_ref()
        .is_some_and(|update| update.phase.is_rollback() && update.cause != Some(RolloutCause::Requested))
}
