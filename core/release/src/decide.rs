//! Turns the standing of each step into actions, or into the verdict once there are none.

use crate::group::{Consequence, consequence};
use crate::handback::{FailedTransfer, failed_transfers};
use crate::health::{Health, STALL_MS, failure};
use crate::turn::{Standing, Turn, standings};
use crate::{Action, Patience, ServiceFacts, StackFacts};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    FailureCause, ReleaseResult, ReleaseStep, ReleaseWait, StepFailure, StepKind, StepState, Undo,
};

/// How long a release waits for a service that it has not changed, and that none of its steps needs.
const ADOPTED_MS: u64 = 30_000;
/// How long a release waits for the edge nodes to confirm its logins. A restart of a daemon takes less.
const LOGINS_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Take these in order, up to the first one that fails, and ask again.
    Act(Vec<Action>),
    /// Ask again after a change, or after a second.
    Watch,
    Wait(ReleaseWait),
    End(ReleaseResult),
}

/// `steady_ms` is from a clock that never jumps.
pub fn next(steps: &[ReleaseStep], facts: &StackFacts, patience: &mut Patience, steady_ms: u64) -> Next {
    if facts.is_scheduling_paused {
        *patience = Patience::default();
    }
    patience.advance(steady_ms);
    let all = standings(steps, facts);
    // Each kind of action can change the next kind, so one call returns only one kind.
    let mut actions = results(&all, patience);
    let transfers = failed_transfers(steps, facts);
    if actions.is_empty() {
        actions.extend(transfers.iter().flat_map(FailedTransfer::actions));
    }
    if actions.is_empty() {
        let others =
            all.iter().filter(|standing| !transfers.iter().any(|failed| failed.includes(standing.index)));
        actions.extend(others.filter_map(|standing| with_group(steps, standing)));
    }
    if actions.is_empty() {
        let due =
            all.iter().filter(|standing| standing.step.is_pending() && matches!(standing.turn, Turn::Now));
        actions.extend(due.map(|standing| Action::Take(standing.index)));
    }
    if !actions.is_empty() {
        Next::Act(actions)
    } else if transfers.is_empty() && !all.iter().any(is_busy) {
        verdict(&all, facts, patience)
    } else if facts.is_scheduling_paused {
        Next::Wait(ReleaseWait::SchedulingPaused)
    } else {
        Next::Watch
    }
}

/// The changes were validated in their order, so one that is ahead of it may only lack an earlier one.
pub fn after_rejection(steps: &[ReleaseStep], index: usize, reason: String) -> StepState {
    if steps.iter().take(index).any(ReleaseStep::is_pending) {
        return StepState::Postponed;
    }
    StepState::Failed(StepFailure {
        details: reason,
        ..failure(FailureCause::Rejected, "the change was rejected")
    })
}

fn results(all: &[Standing<'_>], patience: &mut Patience) -> Vec<Action> {
    let has_own_change = all.iter().any(|standing| standing.step.kind != StepKind::Keep);
    let is_any_awaited =
        all.iter().filter_map(|standing| standing.service).any(|service| service.awaits_backend);
    let may_leave = has_own_change && !is_any_awaited && patience.age_ms() >= ADOPTED_MS;
    let mut actions = Vec::new();
    for standing in all {
        let state = match (&standing.health, &standing.turn) {
            (Some(Health::Done), _) => Some(StepState::Done),
            (Some(Health::Failed(failure)), _) => Some(StepState::Failed(failure.clone())),
            (Some(Health::Working(_)), _)
                if may_leave && is_bystander(standing) && !is_needed(standing, all) =>
            {
                Some(StepState::Unchanged)
            }
            (Some(Health::Working(work)), _) => {
                patience.after_limit(standing.index, work).map(StepState::Failed)
            }
            _ if standing.step.state == StepState::Unchanged => as_dependency(standing.index, all, patience),
            _ if !standing.step.is_pending() => None,
            (_, Turn::Never(failed)) => Some(StepState::Skipped(failed.clone())),
            (_, Turn::Unsafe(failure)) => Some(StepState::Failed(failure.clone())),
            _ => None,
        };
        actions.extend(state.map(|state| Action::Mark(standing.index, state)));
    }
    actions
}

/// A rollout and a hook have their own limits, and belong to the release that has adopted them.
fn is_bystander(standing: &Standing<'_>) -> bool {
    standing.step.kind == StepKind::Keep
        && standing.step.takes_from.is_empty()
        && standing.service.is_some_and(|service| !service.is_in_update() && !service.is_step_running)
}

/// True if a pending step may be waiting for the kept service, also through another kept one. Unless it is a job, it may be the
/// replacement of a service that is to be pruned.
fn is_needed(kept: &Standing<'_>, all: &[Standing<'_>]) -> bool {
    let name = &kept.step.name;
    let is_job = kept.service.is_some_and(|service| service.is_job);
    let steps = || all.iter().skip(kept.index + 1).map(|standing| standing.step);
    let mut waiting = steps().filter(|step| step.is_pending() || step.kind == StepKind::Keep);
    let needs = |step: &ReleaseStep| {
        step.is_of_service(name)
            || step.after.iter().any(|wait| wait.service == *name)
            || (step.kind == StepKind::Prune && !is_job)
    };
    steps().any(ReleaseStep::is_pending) && waiting.any(needs)
}

