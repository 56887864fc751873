//! Starts, stops and describes the runs of jobs. Callers must have waited for current records.

use super::service::find;
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, request_id};
use swarm_model::{JobRun, RunEnd, RunFailure, RunResult, Service, TaskState};
use swarm_os::now_ms;
use swarm_planner::{job_result, next_run_ms};
use swarm_proto::v1::{self, RunState};
use swarm_state::{ChangeRun, Command, Reply, RunChange, State};
use tonic::Status;

pub async fn run(
    ctx: &ManagerContext,
    permit: Authorized<v1::JobRequest>,
    object: &AuditObject,
) -> Result<v1::RunJobResponse, Status> {
    match propose(ctx, permit, object, RunChange::Start).await? {
        Reply::Run(run) => Ok(v1::RunJobResponse { run }),
        other => Err(unexpected(&other)),
    }
}

pub async fn stop(
    ctx: &ManagerContext,
    permit: Authorized<v1::JobRequest>,
    object: &AuditObject,
) -> Result<v1::StopJobResponse, Status> {
    match propose(ctx, permit, object, RunChange::Stop).await? {
        Reply::Done => Ok(v1::StopJobResponse {}),
        other => Err(unexpected(&other)),
    }
}

async fn propose(
    ctx: &ManagerContext,
    permit: Authorized<v1::JobRequest>,
    object: &AuditObject,
    change: RunChange,
) -> Result<Reply, Status> {
    let request = request_id(&permit.request().request_id)?;
    let Service { id, spec, .. } = find(&*ctx.replica, permit.scope(), &permit.request().reference)?;
    object.set(spec.name.as_str(), id.as_str());
    let command = permit.map(|_| Command::ChangeRun(ChangeRun { service: id, change }));
    Ok(ctx.proposer.propose(command, request).await?.reply)
}

/// `None` if the service is not a job.
pub fn to_message(state: &State, service: &Service, has_details: bool) -> Option<v1::Job> {
    let Some(schedule) = &service.spec.schedule else {
        let runs = || vec![run_message(&unscheduled_run(state, service), has_details)];
        return service.spec.mode.is_job().then(|| v1::Job { schedule: None, runs: runs() });
    };
    Some(v1::Job {
        schedule: Some(v1::JobSchedule {
            cron: schedule.cron.clone().unwrap_or_default(),
            timezone: schedule.timezone.clone(),
            next_ms: next_run_ms(service).unwrap_or_default(),
        }),
        runs: service.runs.recent.iter().map(|run| run_message(run, has_details)).collect(),
    })
}

/// A job without a schedule has no records of runs. Its current version is its only run.
fn unscheduled_run(state: &State, service: &Service) -> JobRun {
    let tasks = || state.tasks_of(&service.id).filter(|task| task.version == service.version);
    let started_ms = tasks().map(|task| task.created_ms).min().unwrap_or(service.updated_ms);
    let at_ms = tasks().map(|task| task.status.since_ms).max().unwrap_or(started_ms);
    let failed =
        tasks().filter(|task| task.status.state == TaskState::Failed).max_by_key(|task| task.revision);
    JobRun {
        id: service.version,
        version: service.version,
        due_ms: None,
        started_ms,
        failure: failed.map(|task| RunFailure::new(state.hostname(task.node), &task.status)),
        end: job_result(state, service, now_ms()).map(|result| RunEnd { result, at_ms }),
    }
}

fn run_message(run: &JobRun, has_details: bool) -> v1::JobRun {
    let state = match run.end.map(|end| end.result) {
        None => RunState::Running,
        Some(RunResult::Succeeded) => RunState::Succeeded,
        Some(RunResult::Stopped) => RunState::Stopped,
        Some(
            RunResult::TaskFailed | RunResult::TimedOut | RunResult::NodeLost | RunResult::AttachmentRemoved,
        ) => RunState::Failed,
    };
    let failure = run.failure.as_ref().filter(|_| has_details && state == RunState::Failed);
    v1::JobRun {
        id: run.id,
        version: run.version,
        state: state.into(),
        due_ms: run.due_ms.unwrap_or_default(),
        started_ms: run.started_ms,
        ended_ms: run.end.map_or(0, |end| end.at_ms),
        error: run.error().unwrap_or_default(),
        details: failure.map(|failure| failure.details.clone()).unwrap_or_default(),
    }
}
