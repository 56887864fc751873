//! Records the steps of a `pre_start` hook. One entry creates the job of a step and records it, so a new leader neither repeats nor skips one.
//!
//! Hooks do not change a service's revision, so they never conflict with a client's update.

use super::backups::undone_hooks;
use super::service::{self, existing};
use super::{Step, gates, job};
use crate::limits::MAX_OBJECT_BYTES;
use crate::{AdvanceHook, CreateService, HookChange, Refusal, Reply, State, size};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    HookFailure, HookRun, HookState, NodeId, NodeState, RELEASE_RUNS_LEVEL, RunResult, Service, ServiceId,
    Task, step_name,
};

pub fn advance(step: &mut Step<'_>, advance: &AdvanceHook) -> Result<Reply, Refusal> {
    let before = existing(step, advance.service)?;
    if let HookChange::Fail { failure, .. } = &advance.change {
        size::check_text("the error", &failure.error, MAX_OBJECT_BYTES)?;
        size::check_text("the output", &failure.details, MAX_OBJECT_BYTES)?;
    }
    if !is_due(step.state, &before, advance) {
        return Ok(Reply::Done);
    }
    let mut service = Service::clone(&before);
    let hook = match &advance.change {
        HookChange::Start { job, node } => {
            gates::set_canaries_stable(&mut service, None);
            let hook = continued(step, &before, *node);
            Some(start(step, &before, hook, job))
        }
        HookChange::Succeed => {
            gates::pass_hook(&mut service.gates, before.container());
            undone_hooks::keep_newer(step.state, &mut service);
            before.current_hook().map(|hook| HookRun { state: HookState::Succeeded, ..hook.clone() })
        }
        HookChange::Fail { failure, node } => {
            Some(HookRun { state: HookState::Failed(failure.clone()), ..continued(step, &before, *node) })
        }
    };
    service.gates.hook = hook;
    step.state.put_service(service, &mut step.events);
    cancel_unstarted_step(step, before.id);
    Ok(Reply::Done)
}

/// False if the leader has planned the change for another state.
fn is_due(state: &State, service: &Service, advance: &AdvanceHook) -> bool {
    let jobs = service.current_hook().map_or(&[][..], |hook| &hook.jobs);
    let is_current = service.revision == advance.if_revision
        && service.awaits_hook()
        && service.hook_failure().is_none()
        && jobs.last().copied() == advance.after;
    let has_succeeded = |job: ServiceId| {
        let run = state.service(&job).and_then(|job| job.runs.recent.last()?.end);
        run.is_some_and(|end| end.result == RunResult::Succeeded)
    };
    let has_steps_left = jobs.len() < service.spec.hook_steps as usize;
    is_current
        && match advance.change {
            HookChange::Start { .. } => {
                has_steps_left
                    && advance.after.is_none_or(has_succeeded)
                    && !state.step_tasks(service).any(|task| is_on_reachable_node(state, task))
            }
            HookChange::Succeed => !has_steps_left && advance.after.is_some_and(has_succeeded),
            HookChange::Fail { .. } => true,
        }
}

fn is_on_reachable_node(state: &State, task: &Task) -> bool {
    state.node(&task.node).is_some_and(|node| node.engine.is_some() && node.status.state != NodeState::Down)
}

/// The current hook. A new one takes the place of the last one, whose jobs are removed.
fn continued(step: &mut Step<'_>, service: &Service, node: NodeId) -> HookRun {
    if let Some(hook) = service.current_hook() {
        return HookRun { node, ..hook.clone() };
    }
    remove_jobs(step, service);
    HookRun {
        container: service.container(),
        started: step.index,
        started_ms: step.wall_ms,
        steps: service.spec.hook_steps,
        jobs: Vec::new(),
        node,
        state: HookState::Running,
    }
}

/// A job that cannot be created fails the hook, because the leader would propose it forever.
fn start(step: &mut Step<'_>, service: &Service, mut hook: HookRun, create: &CreateService) -> HookRun {
    match service::create_with_files(step, create, &service.spec.files) {
        Ok(_) => {
            job::open_only_run(step, create.id);
            hook.jobs.push(create.id);
        }
        Err(refusal) => {
            let error = format!("{} cannot start: {refusal}", step_name(hook.jobs.len() + 1, hook.steps));
            hook.state = HookState::Failed(HookFailure { error, details: String::new() });
        }
    }
    hook
}

/// A step that has had no container must not get one after its hook has ended.
fn cancel_unstarted_step(step: &mut Step<'_>, service: ServiceId) {
    let hook = step.state.service(&service).and_then(|service| service.gates.hook.as_ref());
    if let Some(job) =
        hook.filter(|hook| hook.state != HookState::Running).and_then(|hook| hook.jobs.last().copied())
        && step.state.tasks_of(&job).all(|task| !task.status.has_had_container())
    {
        job::stop_run(step, job);
    }
}

