//! Decides how far the service of a step has got. The planner judges rollouts and marks stable versions; this adds the results that it
//! does not give, such as that of a new service whose tasks keep failing.

use crate::takeover::{describe, unconfirmed};
use crate::{ServiceFacts, StackFacts, TaskFacts};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    FailureCause, HookState, MissingData, ReleaseStep, RolloutCause, ServicePhase, ServiceUpdate,
    StepFailure, StepKind, TaskState, TaskStatus, Undo, UpdatePhase, step_name,
};

/// A service that is not stable yet has failed once one of its tasks has failed this many times.
pub const MAX_FAILURES: u32 = 4;
/// How long a step may make no progress. A rollout gets the same time.
pub const STALL_MS: u64 = 10 * 60_000;
/// A missing volume does not return by itself, but a node needs a moment to notice an import.
const MISSING_VOLUME_MS: u64 = 10_000;
/// A program may exit a few times until the services that it needs are up.
const EXIT_LOOP_MS: u64 = 30_000;

pub enum Health {
    Working(Work),
    /// A node has the image, and the hook has succeeded. Only for `StepKind::Prepare`.
    Prepared,
    Promotable,
    Done,
    Failed(StepFailure),
}

pub struct Work {
    pub phase: ServicePhase,
    pub text: String,
    pub details: String,
    /// `None` if something else ends the wait: the planner, a timeout, a grace period or the end of a job.
    pub limit: Option<Limit>,
    /// Until a node gives up on a starting container; 0 if none is due to.
    pub time_left_ms: u64,
}

/// The failure that follows if nothing changes for some time.
pub struct Limit {
    pub after_ms: u64,
    pub failure: StepFailure,
}

pub fn failure(cause: FailureCause, error: impl Into<String>) -> StepFailure {
    StepFailure { cause, error: error.into(), details: String::new() }
}

fn working(phase: ServicePhase, text: String) -> Health {
    Health::Working(Work { phase, text, details: String::new(), limit: None, time_left_ms: 0 })
}

/// For a step that has been taken or adopted.
pub fn health(step: &ReleaseStep, facts: &StackFacts) -> Health {
    if step.is_removal() {
        return after_removal(facts.leftovers.get(&step.name).map_or(&[], Vec::as_slice));
    }
    let Some(service) = facts.services.get(&step.name) else {
        return Health::Failed(failure(FailureCause::Rejected, "it is no longer in the stack"));
    };
    of_service(step, service)
}

pub fn of_service(step: &ReleaseStep, service: &ServiceFacts) -> Health {
    if let Some(failure) = find_failure(step, service) {
        return Health::Failed(failure);
    }
    if service.is_scheduled {
        Health::Done
    } else if step.kind == StepKind::Prepare && is_prepared(service) {
        Health::Prepared
    } else if service.is_promotable {
        Health::Promotable
    } else if service.awaits_hook && service.is_step_running {
        working(ServicePhase::Migrating, running_step(service))
    } else if has_converged(step, service) {
        after_stopping(step, service)
    } else {
        Health::Working(starting(service))
    }
}

fn after_removal(leftovers: &[TaskFacts]) -> Health {
    match Vec::from_iter(leftovers.iter().filter(|task| task.is_reachable)).as_slice() {
        [] => Health::Done,
        tasks => working(ServicePhase::Stopping, format!("waiting for {} to exit", describe(tasks))),
    }
}

fn is_prepared(service: &ServiceFacts) -> bool {
    let has_image = service.hook.as_ref().is_some_and(|hook| hook.is_current)
        || service.current().any(|task| task.status.is_prepared);
    !service.awaits_hook || (service.awaits_start && has_image)
}

fn running_step(service: &ServiceFacts) -> String {
    match service.hook.as_ref().filter(|hook| hook.is_current) {
        Some(hook) => format!("running {}", step_name(hook.begun, hook.steps)),
        None => "waiting for a step of an earlier hook".into(),
    }
}

fn find_failure(step: &ReleaseStep, service: &ServiceFacts) -> Option<StepFailure> {
    let is_undone = step.undo == Undo::Done;
    if let Some(failure) = hook_failure(service, is_undone) {
        return Some(failure);
    }
    match &service.update {
        Some(update) if is_undone || update.phase.is_paused() => Some(rollout_failure(service, update)),
        None if is_undone => Some(failure(FailureCause::RolledBack, "it was rolled back")),
        Some(update) if update.phase.is_open() || service.is_good || service.wanted == 0 => None,
        Some(_) if step.kind != StepKind::Keep => {
            Some(failure(FailureCause::SomeTasksFailed, "update completed, but some tasks have failed"))
        }
        _ if service.is_scheduled => None,
        _ => task_failure(service),
    }
}

