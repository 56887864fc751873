//! Rules for the gates of a service: which containers have to pass them, and which tasks may start meanwhile.

use super::Step;
use super::backups::{interruption, undone_hooks};
use super::version::IN_PROGRESS;
use crate::{Refusal, ReleasePart, Reply, State};
use alloc::collections::BTreeSet;
use alloc::format;
use swarm_model::{
    Gates, HookState, NodeState, RELEASE_RUNS_LEVEL, Revision, Service, ServiceMode, SlotId, SlotResult,
    StoredSpec, Task,
};

const AWAITS_PROMOTION: &str = "waiting for promotion of the canaries";

/// Why a service gets a spec.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    Change,
    /// A failed hook runs again.
    Redeploy,
    /// The stack returns to a release whose specs have run before.
    Rollback,
}

/// Closes the gates for a new container. Call this for a service that is about to be stored with a new spec.
pub fn follow_spec(state: &State, before: &Service, service: &mut Service, intent: Intent) {
    let container = service.container();
    let is_new = intent != Intent::Rollback && !is_in_use(state, before, container);
    let is_retry = intent != Intent::Change && service.hook_failure().is_some();
    interruption::carry_over(before, service);
    let is_unmigrated = service.gates.is_unmigrated;
    let keeps_waiting = intent == Intent::Rollback
        && (is_unmigrated || before.gates.interrupted.is_some())
        && !interruption::has_failing_prerequisite(state, before);
    let comes_back = service.gates.interrupted.is_some() && (!is_unmigrated || service.spec.hook_steps > 0);
    let has_stable_task =
        || comes_back || state.tasks_of(&before.id).any(|task| is_stable_server(before, task));
    let migrates = is_new || (intent == Intent::Rollback && lacks_migrations(state, before, service));
    let Service { spec, gates, .. } = service;
    if spec.hook_steps > 0 && migrates {
        gates.awaiting_hook.insert(container);
    } else if spec.hook_steps == 0 || intent == Intent::Rollback {
        gates.awaiting_hook.remove(&container);
    }
    if spec.canaries == 0 || intent == Intent::Rollback || (is_new && !has_stable_task()) {
        gates.awaiting_promotion.remove(&container);
    } else if is_new {
        gates.awaiting_promotion.insert(container);
    }
    if is_new || (intent != Intent::Change && !keeps_waiting) {
        gates.prerequisites.clear();
    }
    if let Some(hook) = gates.hook.as_mut().filter(|_| is_new || is_retry) {
        hook.state = HookState::Superseded;
    }
}

/// Call this for a single service that returns to an earlier version.
pub fn follow_rollback(state: &State, before: &Service, service: &mut Service) {
    interruption::carry_over(before, service);
    if lacks_migrations(state, before, service) && service.spec.hook_steps > 0 {
        let container = service.container();
        service.gates.awaiting_hook.insert(container);
    }
}

fn lacks_migrations(state: &State, before: &Service, service: &Service) -> bool {
    service.gates.is_unmigrated || undone_hooks::includes(state, before, &service.spec)
}

/// The steps of a later container also migrate the data for the one that a restore has stopped. A held start stays held.
pub fn pass_hook(gates: &mut Gates, container: Revision) {
    gates.awaiting_hook.retain(|waiting| *waiting != container && Some(*waiting) != gates.interrupted);
    gates.is_unmigrated = false;
    gates.awaiting_hook.extend(gates.is_start_held.then_some(container));
}

/// Holds the start of a container, or lets it start. Call this after [`follow_spec`].
pub fn follow_hold(state: &State, before: &Service, service: &mut Service, part: ReleasePart) {
    let container = service.container();
    let has_not_run = before.gates.awaiting_hook.contains(&container) || !is_in_use(state, before, container);
    // A service without replicas is prepared without its hook, which then runs when it is scaled up.
    let skips_hook = part.skips_hook
        && !(part.is_rollback && lacks_migrations(state, before, service))
        && (!before.gates.is_start_held || before.has_run_steps());
    service.gates.is_start_held = part.holds_start && has_not_run;
    if service.gates.is_start_held {
        service.gates.awaiting_hook.insert(container);
    } else if skips_hook {
        pass_hook(&mut service.gates, container);
    } else if before.gates.is_start_held && service.has_run_steps() {
        service.gates.awaiting_hook.remove(&container);
    }
}

/// True for the current container, the stable one of an unfinished rollout, and those that slots still run.
fn is_in_use(state: &State, service: &Service, container: Revision) -> bool {
    let started = state.tasks_of(&service.id).filter(|task| task.is_live() && !task.is_held);
    let mut versions =
        [service.version].into_iter().chain(service.stable_version()).chain(started.map(|task| task.version));
    versions.any(|version| service.container_of(version) == container)
}

/// Canaries protect such a task. Without one, they would only keep the service down.
fn is_stable_server(service: &Service, task: &Task) -> bool {
    task.is_live()
        && (task.is_running() || task.was_good)
        && service.gates.has_passed(service.container_of(task.version))
}