fn as_dependency(index: usize, all: &[Standing<'_>], patience: &mut Patience) -> Option<StepState> {
    let Some(waiting) =
        all.iter().find(|other| matches!(other.turn, Turn::AfterRecovery(needed, _) if needed == index))
    else {
        patience.reset(index);
        return None;
    };
    let error = format!("it has been down for ten minutes, and {} depends on it", waiting.step.name);
    (patience.stalled_ms(index, &error) >= STALL_MS)
        .then(|| StepState::Failed(failure(FailureCause::DependencyDown, error)))
}

fn with_group(steps: &[ReleaseStep], standing: &Standing<'_>) -> Option<Action> {
    Some(match consequence(steps, standing.step, standing.service?)? {
        Consequence::Halt(failed) => Action::Mark(standing.index, StepState::Halted(failed.into())),
        Consequence::RollBack(failed) => Action::RollBack(standing.index, failed.into()),
    })
}

fn verdict(all: &[Standing<'_>], facts: &StackFacts, patience: &mut Patience) -> Next {
    if let Some((step, failure)) =
        all.iter().find_map(|standing| Some((standing.step, standing.step.failure()?)))
    {
        // The steps that are left wait for a promotion, which a failed release does not get.
        let left = all.iter().filter(|standing| standing.step.is_pending());
        let skips = Vec::from_iter(
            left.map(|standing| Action::Mark(standing.index, StepState::Skipped(step.name.clone()))),
        );
        return if skips.is_empty() { failed(step, &failure.error) } else { Next::Act(skips) };
    }
    if all.iter().any(|standing| matches!(standing.health, Some(Health::Promotable))) {
        return Next::Wait(ReleaseWait::Promotion);
    }
    match all.iter().find(|standing| !standing.step.has_succeeded()) {
        Some(stuck) => failed(stuck.step, "no step of the release starts it"),
        None if facts.behind_on_logins.is_empty() => Next::End(ReleaseResult::Succeeded),
        None if patience.after_steps_ms() < LOGINS_MS => Next::Watch,
        None => Next::End(ReleaseResult::Failed(format!(
            "its changes are in effect, but a route may still be served without the login, or with earlier passwords, on {}",
            facts.behind_on_logins.join(", ")
        ))),
    }
}

/// A failed release ends after its rollbacks, so that the next command finds the stack at rest.
fn is_busy(standing: &Standing<'_>) -> bool {
    let step = standing.step;
    let may_roll_back = step.undo == Undo::Done
        || step.failure().is_some_and(|failure| failure.cause == FailureCause::HookFailed);
    matches!(standing.health, Some(Health::Working(_)))
        || (step.is_pending() && matches!(standing.turn, Turn::AfterCluster(_) | Turn::AfterRecovery(..)))
        || (may_roll_back && standing.service.is_some_and(ServiceFacts::is_moving))
}

fn failed(step: &ReleaseStep, error: &str) -> Next {
    let kind = if step.kind == StepKind::Provide { "" } else { "service " };
    Next::End(ReleaseResult::Failed(format!("{kind}{}: {error}", step.name)))
}
