//! Finds unhealthy services.

use super::anonymous_volumes::hidden_volume;
use super::unhealthy_jobs::{job_problems, last_result};
use crate::rpc::backup_status::volume_trouble;
use std::time::Duration;
use swarm_health::{ClusterFinding, RestartedTask, ServiceFacts, ServiceTrouble, service_down};
use swarm_model::{
    FailureReason, Service, ServiceMode, ServiceUpdate, Severity, SlotResult, Task, TaskState, TaskStatus,
    is_step_job,
};
use swarm_planner::backups::missing_prerequisite;
use swarm_planner::{
    Prospect, WaitCause, broken_site, count_running, count_wanted, finished_slots, is_down, is_task_lost,
    waiting,
};
use swarm_services::RESET_FAILURES_AFTER;
use swarm_state::State;

/// A task that cannot be scheduled is reported after this time. A port or an address that is being released becomes available sooner.
const UNPLACED_MS: u64 = 1_000;
/// A task that runs again is reported after this many failures. With fewer, it may only have waited for another service to start.
const MANY_FAILURES: u32 = 3;

pub fn unhealthy_services(state: &State, now_ms: u64) -> Vec<ServiceFacts> {
    let mut facts = Vec::new();
    for service in state.services().filter(|service| !is_step_job(&service.spec.labels)) {
        let mut problems: Vec<ServiceTrouble> = missing_data(state, service)
            .or_else(|| failing(state, service, now_ms))
            .into_iter()
            .chain(failed_hook(service))
            .chain(unplaced(state, service, now_ms))
            .collect();
        // A held start or a paused rollout is reported only if the service has no other problem.
        if problems.is_empty() {
            problems.extend(held_start(state, service, now_ms).or_else(|| paused(state, service)));
        }
        problems.extend(hidden_volume(state, service));
        problems.extend(job_problems(state, service, now_ms).into_iter().map(ServiceTrouble::Job));
        facts.extend(problems.into_iter().map(|problem| ServiceFacts {
            name: service.spec.name.to_string(),
            wanted: count_wanted(state, service, now_ms),
            running: count_running(state, service, now_ms),
            trouble: problem,
        }));
    }
    facts
}

/// The services that are down without a finding of their own.
pub fn unexplained_outages(state: &State, known: &[ClusterFinding], now_ms: u64) -> Vec<ClusterFinding> {
    if state.is_scheduling_paused() {
        return Vec::new();
    }
    let broken = || known.iter().filter(|one| one.finding.severity == Severity::Broken);
    let is_explained =
        |service: &Service| broken().any(|one| one.finding.object == service.spec.name.as_str());
    let describe = |service: &Service| {
        let waits = waiting(state, service, now_ms);
        service_down(service.spec.name.as_str(), waits.first().map(|wait| wait.reason.as_str())).into()
    };
    state
        .services()
        .filter(|service| is_down(state, service, now_ms) && !is_explained(service))
        .map(describe)
        .collect()
}

fn failed_hook(service: &Service) -> Option<ServiceTrouble> {
    let error = service.hook_failure()?.error.clone();
    if service.gates.is_unmigrated {
        return Some(ServiceTrouble::HookFailedAfterRestore(error));
    }
    Some(ServiceTrouble::HookFailed { error, has_earlier_version: has_earlier_container(service) })
}

fn held_start(state: &State, service: &Service, now_ms: u64) -> Option<ServiceTrouble> {
    let is_left = service.awaits_start()
        && state.release_involving(service).is_none()
        && count_wanted(state, service, now_ms) > 0;
    is_left.then(|| ServiceTrouble::StartHeld { has_earlier_version: has_earlier_container(service) })
}

/// True if a rollback would give the service another container. Undoing a `scale` does not fix a task that fails.
pub fn has_earlier_container(service: &Service) -> bool {
    service
        .rollback_target()
        .is_some_and(|target| service.container_of(target.version) != service.container())
}

