//! Decides what the `rechecks` of its sites mean for a new version of a backend.
//!
//! If a site breaks while old tasks remain, those get the traffic back, and the new ones try again later. That costs visitors a second each
//! time, gives a program time to warm up, and forgives an error that had another cause.

use crate::rechecks::{Witness, witnesses};
use crate::slots::ServiceView;
use crate::strategy::Strategy;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{REGRESSION_CHECK_LABEL, Revision, SiteFailure, Task};
use swarm_services::ProbeFailure;
use swarm_state::TaskChange;

/// The sites have to work for this long with only the new tasks.
const WATCH_MS: u64 = 5_000;
/// The pause before the second try. A site that has not recovered by then is no better off with the old tasks.
const FIRST_PAUSE_MS: u64 = 5_000;
/// The time from the first failure to the last try.
const LAST_TRY_MS: u64 = 45_000;
/// The longest wait for old tasks that may still have connections.
const EXIT_MS: u64 = 15_000;
/// No event tells a service of a site's report.
const POLL_MS: u64 = 100;
const PAUSED_POLL_MS: u64 = 2_000;

/// Times are from the leader's steady clock. A new leader begins the trial again.
#[derive(Debug, Clone, Default)]
pub struct SiteTrial {
    container: Revision,
    /// The pages that the update of another stack had broken before this one began.
    foreign_pages: BTreeSet<String>,
    first_failure_ms: Option<u64>,
    was_failing: bool,
    withdrawal: Option<Withdrawal>,
    /// Since when this traffic has caused no failure.
    clear: Option<(Traffic, u64)>,
    pub findings: SiteFindings,
}

#[derive(Debug, Clone, Copy)]
struct Withdrawal {
    since_ms: u64,
    until_ms: u64,
}

/// The default is for an update that no site can judge.
#[derive(Debug, Clone, Default)]
pub struct SiteFindings {
    pub due_in_ms: Option<u64>,
    pub changes: Vec<TaskChange>,
    /// Some site has yet to say what works, so the old tasks stay untouched.
    pub awaits_report: bool,
    /// The new tasks are the fallback of the old ones.
    pub is_withdrawn: bool,
    /// No new task is stable yet.
    pub is_unproven: bool,
    /// The old tasks may stop, but the rollout has to stay open.
    pub awaits_exits: bool,
    /// Why the version has failed.
    pub failure: Option<String>,
}

/// The running tasks of the service.
#[derive(Debug, Clone, Copy)]
struct Traffic {
    new_tasks: usize,
    /// Old tasks could take the traffic back.
    can_withdraw: bool,
    /// A new task shares its slot with an old one that is not the fallback.
    is_shared: bool,
    /// A proxy that keeps its connections may not have tried the new tasks yet, and nothing else has.
    may_bypass_new: bool,
}

impl SiteTrial {
    pub fn observe(&mut self, view: &ServiceView<'_>, now_ms: u64) {
        let ServiceView { state, service, .. } = *view;
        let witnesses = witnesses(state, service);
        if witnesses.is_empty() {
            *self = Self::default();
            return;
        }
        if self.container != service.container() {
            *self = Self {
                container: service.container(),
                foreign_pages: foreign_pages(view, &witnesses),
                ..Self::default()
            };
        }
        let traffic = Traffic::of(view);
        let failure = self.follow(view, &witnesses, &traffic, now_ms);
        let is_heard = witnesses.iter().all(|witness| witness.is_heard(state));
        self.clear = self.clear.filter(|_| is_heard);
        self.findings = SiteFindings {
            due_in_ms: Some(if service.is_in_update() { POLL_MS } else { PAUSED_POLL_MS }),
            changes: witnesses.iter().flat_map(Witness::begin_rechecks).collect(),
            awaits_report: !is_heard && service.is_in_update(),
            is_withdrawn: self.withdrawal.is_some() || (!is_heard && traffic.can_withdraw),
            is_unproven: traffic.new_tasks > 0 && !self.has_been_clear_for(WATCH_MS, now_ms),
            awaits_exits: traffic.may_bypass_new && !self.has_been_clear_for(WATCH_MS + EXIT_MS, now_ms),
            failure,
        };
    }

