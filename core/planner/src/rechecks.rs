//! Chooses the sites that are probed again while a service behind them is updated, and reads their reports. `site_trial` and
//! `joint_update` draw the conclusions.
//!
//! A node cannot ask a program such as php-fpm whether it works, but it can ask the web server in front of it. The plan of the updated
//! service begins these rechecks, and that of the site ends them.

use crate::presence::Presence;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{FailureAction, REGRESSION_CHECK_LABEL, Recheck, Service, SiteFailure, Task};
use swarm_services::{checks_regressions, is_same_container};
use swarm_state::{Command, ServiceChange, State, TaskChange};

/// Bounds the requests that one update causes on a network with many sites.
const MAX_SITES: usize = 16;
/// With fewer failures, a task may only have waited for another service to start.
const CRASH_LOOP: u32 = 3;

pub struct Witness<'s> {
    pub site: &'s Service,
    /// One running task of each version. Empty if the site has gone down, which its backend may have caused.
    tasks: Vec<&'s Task>,
}

impl<'s> Witness<'s> {
    /// The sites of the backend's own stack come first.
    fn all_for(state: &'s State, backend: &Service) -> Vec<Self> {
        let sites = state.services().filter(|site| checks_regressions(&site.spec.labels));
        let callers = sites.filter(|site| state.may_site_call(site, backend));
        let mut all = Vec::from_iter(callers.filter_map(|site| Self::of(state, site, backend)));
        all.sort_by_key(|witness| witness.site.stack != backend.stack);
        all.truncate(MAX_SITES);
        all
    }

    fn of(state: &'s State, site: &'s Service, backend: &Service) -> Option<Self> {
        let live = Vec::from_iter(state.tasks_of(&site.id).filter(|task| task.is_live()));
        if !live.iter().any(|task| task.is_running()) {
            return has_gone_down(state, site, backend).then(|| Self { site, tasks: Vec::new() });
        }
        // A task remains while its node is away, or an election would end the trial.
        let can_report = |task: &Task| task.is_rechecked || is_reliable(state, task);
        let is_able = |task: &&Task| task.is_running() && can_report(task);
        let mut able = Vec::from_iter(live.into_iter().filter(is_able));
        // The last one of each version remains.
        able.sort_by_key(|task| task.is_rechecked);
        let by_version = BTreeMap::from_iter(able.into_iter().map(|task| (task.version, task)));
        (!by_version.is_empty()).then(|| Self { site, tasks: by_version.into_values().collect() })
    }

    /// A site that is rechecked while its own update is open.
    pub fn of_own_update(state: &'s State, site: &'s Service) -> Option<Self> {
        let is_rechecked = has_open_update(site) && state.tasks_of(&site.id).any(|task| task.is_rechecked);
        is_rechecked.then(|| Self::of(state, site, site)).flatten()
    }

    /// Returns the site's current version, and the others.
    pub fn split_by_version(&self) -> (Self, Self) {
        let (new, old) = self.tasks.iter().partition(|task| task.version == self.site.version);
        (Self { site: self.site, tasks: new }, Self { site: self.site, tasks: old })
    }

    pub fn begin_rechecks(&self) -> impl Iterator<Item = TaskChange> {
        let idle = self.tasks.iter().filter(|task| !task.is_rechecked);
        idle.map(|task| TaskChange::SetRechecked(task.id, true))
    }

    /// True if the leader would learn of a failure.
    pub fn is_heard(&self, state: &State) -> bool {
        let reports = |task: &&Task| report(task).is_some() && is_connected(state, task);
        self.tasks.is_empty() || self.tasks.iter().any(reports)
    }

    /// True if visitors reach a version whose first report is still due.
    pub fn has_unchecked_version(&self) -> bool {
        self.reached().any(|task| report(task).is_none())
    }

    pub fn failures(&self) -> Vec<SiteFailure> {
        if self.tasks.is_empty() {
            return Vec::from([SiteFailure { page: self.site.spec.name.to_string(), status: None }]);
        }
        self.reached().filter_map(report).flat_map(|recheck| recheck.failures.clone()).collect()
    }

