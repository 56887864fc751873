//! Rules for the runs of jobs. Runs do not change a service's revision, so they never conflict with a client's update.

use super::service::existing;
use super::{Step, hook, task, version};
use crate::{ChangeRun, Refusal, Reply, RunChange};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    JobRun, JobRuns, Revision, RunEnd, RunFailure, RunResult, Service, ServiceId, SlotResult, Task, TaskId,
    TaskState,
};

/// Several are kept, so that a client still finds the result of its run after the next one has started.
const MAX_RECENT_RUNS: usize = 5;

pub fn change_run(step: &mut Step<'_>, command: &ChangeRun) -> Result<Reply, Refusal> {
    let mut service = Service::clone(&*existing(step, command.service)?);
    let name = service.spec.name.clone();
    if command.change == RunChange::Stop && hook::has_stoppable_steps(step.state, &service) {
        return hook::stop_step(step, &service);
    }
    if !service.spec.mode.is_job() {
        return Err(Refusal::Invalid(format!("service \"{name}\" is not a job")));
    }
    if matches!(command.change, RunChange::Start | RunChange::Stop) {
        hook::check_changeable(step.state, &service)?;
    }
    let open = service.runs.open().map(|run| run.id);
    match command.change {
        RunChange::Start => start(step, &mut service, None)?,
        RunChange::Stop if !service.is_scheduled() => {
            return Err(Refusal::Invalid(format!(
                "job \"{name}\" has no schedule; to stop it, remove the service"
            )));
        }
        RunChange::Stop if open.is_none() => return Err(Refusal::JobNotRunning(name)),
        RunChange::Stop => end(step, &mut service, RunResult::Stopped),
        RunChange::Advance { from_ms, to_ms, due_ms }
            if service.is_scheduled() && service.runs.handled_until_ms == from_ms =>
        {
            service.runs.handled_until_ms = to_ms;
            if due_ms.is_some() {
                start(step, &mut service, due_ms)?;
            }
        }
        RunChange::End { run, result } if open == Some(run) => end(step, &mut service, result),
        RunChange::Advance { .. } | RunChange::End { .. } => return Ok(Reply::Done),
    }
    step.state.put_service(service, &mut step.events);
    version::forget_unused(step, command.service);
    Ok(if command.change == RunChange::Start { Reply::Run(step.index) } else { Reply::Done })
}

fn start(step: &Step<'_>, service: &mut Service, due_ms: Option<u64>) -> Result<(), Refusal> {
    if step.state.is_scheduling_paused() {
        return Err(Refusal::SchedulingPaused);
    }
    if service.runs.open().is_some() || step.state.tasks_of(&service.id).any(Task::is_live) {
        return Err(Refusal::JobRunning(service.spec.name.clone()));
    }
    service.earlier.insert(service.version, Arc::clone(&service.spec));
    service.version = step.index;
    if service.is_scheduled() {
        open_run(step, &mut service.runs, step.index, due_ms);
    } else {
        service.is_good = false;
    }
    Ok(())
}

/// Starts the run of a step's job, which has just been created.
pub fn open_only_run(step: &mut Step<'_>, job: ServiceId) {
    let Some(mut job) = step.state.service(&job).cloned() else { return };
    open_run(step, &mut job.runs, job.version, None);
    step.state.put_service(job, &mut step.events);
}

/// Does nothing unless the job has an open run.
pub fn stop_run(step: &mut Step<'_>, job: ServiceId) {
    let Some(mut job) = step.state.service(&job).filter(|job| job.runs.open().is_some()).cloned() else {
        return;
    };
    end(step, &mut job, RunResult::Stopped);
    step.state.put_service(job, &mut step.events);
}

fn open_run(step: &Step<'_>, runs: &mut JobRuns, version: Revision, due_ms: Option<u64>) {
    if runs.recent.len() >= MAX_RECENT_RUNS {
        runs.recent.remove(0);
    }
    runs.recent.push(JobRun {
        id: step.index,
        version,
        due_ms,
        started_ms: step.wall_ms,
        failure: None,
        end: None,
    });
}

