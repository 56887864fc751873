//! Evaluates the current version of a service: it completes a rollout, pauses it or rolls it back, and marks a version as stable.

use crate::counts::finished_slots;
use crate::gate::is_step_running;
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::revival::revival;
use crate::side_by_side::trial_left_ms;
use crate::slots::{ServiceView, SlotView};
use crate::status::SlotStatus;
use crate::steps::Steps;
use crate::strategy::Strategy;
use crate::timers::{Progress, Timers};
use alloc::format;
use alloc::string::String;
use swarm_model::{FailureAction, Revision, RolloutCause, ServiceMode, SlotResult};
use swarm_state::Verdict;

/// A rollout that makes no progress for this time has failed.
const PROGRESS_MS: u64 = 10 * 60_000;
/// The shorter limit if no node of the cluster matches the placement rules. That is a mistake, unless a node is about to get its label.
const NO_MATCH_MS: u64 = 60_000;
/// `UpdateRules::accepted_failures` counts millionths of a service's tasks.
const MILLION: usize = 1_000_000;

#[derive(Default)]
pub struct Judgment {
    /// With the cause of a failure.
    pub verdict: Option<(Verdict, Option<RolloutCause>)>,
    pub due_in_ms: Option<u64>,
}

impl From<Verdict> for Judgment {
    fn from(verdict: Verdict) -> Self {
        Self { verdict: Some((verdict, None)), due_in_ms: None }
    }
}

/// The statuses of all slots.
#[derive(Default)]
struct Tally<'s> {
    stable: usize,
    failed: usize,
    /// Open or blocked.
    open: usize,
    last_report: Revision,
    blocked: Option<&'s Blocked>,
    skipped: Option<&'s Blocked>,
}

impl<'s> Tally<'s> {
    fn of(statuses: &'s [SlotStatus]) -> Self {
        let mut tally = Self::default();
        for status in statuses {
            match status {
                SlotStatus::Stable => tally.stable += 1,
                SlotStatus::Failed => tally.failed += 1,
                SlotStatus::Open(reported) => {
                    tally.open += 1;
                    tally.last_report = tally.last_report.max(*reported);
                }
                SlotStatus::Blocked(blocked) => {
                    tally.open += 1;
                    tally.blocked = tally.blocked.or(Some(blocked));
                }
                SlotStatus::Skipped(blocked) => tally.skipped = tally.skipped.or(Some(blocked)),
                SlotStatus::HeldBack => {}
            }
        }
        tally
    }
}

pub fn judge(view: &ServiceView<'_>, steps: &Steps<'_>, timers: &mut Timers) -> Judgment {
    let (service, tally) = (view.service, Tally::of(&steps.statuses));
    if !service.is_in_update() {
        timers.reset_stall();
        let is_stable = !service.is_good && !service.is_gated() && has_succeeded(view, &tally);
        return if is_stable { Verdict::Good.into() } else { Judgment::default() };
    }
    if let Some(failure) = service.hook_failure() {
        return fail(view, RolloutCause::HookFailed, format!("an error: {}", failure.error));
    }
    let rules = service.update_rules();
    let accepted_failures = (rules.accepted_failures as usize).saturating_mul(steps.statuses.len()) / MILLION;
    if tally.failed > accepted_failures && rules.on_failure != FailureAction::Continue {
        return fail(view, RolloutCause::TaskFailed, first_failure(view));
    }
    if let Some(reason) = &timers.site_findings().failure {
        return fail(view, RolloutCause::TaskFailed, reason.clone());
    }
    let is_on_trial = || rolls_back(view) && Strategy::of(view.state, service).is_side_by_side;
    let trial_left_ms = trial_left_ms(view).filter(|_| is_on_trial());
    if trial_left_ms == Some(0) {
        let reason = "the loss of the last running task's node before a new task was ready";
        return fail(view, RolloutCause::NoProgress, reason.into());
    }
    let judgment = match service.is_gated() {
        true => judge_at_gate(view, steps, &tally, timers),
        false => judge_all_slots(view, steps, &tally, timers),
    };
    Judgment { due_in_ms: judgment.due_in_ms.into_iter().chain(trial_left_ms).min(), ..judgment }
}

fn judge_all_slots(
    view: &ServiceView<'_>,
    steps: &Steps<'_>,
    tally: &Tally<'_>,
    timers: &mut Timers,
) -> Judgment {
    match tally {
        Tally { open: 0, .. } if timers.site_findings().awaits_exits => Judgment::default(),
        Tally { open: 0, stable: 1.., failed: 0, .. } => Verdict::Good.into(),
        Tally { open: 0, stable: 1.., .. } => Verdict::Accepted.into(),
        Tally { open: 0, failed: 1.., .. } => fail(view, RolloutCause::TaskFailed, first_failure(view)),
        // The service has no slot in which the version could run. Managers below `SLOTS_LEVEL` do not know `Untested`.
        Tally { open: 0, skipped: None, .. } if view.state.has_slots() => Verdict::Untested.into(),
        Tally { open: 0, skipped: None, .. } => Verdict::Accepted.into(),
        _ => judge_progress(view, steps, tally, timers),
    }
}