/// True if `job stop` of this service refers to a step.
pub fn has_stoppable_steps(state: &State, service: &Service) -> bool {
    let has_hook = service.spec.hook_steps > 0 || service.gates.hook.is_some();
    state.feature_level() >= RELEASE_RUNS_LEVEL && (has_hook || state.step_owner(service).is_some())
}

/// `named` is a service or the job of its step. A superseded hook does not fail, so the next one can begin.
pub fn stop_step(step: &mut Step<'_>, named: &Service) -> Result<Reply, Refusal> {
    let job = running_step(step.state, named)?;
    let mut owner = step.state.step_owner(named).unwrap_or(named).clone();
    if let Some(hook) = owner.gates.hook.as_mut().filter(|hook| hook.state == HookState::Running) {
        let name = step_name(hook.jobs.len(), hook.steps);
        let error = format!("{name} was stopped by an operator, and may have done part of its work");
        hook.state = HookState::Failed(HookFailure { error, details: String::new() });
        step.state.put_service(owner, &mut step.events);
    }
    job::stop_run(step, job);
    Ok(Reply::Done)
}

fn running_step(state: &State, named: &Service) -> Result<ServiceId, Refusal> {
    let name = &named.spec.name;
    if named.spec.mode.is_job() {
        return named.runs.open().map(|_| named.id).ok_or_else(|| Refusal::JobNotRunning(name.clone()));
    }
    let last = named.step_jobs().last().and_then(|job| state.service(job));
    let running = last.filter(|job| job.runs.open().is_some()).map(|job| job.id);
    running.ok_or_else(|| Refusal::Invalid(format!("no pre_start step of service \"{name}\" is running")))
}

/// Call this after a changed service has been stored. If an update has dropped the hook, no later one would remove its jobs.
pub fn follow_service(step: &mut Step<'_>, before: &Service) {
    cancel_unstarted_step(step, before.id);
    let Some(service) = step.state.service(&before.id).filter(|service| service.gates.hook.is_some()) else {
        return;
    };
    let is_rollback = service.update.as_ref().is_some_and(|update| update.phase.is_rollback());
    let has_dropped_hook =
        service.spec.hook_steps == 0 && service.container() != before.container() && !is_rollback;
    if has_dropped_hook && step.state.step_tasks(service).next().is_none() {
        let mut service = service.clone();
        remove_jobs(step, &service);
        service.gates.hook = None;
        step.state.put_service(service, &mut step.events);
    }
}

pub fn remove_jobs(step: &mut Step<'_>, service: &Service) {
    service.step_jobs().iter().for_each(|job| service::remove_record(step, *job));
}

/// Only the leader changes the job of a step.
pub fn check_changeable(state: &State, service: &Service) -> Result<(), Refusal> {
    state.step_owner(service).map_or(Ok(()), |owner| Err(belongs_to(owner, service, "cannot be changed")))
}

/// An operator may remove a job once its hook has ended, because it keeps secrets and networks in use.
pub fn check_removable(state: &State, service: &Service) -> Result<(), Refusal> {
    let Some(owner) = state.step_owner(service) else { return Ok(()) };
    let is_running = owner.current_hook().is_some_and(|hook| hook.state == HookState::Running)
        || state.step_tasks(owner).next().is_some();
    if !is_running {
        return Ok(());
    }
    let fix = match has_stoppable_steps(state, owner) {
        true => format!("; `swarmctl job stop {}` stops the running step", owner.spec.name),
        false => String::new(),
    };
    Err(belongs_to(owner, service, &format!("cannot be removed before its hook has ended{fix}")))
}

fn belongs_to(owner: &Service, job: &Service, consequence: &str) -> Refusal {
    let (job, owner) = (&job.spec.name, &owner.spec.name);
    Refusal::Invalid(format!("job \"{job}\" is a pre_start step of service \"{owner}\", and {consequence}"))
}

/// A move would stop the step, and a step is never repeated.
pub fn check_volume_has_no_step(state: &State, node: NodeId, name: &str) -> Result<(), Refusal> {
    let owner_of = |task: &Task| state.step_owner(state.service(&task.service)?);
    match state.volume_users(node, name).find_map(owner_of) {
        None => Ok(()),
        Some(owner) => Err(Refusal::Invalid(format!(
            "volume \"{name}\" cannot move while a pre_start step of service \"{}\" uses it",
            owner.spec.name
        ))),
    }
}