/// Ends the waits that a change has made pointless. Call this for every service that is about to be stored with a change.
pub fn end_waits(before: &Service, service: &mut Service, is_new_rollout: bool) {
    service.gates.is_start_held &= service.awaits_hook();
    let pending = service.awaits_hook().then(|| service.container());
    if let Some(hook) = &mut service.gates.hook
        && hook.state == HookState::Running
        && Some(hook.container) != pending
    {
        hook.state = HookState::Superseded;
    }
    if is_new_rollout
        || !service.awaits_promotion()
        || canary_count(&service.spec) != canary_count(&before.spec)
    {
        set_canaries_stable(service, None);
    }
}

/// One replica keeps the stable version.
fn canary_count(spec: &StoredSpec) -> u32 {
    match spec.mode {
        ServiceMode::Replicated { replicas } => spec.canaries.min(replicas.saturating_sub(1)),
        _ => spec.canaries,
    }
}

/// Keeps the status message, which Docker's clients show, in step with the wait.
pub fn set_canaries_stable(service: &mut Service, since_ms: Option<u64>) {
    service.gates.canaries_stable_ms = since_ms;
    let (from, to) =
        if since_ms.is_some() { (IN_PROGRESS, AWAITS_PROMOTION) } else { (AWAITS_PROMOTION, IN_PROGRESS) };
    if let Some(update) = service.update.as_mut().filter(|update| update.message == from) {
        update.message = to.into();
    }
}

/// The wait does not change the service's revision, so it never conflicts with a client's update.
pub fn note_canaries_stable(step: &mut Step<'_>, before: &Service) -> Reply {
    if before.awaits_promotion() && before.is_in_update() && before.promotable_since_ms().is_none() {
        let mut service = before.clone();
        set_canaries_stable(&mut service, Some(step.wall_ms));
        step.state.put_service(service, &mut step.events);
    }
    Reply::Done
}

pub fn promote(step: &mut Step<'_>, mut service: Service) {
    let container = service.container();
    service.gates.awaiting_promotion.remove(&container);
    set_canaries_stable(&mut service, None);
    step.state.put_service(service, &mut step.events);
}

pub fn check_promotion(state: &State, service: &Service, version: Revision) -> Result<(), Refusal> {
    let is_down = state.feature_level() >= RELEASE_RUNS_LEVEL && !has_working_canaries(state, service);
    let obstacle =
        obstacle_to_promotion(service, version).or(is_down.then_some("its canaries are not running now"));
    obstacle.map_or(Ok(()), |obstacle| Err(cannot_promote(service, obstacle)))
}

pub fn cannot_promote(service: &Service, obstacle: &str) -> Refusal {
    Refusal::Invalid(format!("cannot promote service \"{}\": {obstacle}", service.spec.name))
}

/// A single slot keeps the stable version, and has no canary.
fn has_working_canaries(state: &State, service: &Service) -> bool {
    let is_up = |task: &Task| state.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
    let is_working = |task: &Task| (task.is_running() || task.status.is_periodic()) && is_up(task);
    let slots: BTreeSet<SlotId> =
        state.tasks_of(&service.id).filter(|task| task.is_live()).map(Task::slot_id).collect();
    let has_completed = state
        .recorded_slots(service.id)
        .any(|slot| slot.runs_of(service.container()).result == Some(SlotResult::Completed));
    let needs_none = canary_count(&service.spec) == 0 || (service.spec.mode.is_global() && slots.len() <= 1);
    needs_none
        || has_completed
        || state.tasks_of(&service.id).any(|task| service.is_current_canary(task) && is_working(task))
}

fn obstacle_to_promotion(service: &Service, version: Revision) -> Option<&'static str> {
    if service.version != version {
        Some("it has another version by now")
    } else if !service.awaits_promotion() {
        Some("no canaries are waiting")
    } else if service.is_paused() {
        Some("its update has failed; deploy it again, or roll it back")
    } else {
        service.promotable_since_ms().is_none().then_some("its canaries are not stable yet")
    }
}

/// A rollback runs no hook and has no canaries, so it cannot lead to a container that still needs them. The exception is a hook
/// that only a restore has made due again.
pub fn check_rollback(service: &Service, target: Revision) -> Result<(), Refusal> {
    let (gates, container) = (&service.gates, service.container_of(target));
    let reason = match gates.awaiting_hook.contains(&container) {
        _ if gates.has_passed(container) || gates.interrupted == Some(container) => return Ok(()),
        true => "its pre_start steps have not succeeded",
        false => "its canaries were not promoted",
    };
    let name = &service.spec.name;
    Err(Refusal::Invalid(format!(
        "service \"{name}\" cannot return to its previous spec, because {reason}; deploy that spec instead"
    )))
}

/// Rejects a task that would start in violation of O11 or O12. The planner follows the same rule in `slot_version`.
pub fn check_start(state: &State, service: &Service, task: &Task) -> Result<(), Refusal> {
    let container = service.container_of(task.version);
    if task.is_held || service.gates.has_passed(container) {
        return Ok(());
    }
    let canaries = state.tasks_of(&service.id).filter(|other| service.is_canary(other));
    let slots: BTreeSet<SlotId> = canaries.map(Task::slot_id).collect();
    let has_room = slots.contains(&task.slot_id()) || slots.len() < service.spec.canaries as usize;
    if has_room && !service.gates.awaiting_hook.contains(&container) {
        Ok(())
    } else {
        Err(Refusal::TaskOutdated(task.id))
    }
}
