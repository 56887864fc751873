//! Decides what the `rechecks` of its sites mean for a new version of a backend.
//!
//! If a site breaks while old tasks remain, those get the traffic back, and the new ones try again later. That costs visitors a second each
//! time, gives a program time to warm up, and forgives an error that had another cause.

use crate::rechecks::{Witness, witnesses};
use crate::site_findings::{LAST_TRY_MS, POLL_MS, SiteFindings, WATCH_MS};
use crate::slots::ServiceView;
use crate::strategy::Strategy;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Revision, ServiceId, SiteFailure, Task};
use swarm_services::ProbeFailure;

/// Reports lag behind a switch of the traffic, so each version gets this long to repair a site. It is also the pause before the second try.
const TURN_MS: u64 = 5_000;
/// The time for a site's first report. Its new version may need the new tasks, so they keep the traffic until then.
const REPORT_MS: u64 = 1_500;
/// The longest wait for old tasks that may still have connections.
const EXIT_MS: u64 = 15_000;
const PAUSED_POLL_MS: u64 = 2_000;

/// Times are from the leader's steady clock. A new leader begins the trial again.
#[derive(Debug, Clone, Default)]
pub struct SiteTrial {
    container: Revision,
    /// The pages that the update of another stack had broken before this one began.
    foreign_pages: BTreeSet<String>,
    first_failure_ms: Option<u64>,
    unheard_since_ms: Option<u64>,
    withdrawal: Option<Withdrawal>,
    /// A site was failing when the last withdrawal ended. Until this time, that may be the old version's fault.
    grace_until_ms: Option<u64>,
    /// Since when this traffic has caused no failure.
    clear: Option<(Traffic, u64)>,
}

#[derive(Debug, Clone, Copy)]
struct Withdrawal {
    since_ms: u64,
    until_ms: u64,
}

/// The running tasks of the service.
#[derive(Debug, Clone)]
struct Traffic {
    new_tasks: usize,
    /// The versions of the sites that get visitors.
    callers: Vec<(ServiceId, Revision)>,
    /// Old tasks could take the traffic back.
    can_withdraw: bool,
    /// A new task shares its slot with an old one that is not the fallback.
    is_shared: bool,
    /// A proxy that keeps its connections may not have tried the new tasks yet, and nothing else has.
    may_bypass_new: bool,
}

impl SiteTrial {
    pub fn observe(&mut self, view: &ServiceView<'_>, now_ms: u64) -> SiteFindings {
        let ServiceView { state, service, .. } = *view;
        let witnesses = witnesses(state, service);
        if witnesses.is_empty() {
            *self = Self::default();
            return SiteFindings::default();
        }
        if self.container != service.container() {
            *self = Self {
                container: service.container(),
                foreign_pages: foreign_pages(view, &witnesses),
                ..Self::default()
            };
        }
        let traffic = Traffic::of(view, &witnesses);
        let failure = self.follow(view, &witnesses, &traffic, now_ms);
        let is_heard = witnesses.iter().all(|witness| witness.is_heard(state));
        self.unheard_since_ms = (!is_heard).then(|| self.unheard_since_ms.unwrap_or(now_ms));
        let is_silent = self.unheard_since_ms.is_some_and(|since_ms| now_ms >= since_ms + REPORT_MS);
        self.clear.take_if(|_| !is_heard || witnesses.iter().any(Witness::has_unchecked_version));
        SiteFindings {
            due_in_ms: Some(if service.is_in_update() { POLL_MS } else { PAUSED_POLL_MS }),
            changes: witnesses.iter().flat_map(Witness::begin_rechecks).collect(),
            awaits_report: !is_heard && service.is_in_update(),
            is_withdrawn: self.withdrawal.is_some() || (is_silent && traffic.can_withdraw),
            is_unproven: traffic.new_tasks > 0 && !self.has_been_clear_for(WATCH_MS, now_ms),
            awaits_exits: traffic.may_bypass_new && !self.has_been_clear_for(WATCH_MS + EXIT_MS, now_ms),
            failure,
            ..SiteFindings::default()
        }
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
        self.end_withdrawal(witnesses, traffic, broken.is_some(), now_ms);
        self.watch(traffic, broken.is_some(), now_ms);
        let is_excused =
            broken.as_ref().is_some_and(|(witness, _)| witness.lacks_other_backend(state, service));
        if is_excused || self.has_been_clear_for(WATCH_MS, now_ms) {
            self.first_failure_ms = None;
        }
        let is_trying = traffic.new_tasks > 0 && self.withdrawal.is_none() && self.grace_until_ms.is_none();
        let (witness, failure) = broken.filter(|_| is_trying && !is_excused)?;
        let first_ms = *self.first_failure_ms.get_or_insert(now_ms);
        let limit_ms = if traffic.can_withdraw { LAST_TRY_MS } else { limit_ms(&failure) };
        if now_ms >= first_ms + limit_ms && !witness.is_starting() {
            return Some(witness.describe(&failure));
        }
        if traffic.can_withdraw {
            self.withdrawal = Some(Withdrawal::new(first_ms, now_ms));
        }
        None
    }