    /// Visitors do not reach a fallback, which may not fit the new backend.
    pub fn reached(&self) -> impl Iterator<Item = &'s Task> {
        self.tasks.iter().copied().filter(|task| !task.is_fallback)
    }

    /// Also those of a fallback.
    pub fn reported_failures(&self) -> impl Iterator<Item = &'s SiteFailure> {
        self.tasks.iter().copied().filter_map(report).flat_map(|recheck| &recheck.failures)
    }

    pub fn serves(&self, page: &str) -> bool {
        self.tasks.iter().copied().filter_map(report).any(|recheck| {
            recheck.pages.iter().any(|one| one == page) && recheck.failures.iter().all(|one| one.page != page)
        })
    }

    /// Has no colon, which would hide the rest from viewers.
    pub fn describe(&self, failure: &SiteFailure) -> String {
        let site = &self.site.spec.name;
        format!(
            "errors in the site {site} ({failure}, unlike before); if this is intended, set the service label {REGRESSION_CHECK_LABEL}=false"
        )
    }

    /// True if the site is rechecked for another stack too, as a shared proxy may be.
    pub fn serves_other_update(&self, state: &State, backend: &Service) -> bool {
        let mut others = state.services().filter(|other| other.stack != backend.stack);
        others.any(|other| replaces_stable_container(other) && state.may_site_call(self.site, other))
    }

    /// True if the site is down for its own update, which has its own time limits.
    pub fn is_starting(&self) -> bool {
        self.tasks.is_empty() && self.site.is_in_update()
    }

    /// True if the update of another service explains a failure, because it has no running task for the moment.
    pub fn lacks_other_backend(&self, state: &State, backend: &Service) -> bool {
        let is_in_gap = |other: &Service| {
            let is_changing = |task: &Task| task.is_stopping() || (task.is_live() && !task.is_held);
            state.tasks_of(&other.id).any(is_changing)
                && !state.tasks_of(&other.id).any(|task| task.is_live() && task.is_running())
        };
        let mut others = state.services().filter(|other| other.id != backend.id && other.is_in_update());
        others.any(|other| is_in_gap(other) && state.may_site_call(self.site, other))
    }

    /// True if a release has yet to replace the site or another service behind it. That may end a failure, and is checked itself.
    pub fn awaits_other_update(&self, state: &State, backend: &Service) -> bool {
        let is_checked = |other: &Service| {
            other.id == self.site.id
                || (needs_witnesses(state, other) && state.may_site_call(self.site, other))
        };
        let mut others =
            state.services().filter(|other| other.id != backend.id && other.stack == backend.stack);
        others.any(|other| will_be_replaced(state, other) && is_checked(other))
    }
}

pub fn report(task: &Task) -> Option<&Recheck> {
    task.status.start.recheck.as_ref().filter(|_| task.is_rechecked)
}

/// For a site without a running task. It may have failed during its recheck, or its new version may not work with the backend's.
fn has_gone_down(state: &State, site: &Service, backend: &Service) -> bool {
    let current = || state.tasks_of(&site.id).filter(|task| task.version == site.version);
    let is_replaced = site.is_in_update() && !site.is_gated() && site.stack == backend.stack;
    let has_duties = |task: &Task| task.is_live() && task.must_serve.has_responded();
    (current().any(|task| task.is_rechecked) && current().any(Task::is_live))
        || (is_replaced && current().any(has_duties))
}

/// The next crash of a task that keeps crashing would be blamed on the backend.
fn is_reliable(state: &State, task: &Task) -> bool {
    task.status.start.serves.has_responded() && task.status.failures < CRASH_LOOP && is_connected(state, task)
}

fn is_connected(state: &State, task: &Task) -> bool {
    state.node(&task.node).is_some_and(|node| Presence::recorded(state, node).is_present())
}

