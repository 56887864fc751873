//! Finds the steps of a release that a site's new version may need, and those that wait for the site themselves. `backend_wait` draws the
//! conclusions.

use crate::rechecks::has_open_update;
use crate::strategy::{Strategy, shares_data};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{ReleaseStep, Service, StepKind, StepState, StepWait, StoredSpec, Task, Undo, Until};
use swarm_services::checks_regressions;
use swarm_state::State;

pub struct OpenRun<'s> {
    steps: Vec<ServiceStep<'s>>,
}

#[derive(Clone, Copy)]
pub struct ServiceStep<'s> {
    state: &'s State,
    step: &'s ReleaseStep,
    /// `None` until the release has created it.
    pub service: Option<&'s Service>,
    /// `None` for a removal, or a kept service that is gone.
    spec: Option<&'s StoredSpec>,
}

/// True for a site that serves HTTP, until its update has started a task. So a database with a published port waits for nothing.
pub fn may_wait(state: &State, site: &Service) -> bool {
    let serves = |task: &Task| task.is_live() && task.status.start.serves.has_responded();
    has_open_update(site)
        && site.spec.is_open()
        && checks_regressions(&site.spec.labels)
        && state.tasks_of(&site.id).any(serves)
        && !has_begun(state, site)
        && Strategy::of(state, site).has_default_pace
}

fn has_begun(state: &State, service: &Service) -> bool {
    let mut new = state.tasks_of(&service.id).filter(|task| task.version == service.version);
    new.any(|task| (task.is_live() && !task.is_held) || task.status.has_had_container())
}

fn has_worked(service: &Service) -> bool {
    service.is_good || service.had_stable_version
}

impl<'s> OpenRun<'s> {
    /// The release that updates the site, if that may have to wait. A port that is being transferred would stay closed meanwhile.
    pub fn of_waiting(state: &'s State, site: &Service) -> Option<Self> {
        let (_, run) = state.release_involving(site).filter(|_| may_wait(state, site))?;
        if run.steps.iter().any(|step| step.transfer(&run.steps).contains(&site.spec.name.as_str())) {
            return None;
        }
        let stage = state.stage(&run.stage)?;
        let mut steps = Vec::new();
        for (step, staged) in run.steps.iter().zip(&stage.steps) {
            let service = state.service_of_stack(&stage.stack, &step.name);
            let spec = staged.spec().or(service.map(|service| &*service.spec)).filter(|_| !step.is_removal());
            steps.extend((step.kind != StepKind::Provide).then_some(ServiceStep {
                state,
                step,
                service,
                spec,
            }));
        }
        Some(Self { steps })
    }

    /// Includes their groups, with which they may roll back.
    pub fn backends_of(&self, site: &Service) -> Vec<ServiceStep<'s>> {
        let is_other =
            |one: &ServiceStep<'_>| one.name() != site.spec.name.as_str() && one.is_newer_than(site);
        let mut others = Vec::from_iter(self.steps.iter().copied().filter(is_other));
        let called = Vec::from_iter(others.iter().copied().filter(|one| one.may_be_called_by(site)));
        others.retain(|one| called.iter().any(|backend| one.belongs_to(backend)));
        others
    }

    /// The services that cannot finish before the site does, or before an operator has acted. `known` are some of them.
    pub fn waiting_for(&self, site: &Service, known: impl IntoIterator<Item = &'s str>) -> BTreeSet<&'s str> {
        let site = site.spec.name.as_str();
        let first = self.steps.iter().filter(|one| one.name() == site || one.has_open_wait());
        let mut unvisited = Vec::from_iter(first.map(ServiceStep::name).chain(known));
        let waits = Vec::from_iter(self.steps.iter().map(|one| (one.name(), self.awaited_by(one, site))));
        let mut stuck = BTreeSet::new();
        while let Some(name) = unvisited.pop() {
            if stuck.insert(name) {
                let waiting = waits.iter().filter(|(_, awaited)| awaited.contains(&name));
                unvisited.extend(waiting.map(|(other, _)| *other));
            }
        }
        stuck
    }

    fn awaited_by(&self, one: &ServiceStep<'s>, site: &str) -> Vec<&'s str> {
        let step = one.step;
        let is_met =
            |wait: &StepWait| wait.service == site && matches!(wait.until, Until::Migrated | Until::Promoted);
        let mut names = Vec::new();
        // The dependencies of a kept service hold for its dependents.
        if step.is_pending() || step.kind == StepKind::Keep {
            names.extend(step.after.iter().filter(|wait| !is_met(wait)).map(|wait| wait.service.as_str()));
        }
        if !step.has_succeeded() {
            let predecessors = step.takeover.iter().flat_map(|takeover| &takeover.predecessors);
            names.extend(step.takes_from.iter().chain(predecessors).map(|name| name.as_str()));
        }
        if let Some(other_site) = one.service.filter(|service| may_wait(one.state, service)) {
            let backends = self.backends_of(other_site).into_iter();
            names.extend(backends.filter(ServiceStep::may_keep_old_version).map(|backend| backend.name()));
        }
        names
    }
}

impl<'s> ServiceStep<'s> {
    pub fn name(&self) -> &'s str {
        &self.step.name
    }

    /// The service whose failure has kept or taken this one from its new version.
    pub fn culprit(&self) -> Option<&'s str> {
        self.step.ended_by().or((self.step.undo == Undo::Done).then(|| self.name()))
    }

    pub fn is_changing(&self) -> bool {
        self.step.is_pending()
            || self.step.state == StepState::Running
            || self.service.is_some_and(Service::is_in_update)
    }

    /// True while the service has no task that has run for `monitor`, and can still repair that by rolling back.
    pub fn is_in_passing_gap(&self, now_ms: u64) -> bool {
        let Some(service) = self.service.filter(|service| service.is_in_update()) else { return false };
        let is_up = |task: &Task| task.is_live() && task.has_recorded_monitor_run(&service.spec, now_ms);
        !self.state.tasks_of(&service.id).any(is_up) && Strategy::of(self.state, service).rolls_back
    }

    /// Data rolls back only on request, so the start of such a service is the best time for the gap of its site.
    pub fn may_keep_old_version(&self) -> bool {
        let Some(service) = self.service.filter(|_| !self.step.is_pending()) else {
            return self.is_changing();
        };
        let has_opened_data = has_worked(service)
            && has_begun(self.state, service)
            && shares_data(self.state, service, &service.spec, service.container());
        self.is_changing() && (!has_opened_data || Strategy::of(self.state, service).rolls_back)
    }

    /// A kept service may have failed in an earlier attempt of the same deploy.
    fn is_newer_than(&self, site: &Service) -> bool {
        let is_newer = |service: &Service| Some(service.version) > site.stable_version();
        self.step.state != StepState::Unchanged
            && (self.step.kind != StepKind::Keep || self.service.is_some_and(is_newer))
    }

    /// Nobody knows yet whether a new service will listen.
    fn may_be_called_by(&self, site: &Service) -> bool {
        let may_listen = |service: &Service| !has_worked(service) || self.state.has_listened(service);
        self.spec.is_some_and(|spec| !spec.mode.is_job() && checks_regressions(&spec.labels))
            && self
                .service
                .is_none_or(|service| may_listen(service) && self.state.may_site_call(site, service))
    }

    fn belongs_to(&self, other: &Self) -> bool {
        self.name() == other.name() || (self.step.group.is_some() && self.step.group == other.step.group)
    }

    /// True if the step waits for an operator, or for all steps before it.
    fn has_open_wait(&self) -> bool {
        self.step.state == StepState::Postponed || self.service.is_some_and(Service::awaits_promotion)
    }
}