fn missing_data(state: &State, service: &Service) -> Option<ServiceTrouble> {
    let mut live = state.tasks_of(&service.id).filter(|task| task.is_live());
    let (task, missing) = live.find_map(|task| Some((task, task.status.data.missing.clone()?)))?;
    let outdated = state.outdated_copies().find(|copy| task.status.data.is_missing_volume(&copy.name));
    let outdated_on = outdated.map(|copy| copy.hostname.clone());
    Some(ServiceTrouble::DataMissing { host: state.hostname(task.node), missing, outdated_on })
}

/// The service's rollout, if it is paused. A version that has since become stable needs no attention.
fn paused_rollout(service: &Service) -> Option<&ServiceUpdate> {
    service.update.as_ref().filter(|update| update.phase.is_paused() && !service.is_good)
}

fn paused(state: &State, service: &Service) -> Option<ServiceTrouble> {
    let (summary, _details) = paused_rollout(service)?.split_details();
    if let Some((site, failure)) = broken_site(state, service) {
        return Some(ServiceTrouble::BreaksSite { site: site.spec.name.to_string(), failure });
    }
    Some(ServiceTrouble::RolloutPaused {
        message: summary.to_owned(),
        has_earlier_version: has_earlier_container(service),
    })
}

/// The details of the finding about a service; may be empty. Findings themselves never contain them, because they reach viewers, events and
/// bug reports.
pub fn details_of_failure(state: &State, service: &Service, now_ms: u64) -> String {
    if let Some(failure) = last_result(service).and_then(|run| run.failure.as_ref()) {
        return failure.details.clone();
    }
    let Some(Task { status, .. }) = failing_task(state, service, now_ms) else {
        let Some(rollout) = paused_rollout(service) else { return String::new() };
        let (_summary, details) = rollout.split_details();
        return details.to_owned();
    };
    status.details()
}

/// The task that has failed most often.
fn failing_task<'s>(state: &'s State, service: &Service, now_ms: u64) -> Option<&'s Task> {
    // A scheduled job is judged by the results of its runs.
    if service.is_scheduled() {
        return None;
    }
    let given_up = finished_slots(state, service, SlotResult::GaveUp);
    let is_unhealthy = |task: &&Task| {
        let status = &task.status;
        let is_given_up = status.state.is_final() && given_up.contains(&task.slot_id());
        let is_failing =
            keeps_failing(status, task.earlier_failures, now_ms) && !has_recovered_early(task, now_ms);
        task.wanted && (is_given_up || is_failing)
    };
    state
        .tasks_of(&service.id)
        .filter(is_unhealthy)
        .max_by_key(|task| (failures(&task.status, task.earlier_failures), task.revision))
}

fn failing(state: &State, service: &Service, now_ms: u64) -> Option<ServiceTrouble> {
    let task = failing_task(state, service, now_ms)?;
    let host = state.hostname(task.node);
    let status = &task.status.without_details();
    let why = failure_reason(status);
    Some(match status.failure() {
        Some(FailureReason::RegistryLogin) => ServiceTrouble::NoLogin { host, why },
        Some(FailureReason::ImagePull) => {
            ServiceTrouble::NoImage { host, why, has_earlier_version: has_earlier_container(service) }
        }
        failure => ServiceTrouble::Fails {
            host,
            failure,
            failures: failures(status, task.earlier_failures).max(1),
            why,
            has_earlier_version: has_earlier_container(service),
        },
    })
}

/// Never empty. An older release keeps only the exit code once the task runs again.
fn failure_reason(status: &TaskStatus) -> String {
    // Docker's prefix would not fit into the sentence of the finding.
    match (status.failure_message().trim_start_matches("task: "), status.exit_code) {
        ("", Some(code)) => format!("exit code {code}"),
        ("", None) => "no reason was reported".to_owned(),
        (message, _) => message.to_owned(),
    }
}

/// The failures of a task. `earlier`: the failures of the task that it replaced, which count only once this task has failed too.
fn failures(status: &TaskStatus, earlier: u32) -> u32 {
    if status.failures == 0 { 0 } else { status.failures.saturating_add(earlier) }
}