fn hook_failure(service: &ServiceFacts, is_undone: bool) -> Option<StepFailure> {
    let hook = service.hook.as_ref()?;
    let HookState::Failed(failed) = &hook.state else { return None };
    let cause = service.update.as_ref().and_then(|update| update.cause);
    let counts = hook.is_current || (is_undone && cause == Some(RolloutCause::HookFailed));
    counts.then(|| StepFailure {
        details: failed.details.clone(),
        ..failure(FailureCause::HookFailed, &failed.error)
    })
}

fn rollout_failure(service: &ServiceFacts, update: &ServiceUpdate) -> StepFailure {
    let cause = match update.cause {
        Some(RolloutCause::Requested) => FailureCause::RolledBack,
        Some(RolloutCause::NoSuitableNode) => FailureCause::NoSuitableNode,
        Some(RolloutCause::NoProgress) => FailureCause::NoProgress,
        Some(RolloutCause::HookFailed) => FailureCause::HookFailed,
        Some(RolloutCause::TaskFailed) | None => FailureCause::TaskFailed,
    };
    let (error, details) = update.split_cause();
    // The details begin with the task's error. Only the task's status says whether viewers may read that.
    let mut reasons = service.tasks.iter().map(|task| task.status.without_details().describe_failure());
    match reasons.find_map(|reason| Some((after_reason(details, &reason)?, reason))) {
        Some((rest, reason)) => {
            StepFailure { cause, error: format!("{error}: {reason}"), details: rest.into() }
        }
        None => StepFailure { cause, error: error.into(), details: details.into() },
    }
}

/// `None` unless the details begin with the whole reason. That of another task may be a part of it, such as the same exit code.
fn after_reason<'d>(details: &'d str, reason: &str) -> Option<&'d str> {
    let rest = details.strip_prefix(reason)?;
    rest.strip_prefix("; ").or(rest.is_empty().then_some(rest))
}

/// Applies outside of a rollout.
fn task_failure(service: &ServiceFacts) -> Option<StepFailure> {
    let Some(task) = service.current().rfind(|task| will_not_run(service, &task.status)) else {
        let error = "a task has failed, and its restart policy allows no further attempt";
        return (service.given_up > 0).then(|| failure(FailureCause::TaskFailed, error));
    };
    let error =
        format!("task failed on {}: {}", task.hostname, task.status.without_details().describe_failure());
    Some(StepFailure { cause: FailureCause::TaskFailed, error, details: task.status.details() })
}

fn will_not_run(service: &ServiceFacts, status: &TaskStatus) -> bool {
    match status.state {
        TaskState::Failed => service.given_up > 0,
        TaskState::Starting => {
            !service.is_good && (status.failures >= MAX_FAILURES || status.has_timed_out())
        }
        _ => false,
    }
}

fn has_converged(step: &ReleaseStep, service: &ServiceFacts) -> bool {
    if service.is_in_update() {
        return false;
    }
    // A global service wants no task while no node can run it.
    if service.wanted == 0 {
        let must_run = service.is_job || step.kind == StepKind::Prepare || !step.takes_from.is_empty();
        return service.obstacle.is_none() || !must_run;
    }
    if service.is_job {
        return service.completed >= service.wanted;
    }
    service.is_good && (service.update.is_some() || service.may_lack_tasks || has_all_tasks(service))
}

fn has_all_tasks(service: &ServiceFacts) -> bool {
    let between_runs = service.current().filter(|task| task.is_between_runs()).count();
    service.running() + between_runs + service.completed >= service.wanted
}

/// A service that has all its tasks is done when the containers that it no longer needs have exited.
fn after_stopping(step: &ReleaseStep, service: &ServiceFacts) -> Health {
    let active = service.tasks.iter().filter(|task| task.is_active());
    let (reachable, unreachable): (Vec<_>, Vec<_>) = active.partition(|task| task.is_reachable);
    // Right after scaling down, the scheduler has not yet chosen the tasks to stop.
    let slots: BTreeSet<u32> =
        reachable.iter().filter(|task| task.wanted && task.slot > 0).map(|task| task.slot).collect();
    let is_awaited = |task: &TaskFacts| task.is_current || !service.is_side_by_side || service.wanted == 0;
    let stopping = reachable.iter().filter(|task| !task.wanted && is_awaited(task)).count()
        + slots.len().saturating_sub(service.wanted);
    if stopping > 0 {
        return working(ServicePhase::Stopping, format!("{}, {stopping} stopping", counts(service)));
    }
    // Operators scale to 0 in order to work on a volume.
    if service.wanted == 0 && step.kind == StepKind::Deploy && !unreachable.is_empty() {
        return Health::Failed(failure(FailureCause::NodeDown, unconfirmed(&unreachable)));
    }
    Health::Done
}