    /// Returns the reason once the version has failed.
    fn follow(
        &mut self,
        view: &ServiceView<'_>,
        witnesses: &[Witness<'_>],
        traffic: &Traffic,
        now_ms: u64,
    ) -> Option<String> {
        let ServiceView { state, service, .. } = *view;
        // A pause would keep the rest of the release from repairing the site, as after a database has got a new password.
        let counts = |witness: &Witness<'_>| {
            Strategy::of(state, service).rolls_back || !witness.awaits_other_update(state, service)
        };
        let mut failing = witnesses.iter().filter_map(|witness| Some((witness, self.own_failure(witness)?)));
        let broken = failing.find(|(witness, _)| counts(witness));
        self.watch(traffic, broken.is_some(), now_ms);
        let is_excused =
            broken.as_ref().is_some_and(|(witness, _)| witness.lacks_other_backend(state, service));
        if is_excused || self.has_been_clear_for(WATCH_MS, now_ms) {
            self.first_failure_ms = None;
        }
        let blamed = broken.filter(|_| !is_excused);
        let was_failing = core::mem::replace(&mut self.was_failing, blamed.is_some());
        let (witness, failure) = blamed.filter(|_| traffic.new_tasks > 0 && self.withdrawal.is_none())?;
        let first_ms = *self.first_failure_ms.get_or_insert(now_ms);
        let limit_ms = if traffic.can_withdraw { LAST_TRY_MS } else { limit_ms(&failure) };
        if now_ms >= first_ms + limit_ms && !witness.is_starting() {
            return Some(describe(witness, &failure));
        }
        if traffic.can_withdraw && !was_failing {
            self.withdrawal = Some(Withdrawal::new(first_ms, now_ms));
        }
        None
    }

    fn own_failure(&self, witness: &Witness<'_>) -> Option<SiteFailure> {
        witness.failures().into_iter().find(|failure| !self.foreign_pages.contains(&failure.page))
    }

    /// The watch begins again whenever the new tasks get more of the traffic.
    fn watch(&mut self, traffic: &Traffic, is_site_broken: bool, now_ms: u64) {
        self.withdrawal =
            self.withdrawal.filter(|one| traffic.can_withdraw && one.lasts(is_site_broken, now_ms));
        let is_clear = !is_site_broken && self.withdrawal.is_none() && !traffic.is_shared;
        let unchanged = self.clear.filter(|(seen, _)| seen.is_like(traffic));
        self.clear = is_clear.then(|| unchanged.unwrap_or((*traffic, now_ms)));
    }

    fn has_been_clear_for(&self, duration_ms: u64, now_ms: u64) -> bool {
        self.clear.is_some_and(|(_, since_ms)| now_ms >= since_ms + duration_ms)
    }
}

impl Withdrawal {
    fn new(first_failure_ms: u64, now_ms: u64) -> Self {
        let pause_ms = if now_ms == first_failure_ms { FIRST_PAUSE_MS } else { LAST_TRY_MS };
        Self { since_ms: now_ms, until_ms: first_failure_ms + pause_ms }
    }

    fn lasts(self, is_site_broken: bool, now_ms: u64) -> bool {
        let is_futile = is_site_broken && now_ms >= self.since_ms + FIRST_PAUSE_MS;
        now_ms < self.until_ms && !is_futile
    }
}

impl Traffic {
    fn of(view: &ServiceView<'_>) -> Self {
        let service = view.service;
        let is_new = |task: &Task| service.container_of(task.version) == service.container();
        let serves = |task: &Task| task.is_running() && !view.is_lost(task);
        let switched = view.wanted.iter().filter(|slot| slot.live().any(|task| serves(task) && is_new(task)));
        let running =
            switched.clone().flat_map(|slot| slot.tasks.iter().copied()).filter(|task| serves(task));
        let (new, old): (Vec<&Task>, Vec<&Task>) = running.partition(|task| is_new(task));
        let is_checked =
            |task: &&Task| task.status.start.has_health_check || task.status.start.serves.has_responded();
        Self {
            new_tasks: switched.count(),
            can_withdraw: old.iter().any(|task| task.wanted)
                && service.is_in_update()
                && Strategy::of(view.state, service).is_side_by_side,
            is_shared: old.iter().any(|task| task.wanted && !task.is_fallback),
            may_bypass_new: !service.spec.is_site() && !old.is_empty() && !new.iter().any(is_checked),
        }
    }

    fn is_like(&self, other: &Self) -> bool {
        self.new_tasks == other.new_tasks && self.may_bypass_new == other.may_bypass_new
    }
}

/// Empty for a new leader that finds the update under way.
fn foreign_pages(view: &ServiceView<'_>, witnesses: &[Witness<'_>]) -> BTreeSet<String> {
    let ServiceView { state, service, .. } = *view;
    let has_begun = state.tasks_of(&service.id).any(|task| task.version == service.version);
    let shared = witnesses.iter().filter(|witness| !has_begun && witness.serves_other_update(state, service));
    shared.flat_map(Witness::failures).map(|failure| failure.page).collect()
}

/// The time that a task would get for the same result of its own probe.
fn limit_ms(failure: &SiteFailure) -> u64 {
    let limit = failure.status.map_or(ProbeFailure::TimedOut, ProbeFailure::ServerError).limit();
    u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)
}

/// Has no colon, which would hide the rest from viewers.
fn describe(witness: &Witness<'_>, failure: &SiteFailure) -> String {
    let site = &witness.site.spec.name;
    format!(
        "errors in the site {site} ({failure}, unlike before); if this is intended, set the service label {REGRESSION_CHECK_LABEL}=false"
    )
}
