//! Decides whether a service has converged. The manager marks a version as stable once its tasks have been healthy for `monitor`.

use super::baseline::Baseline;
use crate::error::with_details;
use crate::render::gates::{failed_hook, is_start_held, promotable_since_ms, running_hook, running_step};
use crate::render::time::Time;
use crate::verbs::service::spec_of;
use crate::verbs::service::stopping::{Nodes, is_active, unconfirmed};
use std::collections::BTreeSet;
use swarm_proto::v1::{self, RolloutCause, RolloutPhase, TaskState};
use swarm_release::MAX_FAILURES;

/// How far a service has converged. The strings are printed.
#[derive(Debug, PartialEq, Eq)]
pub enum Status {
    Waiting(String),
    Converged(String),
    Failed(String),
    /// `details` has the last log lines of the step.
    HookFailed {
        error: String,
        details: String,
    },
    /// The change is stored, but cannot take effect while scheduling is paused.
    Deferred,
}

pub fn status(service: &v1::Service, tasks: &[v1::Task], nodes: &Nodes, before: &Baseline) -> Status {
    if let Some(schedule) = service.schedule() {
        return Status::Converged(match schedule.next_ms {
            0 => format!("runs on request: `swarmctl job run {}`", service.name),
            next_ms => format!("scheduled, next run {}", Time(next_ms).in_full()),
        });
    }
    let progress = match before.scaled_while_paused(service) {
        Some(slots) => slots.status(service, tasks, nodes),
        None => gate_status(service, tasks, nodes, before)
            .unwrap_or_else(|| current_status(service, tasks, nodes)),
    };
    let status = match progress {
        Status::Converged(text) => after_stopping(text, service, tasks, before, nodes),
        Status::Failed(reason)
            if before.had_failed(service, tasks) && before.scaled_while_paused(service).is_none() =>
        {
            Status::Failed(format!("failed before this command, and was not retried: {reason}"))
        }
        status => status,
    };
    match status {
        // Do not wait, as with `--detach`, so that a whole stack can be stored before scheduling resumes.
        Status::Waiting(_) if service.is_scheduling_paused => Status::Deferred,
        status => status,
    }
}

/// Call this while no step runs. The hook's next step may never begin, so the rollout and the tasks then decide the status.
pub fn hide_running_hook(service: &mut v1::Service) {
    if running_hook(service).is_some()
        && let Some(gates) = &mut service.gates
    {
        gates.hook = None;
    }
}

/// `None` unless a hook or stable canaries decide the status.
fn gate_status(
    service: &v1::Service,
    tasks: &[v1::Task],
    nodes: &Nodes,
    before: &Baseline,
) -> Option<Status> {
    if let Some(hook) = failed_hook(service) {
        let details = hook.details.clone();
        // This also covers an automatic rollback, during which the tasks of the restored version would count as started.
        if !before.is_earlier_failure(hook) {
            return Some(Status::HookFailed { error: hook.error.clone(), details });
        }
        if hook.is_current && service.wanted > 0 {
            let error = format!("failed before this command, and was not retried: {}", hook.error);
            return Some(Status::HookFailed { error, details });
        }
    }
    if let Some(hook) = running_hook(service).filter(|hook| hook.is_current) {
        return Some(Status::Waiting(running_step(hook, hook.jobs.len())));
    }
    if is_start_held(service) {
        // Without an earlier version, its slots stay empty.
        let slots = before.promotable.as_ref().filter(|_| !service.previous.is_empty());
        let stored = || Status::Converged("stored; a deploy of its stack starts the tasks".to_owned());
        return Some(slots.map_or_else(stored, |slots| slots.status(service, tasks, nodes)));
    }
    promotable_since_ms(service)?;
    let canaries = service.gates.as_ref()?.canaries;
    let scaled = before.promotable.as_ref().filter(|slots| slots.replicas != service.wanted);
    Some(match scaled {
        Some(slots) => slots.status(service, tasks, nodes),
        None => Status::Converged(format!("{canaries} of {} updated, waiting for promotion", service.wanted)),
    })
}