    fn own_failure(&self, witness: &Witness<'_>) -> Option<SiteFailure> {
        witness.failures().into_iter().find(|failure| !self.foreign_pages.contains(&failure.page))
    }

    /// While a site works with neither version, they take turns. It may be starting, and need either one to become ready.
    fn end_withdrawal(
        &mut self,
        witnesses: &[Witness<'_>],
        traffic: &Traffic,
        is_site_broken: bool,
        now_ms: u64,
    ) {
        if self.withdrawal.is_some_and(|one| !traffic.can_withdraw || !one.lasts(is_site_broken, now_ms)) {
            self.withdrawal = None;
            self.grace_until_ms = Some(now_ms + TURN_MS);
        }
        // A site's fallback counts, because it may be the version that works with the new tasks.
        let mut reported = witnesses.iter().flat_map(Witness::reported_failures);
        let is_any_failing =
            is_site_broken || reported.any(|failure| !self.foreign_pages.contains(&failure.page));
        self.grace_until_ms.take_if(|until_ms| now_ms >= *until_ms || !is_any_failing);
    }

    /// The watch begins again whenever the new tasks get more of the traffic, or other callers.
    fn watch(&mut self, traffic: &Traffic, is_site_broken: bool, now_ms: u64) {
        let is_clear = !is_site_broken && self.withdrawal.is_none() && !traffic.is_shared;
        let unchanged = self.clear.take().filter(|(seen, _)| seen.is_like(traffic));
        self.clear = is_clear.then(|| unchanged.unwrap_or_else(|| (traffic.clone(), now_ms)));
    }

    fn has_been_clear_for(&self, duration_ms: u64, now_ms: u64) -> bool {
        self.clear.as_ref().is_some_and(|(_, since_ms)| now_ms >= since_ms + duration_ms)
    }
}

impl Withdrawal {
    fn new(first_failure_ms: u64, now_ms: u64) -> Self {
        let next_try_ms = if now_ms == first_failure_ms { now_ms } else { first_failure_ms + LAST_TRY_MS };
        Self { since_ms: now_ms, until_ms: next_try_ms.max(now_ms + TURN_MS) }
    }

    fn lasts(self, is_site_broken: bool, now_ms: u64) -> bool {
        let is_futile = is_site_broken && now_ms >= self.since_ms + TURN_MS;
        now_ms < self.until_ms && !is_futile
    }
}

impl Traffic {
    fn of(view: &ServiceView<'_>, witnesses: &[Witness<'_>]) -> Self {
        let service = view.service;
        let is_new = |task: &Task| service.container_of(task.version) == service.container();
        let serves = |task: &Task| task.is_running() && !view.is_lost(task);
        let switched = view.wanted.iter().filter(|slot| slot.live().any(|task| serves(task) && is_new(task)));
        let running =
            switched.clone().flat_map(|slot| slot.tasks.iter().copied()).filter(|task| serves(task));
        let (new, old): (Vec<&Task>, Vec<&Task>) = running.partition(|task| is_new(task));
        let is_checked =
            |task: &&Task| task.status.start.has_health_check || task.status.start.serves.has_responded();
        let callers = witnesses.iter().flat_map(Witness::reached);
        Self {
            new_tasks: switched.count(),
            callers: callers.map(|task| (task.service, task.version)).collect(),
            can_withdraw: old.iter().any(|task| task.wanted)
                && service.is_in_update()
                && Strategy::of(view.state, service).is_side_by_side,
            is_shared: old.iter().any(|task| task.wanted && !task.is_fallback),
            may_bypass_new: !service.spec.is_site() && !old.is_empty() && !new.iter().any(is_checked),
        }
    }

    fn is_like(&self, other: &Self) -> bool {
        self.new_tasks == other.new_tasks
            && self.callers == other.callers
            && self.may_bypass_new == other.may_bypass_new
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
