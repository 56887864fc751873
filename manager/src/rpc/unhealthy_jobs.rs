//! Finds scheduled jobs that have failed, or that do not run when they should.

use swarm_health::JobProblem;
use swarm_model::{JobRun, RunResult, SCHEDULE_LABEL, Service};
use swarm_planner::{next_run_ms, next_run_obstacle};
use swarm_state::State;

/// A run may delay the next one this long before that is reported.
const OVERDUE_MS: u64 = 10_000;

pub fn job_problems(state: &State, service: &Service, now_ms: u64) -> Vec<JobProblem> {
    if !service.is_scheduled() {
        let has_label = service.spec.mode.is_job() && service.spec.labels.contains_key(SCHEDULE_LABEL);
        return has_label.then_some(JobProblem::ScheduleInactive).into_iter().collect();
    }
    let failed = last_result(service)
        .and_then(|run| Some(JobProblem::Failed { started_ms: run.started_ms, why: run.error()? }));
    let overdue = service.runs.open().and_then(|run| {
        let is_overdue = now_ms.saturating_sub(next_run_ms(service)?) >= OVERDUE_MS;
        is_overdue.then_some(JobProblem::Overdue { started_ms: run.started_ms })
    });
    let unplaced = next_run_obstacle(state, service, now_ms).map(JobProblem::NoSuitableNode);
    failed.into_iter().chain(overdue).chain(unplaced).collect()
}

/// The last run that has succeeded or failed. Stopping a run does not clear an earlier failure.
pub fn last_result(service: &Service) -> Option<&JobRun> {
    service.runs.recent.iter().rfind(|run| run.end.is_some_and(|end| end.result != RunResult::Stopped))
}