/// The status of a service that has all its tasks. It has converged when the containers that it no longer needs have exited.
fn after_stopping(
    text: String,
    service: &v1::Service,
    tasks: &[v1::Task],
    before: &Baseline,
    nodes: &Nodes,
) -> Status {
    let active = || tasks.iter().filter(|task| is_active(task) && nodes.can_report(&task.node));
    // Right after scaling down, the scheduler has not yet chosen the tasks to stop, so surplus slots count as stopping too.
    // Tasks of global services have slot 0, and are never surplus.
    let slots: BTreeSet<u32> =
        active().filter(|task| task.wanted && task.slot > 0).map(|task| task.slot).collect();
    let surplus_slots = slots.len().saturating_sub(service.wanted as usize);
    let stopping = active().filter(|task| !task.wanted).count() + surplus_slots;
    if stopping > 0 {
        return Status::Waiting(format!("{text}, {stopping} stopping"));
    }
    let unreachable: Vec<&v1::Task> =
        tasks.iter().filter(|task| is_active(task) && !nodes.can_report(&task.node)).collect();
    // Operators scale to 0 in order to work on a volume, so a container that may still be writing to it is a failure.
    let must_be_stopped = service.wanted == 0 && before.must_confirm_stop;
    if must_be_stopped && !unreachable.is_empty() {
        return Status::Failed(unconfirmed(nodes, &unreachable));
    }
    Status::Converged(text)
}

/// The tasks that have to stop, but whose nodes cannot confirm it.
pub fn on_down_nodes<'t>(tasks: &'t [v1::Task], nodes: &Nodes) -> Vec<&'t v1::Task> {
    tasks.iter().filter(|task| !task.wanted && is_active(task) && !nodes.can_report(&task.node)).collect()
}

/// The distinct messages of the running tasks. A running task has one only if something is wrong, such as an outdated image.
pub fn task_warnings(service: &v1::Service, tasks: &[v1::Task]) -> Vec<String> {
    let current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    let running =
        current.filter_map(|task| task.status.as_ref()).filter(|status| status.state() == TaskState::Running);
    let messages: BTreeSet<&str> =
        running.map(|status| status.message.as_str()).filter(|message| !message.is_empty()).collect();
    messages.into_iter().map(|message| format!("a task of service \"{}\": {message}", service.name)).collect()
}

fn is_job(service: &v1::Service) -> bool {
    spec_of(service).is_ok_and(|spec| spec.mode.is_job())
}

