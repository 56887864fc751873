//! Decides when a site that has to stop first gives up its old tasks.
//!
//! The site's new version may need a new backend, but can start only after the old tasks have stopped. So the site waits for the
//! `release_backends`, and keeps its version if one of them fails. The wait ends early if the old tasks stop working.

use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::rechecks::report;
use crate::release_backends::{OpenRun, ServiceStep, may_wait};
use crate::site_findings::{POLL_MS, SiteFindings, WATCH_MS};
use crate::slots::ServiceView;
use alloc::format;
use alloc::vec::Vec;
use swarm_model::{Revision, Service, SiteFailure, Task};
use swarm_state::State;

/// Times are from the leader's steady clock.
#[derive(Debug, Clone, Default)]
pub struct BackendWait {
    container: Revision,
    failing_since_ms: Option<u64>,
    was_cut_off: bool,
}

impl BackendWait {
    pub fn observe(&mut self, view: &ServiceView<'_>, now_ms: u64) -> SiteFindings {
        let ServiceView { state, service, .. } = *view;
        if !may_wait(state, service) {
            *self = Self::default();
            return SiteFindings::default();
        }
        if self.container != service.container() {
            *self = Self { container: service.container(), ..Self::default() };
        }
        let is_failing = failures(state, service).next().is_some();
        self.failing_since_ms = is_failing.then(|| self.failing_since_ms.unwrap_or(now_ms));
        self.was_cut_off |= failures(state, service).any(is_cut_off);
        SiteFindings {
            due_in_ms: Some(POLL_MS),
            is_old_broken: self.failing_since_ms.is_some_and(|since_ms| now_ms >= since_ms + WATCH_MS),
            was_old_cut_off: self.was_cut_off,
            ..SiteFindings::default()
        }
    }
}

/// Fails while the site has to keep its old tasks.
pub fn check_backends(view: &ServiceView<'_>, findings: &SiteFindings) -> Result<(), Blocked> {
    let Some(run) = OpenRun::of_waiting(view.state, view.service) else { return Ok(()) };
    let backends = run.backends_of(view.service);
    if findings.is_old_broken && !backends.iter().any(|backend| backend.is_in_passing_gap(view.now_ms)) {
        return Ok(());
    }
    let withdrawn = backends.iter().filter(|backend| findings.was_old_cut_off && is_withdrawn(view, backend));
    let stuck = run.waiting_for(view.service, withdrawn.map(ServiceStep::name));
    let mut awaited = backends.iter().filter(|backend| {
        backend.culprit().is_some() || (backend.may_keep_old_version() && !stuck.contains(backend.name()))
    });
    let Some(backend) = awaited.next() else { return Ok(()) };
    let reason = format!("waiting for {}, which its new version may need", backend.name());
    Err(Blocked::new(WaitCause::Backend, Prospect::Soon, reason))
}

/// The service whose failure ends the update of a waiting site. The other backends finish first, because one of them may break the old
/// tasks, as a database does with a new password.
pub fn failed_backend<'s>(state: &'s State, site: &Service) -> Option<&'s str> {
    let run = OpenRun::of_waiting(state, site).filter(|_| failures(state, site).next().is_none())?;
    let backends = run.backends_of(site);
    let stuck = run.waiting_for(site, []);
    let is_at_rest = backends.iter().all(|backend| !backend.is_changing() || stuck.contains(backend.name()));
    backends.iter().find_map(ServiceStep::culprit).filter(|_| is_at_rest)
}

fn failures<'s>(state: &'s State, site: &Service) -> impl Iterator<Item = &'s SiteFailure> {
    let live = state.tasks_of(&site.id).filter(|task| task.is_live());
    live.filter_map(report).flat_map(|recheck| &recheck.failures)
}

/// A proxy responds like this if its backend has moved to another port. Other errors come from the backend itself.
fn is_cut_off(failure: &SiteFailure) -> bool {
    matches!(failure.status, Some(502 | 503))
}

/// True if the new tasks have run for `monitor`, and lack only a site that works with them.
fn is_withdrawn(view: &ServiceView<'_>, backend: &ServiceStep<'_>) -> bool {
    let Some(service) = backend.service.filter(|service| !service.is_going_back()) else { return false };
    let is_new = |task: &&Task| task.is_live() && !task.is_held && task.version == service.version;
    let new = Vec::from_iter(view.state.tasks_of(&service.id).filter(is_new));
    let is_ready =
        |task: &&Task| task.is_fallback && task.has_recorded_monitor_run(&service.spec, view.now_ms);
    !new.is_empty() && new.iter().all(is_ready)
}