/// A service with a route gets the visitors' requests as its own probe. Canaries are judged by whoever promotes them.
fn needs_witnesses(state: &State, service: &Service) -> bool {
    service.spec.route_ports().is_empty()
        && service.spec.canaries == 0
        && service.spec.update.on_failure != FailureAction::Continue
        && checks_regressions(&service.spec.labels)
        && state.has_visitors(service)
}

/// True if a site could tell whether an update of the service works.
pub fn has_witness(state: &State, service: &Service) -> bool {
    needs_witnesses(state, service) && !Witness::all_for(state, service).is_empty()
}

/// The sites that have to keep working for the service's unfinished update to succeed.
pub fn witnesses<'s>(state: &'s State, service: &Service) -> Vec<Witness<'s>> {
    let is_checked = replaces_stable_container(service) && needs_witnesses(state, service);
    if is_checked { Witness::all_for(state, service) } else { Vec::new() }
}

/// The services of its own stack whose updates the site has to judge.
pub fn backends_of<'s>(state: &'s State, site: &'s Service) -> impl Iterator<Item = &'s Service> {
    let own = state.services().filter(|other| other.stack == site.stack);
    own.filter(|other| state.may_site_call(site, other) && needs_witnesses(state, other))
}

/// True if a new task runs beside the old one of its slot, which may get the traffic back.
pub fn is_on_trial(state: &State, backend: &Service) -> bool {
    let runs = |task: &&Task| task.is_live() && task.is_running();
    let has_predecessor = |new: &Task| {
        state.tasks_in(&backend.id, new.slot_id()).filter(runs).any(|task| task.version != new.version)
    };
    has_open_update(backend) && state.tasks_of(&backend.id).filter(runs).any(has_predecessor)
}

/// A site that has stopped working during the service's unfinished update.
pub fn broken_site<'s>(state: &'s State, service: &Service) -> Option<(&'s Service, SiteFailure)> {
    witnesses(state, service)
        .into_iter()
        .find_map(|witness| Some((witness.site, witness.failures().into_iter().next()?)))
}

/// Ends the rechecks of a site's tasks, or returns `None` if they have to continue. They last for a whole release, so that a later step
/// still knows what worked before the first.
pub fn end_rechecks(state: &State, site: &Service) -> Option<Vec<TaskChange>> {
    let rechecked = state.tasks_of(&site.id).filter(|task| task.is_rechecked);
    let changes = Vec::from_iter(rechecked.map(|task| TaskChange::SetRechecked(task.id, false)));
    let is_changing = |other: &Service| {
        replaces_stable_container(other)
            || state.release_involving(other).is_some_and(|(_, run)| run.wait.is_none())
    };
    let needs_them = |other: &Service| {
        is_changing(other) && state.may_site_call(site, other) && needs_witnesses(state, other)
    };
    (changes.is_empty() || !(has_open_update(site) || state.services().any(needs_them))).then_some(changes)
}

pub fn has_open_update(service: &Service) -> bool {
    service.is_in_update() && replaces_stable_container(service)
}

/// A paused update counts, because its version would otherwise become the stable one. A rollback has nothing to prove.
fn replaces_stable_container(service: &Service) -> bool {
    service.replaced_version().is_some_and(|stable| service.container_of(stable) != service.container())
}

/// True if the open release has a new container for the service, which may not start yet.
fn will_be_replaced(state: &State, service: &Service) -> bool {
    let Some((_, run)) = state.release_involving(service) else { return false };
    let staged = state.stage(&run.stage).into_iter().flat_map(|stage| &stage.steps);
    let mut pending = run.steps.iter().zip(staged).filter(|(step, _)| step.is_pending());
    (service.is_in_update() && service.is_gated())
        || pending
            .any(|(_, staged)| staged.command.as_ref().is_some_and(|command| replaces(command, service)))
}

fn replaces(command: &Command, service: &Service) -> bool {
    let Command::UpdateService(update) = command else { return false };
    update.service == service.id
        && matches!(&update.change, ServiceChange::To(spec) if !is_same_container(spec, &service.spec))
}
