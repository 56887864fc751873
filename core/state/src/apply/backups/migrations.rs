//! Makes migrations run again after a restore, once the services that they need are up.

use super::{interruption, undone_hooks};
use crate::apply::{Step, task};
use alloc::vec::Vec;
use swarm_model::{BACKUPS_LEVEL, HookState, Revision, Service, Slot, Task, TaskId, VolumeRestore};

pub fn repeat(step: &mut Step<'_>, restore: &VolumeRestore) {
    undone_hooks::note(step, restore);
    let users = step.state.restore_users(restore);
    let migrations = step.state.migrations_after(restore);
    let mut stopped = Vec::new();
    for migration in migrations.repeated {
        let mut service = interrupted(step, migration, &users);
        set_hook_due(&mut service, migration.spec.hook_steps > 0);
        // A deploy may have replaced the container since its tasks were stopped.
        service
            .gates
            .awaiting_hook
            .extend(service.gates.interrupted.filter(|earlier| has_steps(migration, *earlier)));
        stopped.push(service);
    }
    stopped.extend(migrations.dependents.iter().map(|service| interrupted(step, service, &[])));
    let stacks: Vec<_> = migrations.skipped.iter().map(|(service, _)| &service.stack).collect();
    let of_stacks =
        step.state.services().filter(|service| restore.skips_migrations && stacks.contains(&&service.stack));
    let freed: Vec<Service> = of_stacks.filter_map(without_waits).collect();
    stopped.into_iter().for_each(|service| start_over(step, service));
    freed.into_iter().for_each(|service| step.state.put_service(service, &mut step.events));
}

fn has_steps(service: &Service, container: Revision) -> bool {
    service
        .versions()
        .any(|(version, spec)| service.container_of(version) == container && spec.hook_steps > 0)
}

fn with_prerequisites(step: &Step<'_>, before: &Service, users: &[&Service]) -> Service {
    let mut service = before.clone();
    service.gates.prerequisites.extend(step.state.prerequisites(before, users));
    service
}

fn interrupted(step: &Step<'_>, before: &Service, users: &[&Service]) -> Service {
    let mut service = with_prerequisites(step, before, users);
    interruption::begin(&mut service);
    service
}

/// Frees a service that the failed migration of an earlier restore keeps down. Only a restore closes the gates of a stable version.
fn without_waits(before: &Service) -> Option<Service> {
    let waits = before.hook_failure().is_some() || !before.gates.prerequisites.is_empty();
    let is_rollback = before.update.as_ref().is_some_and(|update| update.phase.is_rollback());
    let has_run_before = before.is_good || is_rollback || before.is_restoring();
    let is_freed = (has_run_before && waits) || before.gates.is_unmigrated;
    let mut service = (is_freed && !before.spec.mode.is_job()).then(|| before.clone())?;
    service.gates.prerequisites.clear();
    service.gates.is_unmigrated = false;
    // The slots of a paused rollout run the stable version.
    if let Some(stable) = before.stable_version() {
        service.gates.awaiting_hook.remove(&before.container_of(stable));
    }
    if has_run_before {
        set_hook_due(&mut service, false);
    }
    Some(service)
}

fn set_hook_due(service: &mut Service, is_due: bool) {
    let container = service.container();
    service.gates.is_unmigrated = is_due;
    service.gates.awaiting_hook.remove(&container);
    service.gates.awaiting_hook.extend((is_due || service.gates.is_start_held).then_some(container));
    if let Some(hook) = &mut service.gates.hook {
        hook.state = HookState::Superseded;
    }
}

/// The service's tasks stop, because they must not see data that is not migrated (O11).
fn start_over(step: &mut Step<'_>, service: Service) {
    let container = service.container();
    let tasks = step.state.tasks_of(&service.id);
    let started = tasks.filter(|task| !task.is_held && service.container_of(task.version) == container);
    for id in started.map(|task| task.id).collect::<Vec<TaskId>>() {
        task::stop_one(step, id);
    }
    for mut slot in step.state.recorded_slots(service.id).cloned().collect::<Vec<Slot>>() {
        slot.runs.retain(|runs| runs.container != container);
        step.state.put_slot(slot);
    }
    step.state.put_service(service, &mut step.events);
}

/// Call this when scheduling resumes. A deploy that was only stored could not wait for the dependencies of its hooks.
pub fn await_dependencies(step: &mut Step<'_>) {
    let hooked = step
        .state
        .services()
        .filter(|service| service.awaits_hook() && step.state.feature_level() >= BACKUPS_LEVEL);
    for service in hooked.map(|service| with_prerequisites(step, service, &[])).collect::<Vec<_>>() {
        step.state.put_service(service, &mut step.events);
    }
}

/// Call this for a reported task. Once one has started, the service restarts whatever its dependencies do.
pub fn end_wait(step: &mut Step<'_>, task: &Task) {
    let Some(service) = step.state.service(&task.service).filter(|_| task.wanted) else { return };
    let container = service.container_of(task.version);
    let has_started = !service.gates.prerequisites.is_empty()
        && task.status.has_had_container()
        && container == service.container();
    let is_back = interruption::is_ended_by(service, task);
    if has_started || is_back {
        let mut service = service.clone();
        if has_started {
            service.gates.prerequisites.clear();
        }
        if is_back {
            service.gates.interrupted = None;
        }
        step.state.put_service(service, &mut step.events);
    }
}