/// The tally has only the slots that may have the version already.
fn judge_at_gate(
    view: &ServiceView<'_>,
    steps: &Steps<'_>,
    tally: &Tally<'_>,
    timers: &mut Timers,
) -> Judgment {
    let service = view.service;
    // Without replicas, the hook runs when the service is scaled up.
    let awaits_hook = service.awaits_hook() && !view.wanted.is_empty();
    let is_promotable = service.promotable_since_ms().is_some();
    // A single slot keeps the stable version, so there is no canary to wait for.
    let needs_no_canary = view.wanted.len() <= 1
        && tally.skipped.is_none()
        && !view.surplus.iter().flat_map(SlotView::live).any(|task| service.is_canary(task));
    let is_settled = tally.open == 0 && (tally.stable > 0 || is_promotable || needs_no_canary);
    match tally {
        Tally { open: 0, stable: 0, failed: 1.., .. } if !is_step_running(view) => {
            fail(view, RolloutCause::TaskFailed, first_failure(view))
        }
        _ if awaits_hook || !is_settled => judge_progress(view, steps, tally, timers),
        _ if !service.awaits_promotion() => Verdict::Untested.into(),
        _ if !is_promotable => Verdict::CanariesStable.into(),
        _ => {
            timers.reset_stall();
            Judgment::default()
        }
    }
}

/// True if a job has completed, or if all slots of any other service are stable. Applies outside of a rollout.
fn has_succeeded(view: &ServiceView<'_>, tally: &Tally<'_>) -> bool {
    let service = view.service;
    match service.spec.mode {
        ServiceMode::ReplicatedJob { completions, .. } => {
            completions > 0
                && finished_slots(view.state, service, SlotResult::Completed).len() >= completions as usize
        }
        ServiceMode::GlobalJob => {
            let has_completed =
                |slot: &SlotView<'_>| slot.result(service, service.version) == Some(SlotResult::Completed);
            !view.wanted.is_empty() && view.wanted.iter().all(has_completed)
        }
        ServiceMode::Replicated { .. } | ServiceMode::Global => {
            tally.stable > 0 && tally.open + tally.failed == 0
        }
    }
}

/// Fails a rollout that has stalled for too long.
fn judge_progress(
    view: &ServiceView<'_>,
    steps: &Steps<'_>,
    tally: &Tally<'_>,
    timers: &mut Timers,
) -> Judgment {
    let has_only_skipped_slots_left = tally.open == 0;
    let blocked = if has_only_skipped_slots_left { tally.skipped } else { tally.blocked };
    // These waits end by themselves, or when an operator brings a node back.
    let awaits_nodes = has_only_skipped_slots_left
        && blocked
            .is_some_and(|blocked| matches!(blocked.prospect, Prospect::Soon | Prospect::NodeUnavailable));
    let is_delayed = steps.waiting.iter().any(|waiting| waiting.cause.is_delay());
    let awaits_release = view.service.awaits_start() && view.state.release_involving(view.service).is_some();
    let is_waiting = awaits_nodes
        || awaits_release
        || is_delayed
        || is_step_running(view)
        || view.is_any_stopping()
        || steps.due_in_ms.is_some();
    let is_stalled = !is_waiting;
    let progress =
        Progress { service: view.service.revision, open_slots: tally.open, last_report: tally.last_report };
    let stalled_ms = if is_stalled {
        timers.stalled_for(progress)
    } else {
        timers.reset_stall();
        0
    };
    let (limit_ms, cause, reason) = match blocked {
        Some(Blocked { prospect: Prospect::NoMatch, reason, .. }) => {
            (NO_MATCH_MS, RolloutCause::NoSuitableNode, reason.clone())
        }
        Some(Blocked { reason, .. }) => {
            (PROGRESS_MS, RolloutCause::NoSuitableNode, format!("no progress for ten minutes: {reason}"))
        }
        None => (
            PROGRESS_MS,
            RolloutCause::NoProgress,
            format!("no progress for ten minutes: {}", why_not_running(view, steps)),
        ),
    };
    match limit_ms.saturating_sub(stalled_ms) {
        0 => fail(view, cause, reason),
        left_ms => Judgment { verdict: None, due_in_ms: is_stalled.then_some(left_ms) },
    }
}

/// A rollback is never rolled back.
fn rolls_back(view: &ServiceView<'_>) -> bool {
    let is_update = view.service.update.is_some() && !view.service.is_going_back();
    is_update && Strategy::of(view.state, view.service).rolls_back
}

fn fail(view: &ServiceView<'_>, cause: RolloutCause, reason: String) -> Judgment {
    let verdict = if rolls_back(view) { roll_back(view, reason) } else { Verdict::Pause(reason) };
    Judgment { verdict: Some((verdict, Some(cause))), due_in_ms: None }
}

/// The last stable version may be older than a deploy that gave its volume to another service.
fn roll_back(view: &ServiceView<'_>, reason: String) -> Verdict {
    let is_rollback = true;
    let stable = view.service.previous.as_ref();
    match stable.map(|stable| revival(view.state, view.service, &stable.spec, is_rollback).check()) {
        Some(Err(conflict)) => Verdict::Pause(format!("{reason}; there is no way back: {conflict}")),
        Some(Ok(_)) | None => Verdict::RollBack(reason),
    }
}

/// Describes the first failure that a slot has recorded. The message begins like Docker's.
fn first_failure(view: &ServiceView<'_>) -> String {
    let Some(failure) =
        view.wanted.iter().chain(&view.surplus).find_map(|slot| slot.record.as_ref()?.failure.as_ref())
    else {
        return "failure or early termination of a task".into();
    };
    let host = view.state.node(&failure.node).map_or("a removed node", |node| node.hostname.as_str());
    format!("failure or early termination of task {} on {host}: {}", failure.task, failure.description)
}

fn why_not_running<'s>(view: &ServiceView<'s>, steps: &'s Steps<'_>) -> &'s str {
    let new_tasks =
        view.wanted.iter().flat_map(SlotView::live).filter(|task| task.version == view.service.version);
    let waiting = steps.waiting.iter().filter(|waiting| waiting.cause != WaitCause::Gate);
    let mut reasons =
        waiting.map(|waiting| &waiting.reason).chain(new_tasks.map(|task| &task.status.message));
    reasons.find(|reason| !reason.is_empty()).map_or("its tasks do not run", String::as_str)
}
