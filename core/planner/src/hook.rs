//! Decides the next step of a `pre_start` hook. Each step is a job with one run, which `runs` plans and times out.

use crate::gate::is_step_running;
use crate::obstacle::{Prospect, WaitCause};
use crate::presence::{HICCUP_MS, Presence};
use crate::slots::ServiceView;
use crate::timers::Timers;
use crate::waiting::waiting;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use swarm_model::{HookFailure, HookRun, Id, JobRun, RunResult, Service, Task, step_name};
use swarm_services::{StepPlace, step_job};
use swarm_state::{AdvanceHook, Command, CreateService, HookChange, ReleasePart};

#[derive(Default)]
pub struct HookPlan {
    pub command: Option<Command>,
    pub due_in_ms: Option<u64>,
}

enum StepState {
    /// With the time until it fails, if its node is lost.
    Open(Option<u64>),
    Succeeded,
    Failed(HookFailure),
}

/// `held` is the task of the current version that could start at once.
pub fn plan(
    view: &ServiceView<'_>,
    held: Option<&Task>,
    timers: &mut Timers,
    random: &mut dyn FnMut() -> [u8; 16],
) -> HookPlan {
    let service = view.service;
    let is_due = service.awaits_hook() && service.hook_failure().is_none() && !service.awaits_start();
    let hook = service.current_hook().filter(|_| is_due);
    let lost_ms = timers.lost_for(hook.is_some_and(|hook| has_lost_node(view, hook)));
    let begun = hook.map_or(0, |hook| hook.jobs.len());
    let change = match hook.map(|hook| (step_state(view, hook, lost_ms), hook.node)) {
        Some((StepState::Open(due_in_ms), _)) => return HookPlan { command: None, due_in_ms },
        Some((StepState::Failed(failure), node)) => Some(HookChange::Fail { failure, node }),
        Some((StepState::Succeeded, _)) if begun >= service.spec.hook_steps as usize => {
            Some(HookChange::Succeed)
        }
        _ if !is_due || service.is_paused() || is_step_running(view) => None,
        _ => held
            .map(|held| start(service, StepPlace { index: begun, slot: held.slot, node: held.node }, random)),
    };
    let after = hook.and_then(|hook| hook.jobs.last().copied());
    let advance = |change| AdvanceHook { service: service.id, if_revision: service.revision, after, change };
    HookPlan { command: change.map(advance).map(Command::AdvanceHook), due_in_ms: None }
}

fn start(service: &Service, place: StepPlace, random: &mut dyn FnMut() -> [u8; 16]) -> HookChange {
    let (id, number, node) = (Id::from_random(random()), place.index + 1, place.node);
    match step_job(service, place, id) {
        Ok(spec) => HookChange::Start {
            job: Box::new(CreateService { id, spec, release: ReleasePart::default() }),
            node,
        },
        Err(error) => {
            let (name, details) = (step_name(number, service.spec.hook_steps), format!("{error}"));
            HookChange::Fail { failure: HookFailure { error: format!("{name} is invalid"), details }, node }
        }
    }
}

fn has_lost_node(view: &ServiceView<'_>, hook: &HookRun) -> bool {
    let node = view.state.node(&hook.node);
    node.is_none_or(|node| Presence::of(view.state, node, view.now_ms).is_lost())
}

/// The state of the hook's last step, whose node has been lost for `lost_ms`.
fn step_state(view: &ServiceView<'_>, hook: &HookRun, lost_ms: Option<u64>) -> StepState {
    let job = hook.jobs.last().and_then(|job| view.state.service(job));
    let run = job.and_then(|job| job.runs.recent.last());
    let is_given_up = lost_ms.is_some_and(|lost_ms| lost_ms >= HICCUP_MS);
    let unknown = |why: &str| format!("failed: result unknown, because {why}");
    let node_is_lost = || unknown(&format!("node {} was lost", view.state.hostname(hook.node)));
    let outcome = match (job, run.and_then(|run| run.end).map(|end| end.result)) {
        (None, _) => unknown("its job is gone"),
        (_, Some(RunResult::Succeeded)) => return StepState::Succeeded,
        (_, Some(RunResult::Stopped)) => unknown("its container was stopped"),
        (_, Some(RunResult::NodeLost)) => node_is_lost(),
        (_, Some(_)) => format!("failed: {}", run.and_then(JobRun::error).unwrap_or_default()),
        (_, None) if is_given_up => node_is_lost(),
        (Some(job), None) => match obstacle(view, job).filter(|_| lost_ms.is_none()) {
            Some(reason) => format!("cannot start: {reason}"),
            None => return StepState::Open(lost_ms.map(|lost_ms| HICCUP_MS - lost_ms)),
        },
    };
    let details = run.and_then(|run| run.failure.as_ref()).map(|failure| failure.details.clone());
    let error = format!("{} {outcome}", step_name(hook.jobs.len(), hook.steps));
    StepState::Failed(HookFailure { error, details: details.unwrap_or_default() })
}

/// Why the step's node does not take its task. The job can go nowhere else, so it would wait until its timeout.
fn obstacle(view: &ServiceView<'_>, job: &Service) -> Option<String> {
    if view.state.tasks_of(&job.id).any(|task| !task.is_held) {
        return None;
    }
    let waiting = waiting(view.state, job, view.now_ms).into_iter().next()?;
    let is_lasting = matches!(waiting.cause, WaitCause::NoSuitableNode | WaitCause::Volume)
        && waiting.prospect != Prospect::Soon;
    is_lasting.then_some(waiting.reason)
}