/// As in `2 of 3 updated`.
pub fn counts(service: &ServiceFacts) -> String {
    let ServiceFacts { wanted, completed, .. } = service;
    let running = service.running();
    match service.update.as_ref().map(|update| update.phase) {
        _ if service.next_run_ms > 0 => "scheduled".into(),
        _ if service.is_scheduled => "runs on request".into(),
        _ if service.is_job => format!("{completed} of {wanted} completed"),
        Some(UpdatePhase::RollingBack | UpdatePhase::RolledBack) => {
            format!("{running} of {wanted} rolled back")
        }
        Some(_) => format!("{running} of {wanted} updated"),
        None if *completed > 0 => format!("{running} of {wanted} running, {completed} completed"),
        None => format!("{running} of {wanted} running"),
    }
}

fn starting(service: &ServiceFacts) -> Work {
    let starting =
        || service.current().map(|task| &task.status).filter(|status| status.state == TaskState::Starting);
    let delayed = starting().find(|status| !status.message.is_empty());
    let other_reason = || service.obstacle.clone().or_else(|| service.site_failure.clone());
    let reason = delayed.map(|status| status.without_details().message).or_else(other_reason);
    let text = reason.map_or_else(|| counts(service), |reason| format!("{}: {reason}", counts(service)));
    let details = delayed.map(TaskStatus::details).unwrap_or_default();
    let has_image =
        |task: &TaskFacts| task.is_running() || task.status.is_prepared || task.status.has_had_container();
    let phase = if service.current().next().is_none() {
        ServicePhase::Waiting
    } else if !service.current().any(has_image) {
        ServicePhase::Pulling
    } else if service.awaits_hook {
        ServicePhase::Migrating
    } else {
        ServicePhase::Starting
    };
    let time_left_ms = service.current().filter_map(time_left_ms).min().unwrap_or_default();
    Work { limit: limit(service, &text), phase, text, details, time_left_ms }
}

fn time_left_ms(task: &TaskFacts) -> Option<u64> {
    (u64::from(task.status.start.time_left_s) * 1_000)
        .checked_sub(task.status_age_ms)
        .filter(|left_ms| *left_ms > 0)
}

fn limit(service: &ServiceFacts, text: &str) -> Option<Limit> {
    let limit = |after_ms, cause, error: &str| Some(Limit { after_ms, failure: failure(cause, error) });
    let lacks_volume =
        |task: &TaskFacts| task.wanted && matches!(task.status.data.missing, Some(MissingData::Volume(_)));
    if service.tasks.iter().any(lacks_volume) {
        return limit(MISSING_VOLUME_MS, FailureCause::MissingVolume, text);
    }
    if service.awaits_daemon
        || service.awaits_backend
        || (service.is_in_update() && service.obstacle.is_none() && !service.awaits_start)
    {
        return None;
    }
    if keeps_exiting(service) {
        return limit(
            EXIT_LOOP_MS,
            FailureCause::KeepsExiting,
            "its containers keep exiting with code 0 and restarting",
        );
    }
    let is_stopping = service.tasks.iter().any(|task| !task.wanted && task.is_active() && task.is_reachable);
    let is_paced = service.is_job || service.is_in_update() || has_all_tasks(service);
    if is_stopping || (is_paced && service.running() > 0) {
        return None;
    }
    let cause =
        if service.obstacle.is_some() { FailureCause::NoSuitableNode } else { FailureCause::NoProgress };
    limit(STALL_MS, cause, &format!("no progress for ten minutes: {text}"))
}

/// An exit with 0 is no failure, so nothing else would end the wait for a tool that was meant for `docker compose run`.
fn keeps_exiting(service: &ServiceFacts) -> bool {
    let active = || service.current().filter(|task| task.is_active());
    let fewest = active().map(|task| unexpected_exits(&task.status)).min().unwrap_or_default();
    // A task that uses up its attempts completes.
    let is_endless = fewest >= MAX_FAILURES && u64::from(fewest) > service.max_attempts;
    !service.is_good && is_endless && active().any(|task| !task.is_running())
}

/// How often the task has exited with 0 and restarted, although it is not periodic. Returns 0 unless its last attempt ended that way.
pub fn unexpected_exits(status: &TaskStatus) -> u32 {
    let unexpected = status.last_attempt.as_ref().filter(|end| end.failure.is_none() && !end.is_periodic);
    unexpected.map_or(0, |end| end.number.saturating_sub(status.failures))
}

#[cfg(test)]
#[test]
fn exit_code_of_another_task_does_not_split_a_reason() {
    let details = "exit (137): unhealthy; its output: a";
    let rests = ["exit (137)", "exit (137): unhealthy", details].map(|reason| after_reason(details, reason));
    assert_eq!(rests, [None, Some("its output: a"), Some("")]);
}