fn end(step: &mut Step<'_>, service: &mut Service, result: RunResult) {
    if let Some(run) = service.runs.open_mut() {
        run.end = Some(RunEnd { result, at_ms: step.wall_ms });
    }
    let tasks: Vec<TaskId> = step.state.tasks_of(&service.id).map(|task| task.id).collect();
    tasks.into_iter().for_each(|id| task::stop_one(step, id));
}

/// Adjusts the runs of a service that is about to be stored with a new spec. `before` is `None` for a new service.
pub fn follow_spec(step: &Step<'_>, before: Option<&Service>, service: &mut Service) {
    let previous = before.and_then(|before| before.spec.schedule.as_ref());
    let Some(schedule) = &service.spec.schedule else {
        if previous.is_some() {
            (service.runs, service.is_good) = (JobRuns::default(), false);
        }
        return;
    };
    // Nothing runs at deployment that could prove a version stable. A rollback therefore undoes the last change.
    service.is_good = true;
    if previous
        .is_none_or(|previous| previous.cron != schedule.cron || previous.timezone != schedule.timezone)
    {
        service.runs.handled_until_ms = service.runs.handled_until_ms.max(step.wall_ms);
    }
    if let Some(run) = service.runs.open_mut() {
        // The update may be the fix for a run that has found no node so far.
        if step
            .state
            .recorded_slots(service.id)
            .all(|slot| slot.placed < run.id && slot.version != run.version)
        {
            run.version = service.version;
            // It must not inherit the results of an earlier run with the same container.
            service.containers.remove(&service.version);
        }
    } else if let Some(before) = before
        && step.state.tasks_of(&service.id).any(Task::is_live)
    {
        // The job gets its schedule while it is running.
        open_run(step, &mut service.runs, before.version, None);
    }
}

/// False if a scheduled job must not get a task of this version.
pub fn admits_task(step: &Step<'_>, service: &Service, version: Revision) -> bool {
    !service.is_scheduled()
        || (service.runs.open().is_some_and(|run| run.version == version)
            && service.spec_of(version).is_some_and(|spec| step.state.has_attachments(spec)))
}

/// True if a task of a scheduled job has failed too often. Its node would retry forever, which would block all later runs.
pub fn is_out_of_attempts(service: &Service, task: &Task) -> bool {
    let (Some(schedule), status) = (&service.spec.schedule, &task.status) else { return false };
    // `failures` starts over after a long attempt, and older nodes do not number their attempts.
    let failed = status.last_attempt.as_ref().filter(|attempt| attempt.failure.is_some());
    let attempts = failed.map_or(0, |attempt| attempt.number).max(status.failures);
    status.state == TaskState::Starting
        && attempts > 0
        && attempts.saturating_add(task.earlier_failures) >= schedule.max_attempts
}

/// Stops a task of the open run whose slot has given up, and records the failure. Call this after the slot has been updated.
pub fn note_report(step: &mut Step<'_>, task: &Task) {
    let Some(service) = step.state.service(&task.service) else { return };
    let was_interrupted =
        !task.wanted && task.status.state.is_final() && task.status.state != TaskState::Complete;
    if was_interrupted && !task.is_held && step.state.step_owner(service).is_some() {
        // The step may have done part of its work, so it gets no second task.
        return stop_run(step, task.service);
    }
    if !task.wanted || service.runs.open().is_none_or(|run| run.version != task.version) {
        return;
    }
    let slot = step.state.slot(service.id, task.slot_id());
    if slot.and_then(|slot| slot.runs_of(service.container_of(task.version)).result)
        != Some(SlotResult::GaveUp)
    {
        return;
    }
    let mut service = service.clone();
    if let Some(run) = service.runs.open_mut().filter(|run| run.failure.is_none()) {
        run.failure = Some(RunFailure::new(step.host(task.node), &task.status));
        step.state.put_service(service, &mut step.events);
    }
    task::stop_one(step, task.id);
}