fn keeps_failing(status: &TaskStatus, earlier_failures: u32, now_ms: u64) -> bool {
    // A task that has not come up again since its failure is reported at once.
    let threshold = if status.state == TaskState::Starting { 1 } else { MANY_FAILURES };
    let since = Duration::from_millis(now_ms.saturating_sub(status.since_ms));
    let has_recovered = status.state == TaskState::Running && since >= RESET_FAILURES_AFTER;
    !status.state.is_final() && !has_recovered && failures(status, earlier_failures) >= threshold
}

/// True if the task is healthy again, although its node has not reset its count of failures yet.
fn has_recovered_early(task: &Task, now_ms: u64) -> bool {
    let failed_ms =
        task.failed_attempts.last_chunk::<2>().map(|[earlier, last]| [earlier.ended_ms, last.ended_ms]);
    let restarted =
        RestartedTask { last_failure: task.status.failure(), failed_ms, started_ms: task.status.since_ms };
    task.status.state == TaskState::Running && restarted.has_recovered(now_ms)
}

fn unplaced(state: &State, service: &Service, now_ms: u64) -> Option<ServiceTrouble> {
    let is_up = |task: &&Task| {
        task.is_live()
            && task.is_running()
            && task.version == service.version
            && !is_task_lost(state, task, now_ms)
    };
    // Most services have all their tasks, so the planner is skipped for them.
    if let ServiceMode::Replicated { replicas } = service.spec.mode
        && state.tasks_of(&service.id).filter(is_up).count() >= replicas as usize
    {
        return None;
    }
    let mut lasting = waiting(state, service, now_ms)
        .into_iter()
        .filter(|waiting| now_ms.abs_diff(waiting.since_ms) >= UNPLACED_MS);
    lasting.find_map(|waiting| match waiting.cause {
        WaitCause::NoSuitableNode => Some(match waiting.prospect {
            Prospect::Soon | Prospect::NodeUnavailable => ServiceTrouble::NodeUnavailable(waiting.reason),
            Prospect::NoRoom => ServiceTrouble::NodesFull(waiting.reason),
            Prospect::NoMatch => ServiceTrouble::NoMatchingNode(waiting.reason),
        }),
        WaitCause::Daemon | WaitCause::DownNode => Some(ServiceTrouble::AwaitsDaemon(waiting.reason)),
        WaitCause::NameOrPort => Some(ServiceTrouble::NameOrPortTaken(waiting.reason)),
        WaitCause::GaveUp => Some(ServiceTrouble::GaveUp(waiting.reason)),
        WaitCause::Volume => Some(volume_trouble(state, service, waiting)),
        WaitCause::NetworkFull | WaitCause::Limit => Some(ServiceTrouble::NoRoom(waiting.reason)),
        // The pause has one finding for the whole cluster, and a failed hook has its own.
        WaitCause::SchedulingPaused | WaitCause::Predecessor | WaitCause::Linked | WaitCause::Backend => None,
        WaitCause::Gate => missing_prerequisite(state, service, now_ms)
            .map(|other| ServiceTrouble::AwaitsService(other.spec.name.to_string())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: TaskState, failures: u32) -> TaskStatus {
        TaskStatus { state, failures, ..TaskStatus::default() }
    }

    #[test]
    fn task_is_reported_while_it_is_down_or_after_many_failures_on_all_nodes() {
        assert!(keeps_failing(&status(TaskState::Starting, 1), 0, 0));
        assert!(!keeps_failing(&status(TaskState::Running, 1), 0, 0));
        assert!(!keeps_failing(&status(TaskState::Running, 0), 5, 0));
        assert!(keeps_failing(&status(TaskState::Running, 1), 5, 0));
    }

    #[test]
    fn failure_without_a_message_has_a_reason() {
        let reason = |exit_code| failure_reason(&TaskStatus { exit_code, ..status(TaskState::Running, 3) });
        assert_eq!([Some(143), None].map(reason), ["exit code 143", "no reason was reported"]);
    }

    #[test]
    fn task_that_has_run_for_long_has_recovered() {
        assert!(keeps_failing(&status(TaskState::Running, 4), 0, 9_000));
        assert!(!keeps_failing(&status(TaskState::Running, 4), 0, 300_000));
    }
}