/// Considers only the tasks of the current version.
fn current_status(service: &v1::Service, tasks: &[v1::Task], nodes: &Nodes) -> Status {
    let current: Vec<(&v1::Task, &v1::TaskStatus)> = tasks
        .iter()
        .filter(|task| task.wanted && task.version == service.version)
        .filter_map(|task| Some((task, task.status.as_ref()?)))
        .filter(|(_, status)| !is_retried_failure(service, status))
        .collect();
    let running = current.iter().filter(|(_, status)| status.state() == TaskState::Running).count();
    let between_runs = current.iter().filter(|(_, status)| is_between_runs(status)).count();
    let with_message = || current.iter().filter(|(_, status)| !status.message.is_empty());
    // A running task may say why its predecessor is not stopped yet.
    let is_updating =
        service.update.as_ref().is_some_and(|update| update.rollout_phase() == RolloutPhase::Updating);
    let delayed = with_message()
        .find(|(_, status)| status.state() != TaskState::Running)
        .or_else(|| with_message().next().filter(|_| is_updating));
    let delay = match delayed {
        Some((_, status)) => format!(": {}", failure_reason(status)),
        None if current.iter().any(|(_, status)| lacks_image(status)) => ": pulling the image".to_owned(),
        None => String::new(),
    };
    if let Some(update) = &service.update {
        return rollout_status(update, format!("{running} of {} updated{delay}", service.wanted));
    }
    let failed = current.iter().filter(|(_, status)| will_not_run(service, status));
    if let Some((task, status)) = failed.max_by_key(|(task, _)| task.revision) {
        return Status::Failed(format!(
            "task failed on {}: {}",
            nodes.hostname(&task.node),
            failure_reason(status)
        ));
    }
    if service.given_up.is_some_and(|slots| slots > 0) {
        return Status::Failed(
            "a task has failed, and its restart policy allows no further attempt".to_owned(),
        );
    }
    if is_job(service) {
        // A global job that no node can run wants 0 completions but has a pending task, so it is not done.
        let waits_for_node = service.wanted == 0 && !current.is_empty();
        let is_done = service.completed >= service.wanted && !waits_for_node;
        let text = format!("{} of {} completed", service.completed, service.wanted);
        return match is_done {
            true => Status::Converged(text),
            false => Status::Waiting(format!("{text}{delay}")),
        };
    }
    let is_stable = service.is_good || service.wanted == 0;
    let has_all_tasks = running + between_runs + service.completed as usize >= service.wanted as usize;
    let text = format!("{running} of {} running", service.wanted);
    let has_converged = is_stable && has_all_tasks;
    match service.completed {
        _ if !has_converged => Status::Waiting(format!("{text}{delay}")),
        0 => Status::Converged(text),
        completed => Status::Converged(format!("{text}, {completed} completed")),
    }
}

/// A node reports a pull only once it has taken a minute.
fn lacks_image(status: &v1::TaskStatus) -> bool {
    status.state() == TaskState::Starting
        && !status.is_prepared
        && status.container.is_empty()
        && status.last_attempt.is_none()
}

/// The manager decides the result of a rollout. `progress` is as in `2 of 3 updated`.
fn rollout_status(update: &v1::ServiceUpdate, progress: String) -> Status {
    let has_failed = !matches!(update.cause(), RolloutCause::Requested | RolloutCause::Unspecified);
    let message = &update.message;
    match update.rollout_phase() {
        RolloutPhase::Paused | RolloutPhase::RollbackPaused => Status::Failed(message.clone()),
        RolloutPhase::RolledBack if has_failed => Status::Failed(message.clone()),
        RolloutPhase::Completed if has_failed => Status::Failed(format!("{message}: {progress}")),
        RolloutPhase::Completed | RolloutPhase::RolledBack => Status::Converged(progress),
        RolloutPhase::RollingBack => Status::Waiting(format!("rolling back: {message}")),
        RolloutPhase::Updating | RolloutPhase::Unspecified => Status::Waiting(progress),
    }
}

/// `given_up` counts the slots that get no further attempt. If it is 0, every failed task will be replaced.
pub fn is_retried_failure(service: &v1::Service, status: &v1::TaskStatus) -> bool {
    status.state() == TaskState::Failed && service.given_up == Some(0)
}

pub fn will_not_run(service: &v1::Service, status: &v1::TaskStatus) -> bool {
    match status.state() {
        TaskState::Failed => true,
        TaskState::Starting => {
            let lacked_response = status.last_attempt.as_ref().is_some_and(|end| end.lacked_http_response);
            (status.failures >= MAX_FAILURES || lacked_response) && !service.is_good
        }
        _ => false,
    }
}

/// True if a periodic program has exited with 0 and waits for its next run.
pub fn is_between_runs(status: &v1::TaskStatus) -> bool {
    status.state() == TaskState::Starting && status.last_attempt.as_ref().is_some_and(|end| end.is_periodic)
}

/// The task's error and its last log lines.
pub fn failure_reason(status: &v1::TaskStatus) -> String {
    let message = if status.message.is_empty() { "no reason was reported" } else { status.message.as_str() };
    with_details(message, &status.output)
}
