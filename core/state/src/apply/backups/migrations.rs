//! Makes migrations run again after a restore, once the services that they need are up.

use crate::apply::{Step, task};
use alloc::vec::Vec;
use swarm_model::{BACKUPS_LEVEL, HookState, Service, Slot, TaskId, VolumeRestore};

pub fn repeat(step: &mut Step<'_>, restore: &VolumeRestore) {
    let users = step.state.restore_users(restore);
    let mut repeated = Vec::new();
    // A paused rollout runs no hook, so its tasks would never return.
    for migration in step.state.migrations_after(restore).into_iter().filter(|service| !service.is_paused()) {
        let mut service = migration.clone();
        service.gates.prerequisites.extend(step.state.prerequisites(migration, &users));
        repeated.push(service);
    }
    repeated.into_iter().for_each(|service| run_again(step, service));
}

/// The service's tasks stop, because they must not see data that is not migrated (O11).
fn run_again(step: &mut Step<'_>, mut service: Service) {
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
    if service.spec.hook_steps > 0 {
        service.gates.awaiting_hook.insert(container);
    }
    if let Some(hook) = &mut service.gates.hook {
        hook.state = HookState::Superseded;
    }
    step.state.put_service(service, &mut step.events);
}

/// Call this when scheduling resumes. A deploy that was only stored could not wait for the dependencies of its hooks.
pub fn await_dependencies(step: &mut Step<'_>) {
    if step.state.feature_level() < BACKUPS_LEVEL {
        return;
    }
    for mut service in
        step.state.services().filter(|service| service.awaits_hook()).cloned().collect::<Vec<_>>()
    {
        let needed = step.state.prerequisites(&service, &[]);
        service.gates.prerequisites.extend(needed);
        step.state.put_service(service, &mut step.events);
    }
}
