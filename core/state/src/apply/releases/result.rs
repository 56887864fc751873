//! Derives the result of a release from the state of its services.

use super::record::plain_line;
use crate::spec_edits::unforced;
use crate::{NewRelease, State};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    AwaitedService, DnsName, PRE_START_LABEL, Release, ReleaseResult, ReleasedService, Service, ServiceMode,
    SlotResult, StoredSpec,
};

/// Supersedes an open release when the next one begins. A release that only waits for canaries, which the next one leaves alone, stays open.
pub fn give_way(state: &State, release: &mut Release, next: &NewRelease) {
    let is_replaced = |name: &DnsName| next.changed.contains(name) || next.removed.contains(name);
    let mut replaced = release.awaited.iter().filter(|(name, _)| is_replaced(name));
    if release.run.is_none()
        && replaced.all(|(_, awaited)| was_stable(awaited))
        && state.awaits_promotion(release)
    {
        release.awaited.retain(|name, _| !is_replaced(name));
    } else {
        release.end(ReleaseResult::Superseded);
    }
}

pub fn review(state: &State, release: &mut Arc<Release>) {
    // A hook can succeed at a later attempt, when the release has long had its result.
    let passed = release.services.iter().filter(|(_, released)| has_just_passed_hook(state, released));
    for name in passed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        if let Some(released) = Arc::make_mut(release).services.get_mut(&name) {
            released.awaits_hook = false;
        }
    }
    if release.result.is_none() && release.run.is_none() {
        let release = Arc::make_mut(release);
        if let Some(result) = judge(state, release) {
            release.end(result);
        }
    }
}

/// True if [`review`] would find that a service has failed. Unlike it, this copies nothing.
pub fn has_failure(state: &State, release: &Release) -> bool {
    let has_failed = |awaited: &AwaitedService| {
        state.service(&awaited.id).is_some_and(|service| failure(state, service, awaited).is_some())
    };
    release.awaited.values().flatten().any(has_failed)
}

fn has_just_passed_hook(state: &State, released: &ReleasedService) -> bool {
    let has_passed = |service: &Service| {
        !service.awaits_hook()
            && (service.container() == released.container || is_restart(&released.spec, &service.spec))
    };
    released.awaits_hook && state.service(&released.id).is_some_and(has_passed)
}

/// `None` while the release has to wait.
fn judge(state: &State, release: &mut Release) -> Option<ReleaseResult> {
    for (name, awaited) in &mut release.awaited {
        let Some(awaited) = awaited else { continue };
        let Some(service) = state.service(&awaited.id) else { return Some(ReleaseResult::Superseded) };
        if let Some(reason) = failure(state, service, awaited) {
            return Some(ReleaseResult::Failed(plain_line(&format!("service {name}: {reason}"))));
        }
        if service.container() != awaited.container {
            if !release.services.get(name).is_some_and(|asked| is_restart(&asked.spec, &service.spec)) {
                return Some(ReleaseResult::Superseded);
            }
            awaited.container = service.container();
        }
        awaited.was_stable |= is_stable(service);
    }
    release.awaited.values().all(was_stable).then_some(ReleaseResult::Succeeded)
}

fn was_stable(awaited: &Option<AwaitedService>) -> bool {
    awaited.is_some_and(|awaited| awaited.was_stable)
}

/// The text is safe for viewers.
fn failure(state: &State, service: &Service, awaited: &AwaitedService) -> Option<String> {
    if let Some(failure) = service.hook_failure() {
        return Some(failure.error.clone());
    }
    if let Some(update) = &service.update {
        let is_undone = update.phase.is_rollback() && update.started > Some(awaited.since);
        // The rollout decides how many failed tasks it accepts.
        return (is_undone || update.phase.is_paused()).then(|| update.split_details().0.into());
    }
    if awaited.was_stable || is_stable(service) {
        return None;
    }
    let mut results = state.recorded_slots(service.id).map(|slot| slot.runs_of(service.container()).result);
    let has_given_up = results.any(|result| result == Some(SlotResult::GaveUp));
    has_given_up.then(|| "a task has failed, and its restart policy allows no further attempt".into())
}

/// A scheduled job is always `is_good`. A rollout that has accepted failures completes without that flag.
fn is_stable(service: &Service) -> bool {
    let has_no_tasks = matches!(
        service.spec.mode,
        ServiceMode::Replicated { replicas: 0 } | ServiceMode::ReplicatedJob { completions: 0, .. }
    );
    match &service.update {
        Some(update) => !update.phase.is_open() && !update.phase.is_paused(),
        None => service.is_good || has_no_tasks,
    }
}

/// True if only a forced update or another run of a job separates the containers of two specs.
fn is_restart(asked: &StoredSpec, current: &StoredSpec) -> bool {
    asked.has_same_attachments(current)
        && asked.labels.get(PRE_START_LABEL) == current.labels.get(PRE_START_LABEL)
        && unforced(&asked.template).is_some_and(|asked| Some(asked) == unforced(&current.template))
}
