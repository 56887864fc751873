//! Decides how long a service remembers the container that a restore has stopped (`Gates::interrupted`).

use crate::State;
use swarm_model::{Revision, Service, ServiceMode, SlotResult, Task};

pub fn begin(service: &mut Service) {
    let serves = !service.spec.mode.is_job() && service.spec.mode != ServiceMode::Replicated { replicas: 0 };
    if serves && service.is_good && !service.is_gated() {
        service.gates.interrupted = Some(service.container());
    }
}

/// The container to remember with the next spec. One whose hook has failed on the restored data does not come back.
pub fn carried_over(before: &Service, is_new_container: bool) -> Option<Revision> {
    let stopped = before.gates.interrupted?;
    let is_over = match stopped == before.container() {
        true => is_new_container && before.hook_failure().is_some(),
        false => before.is_good,
    };
    (!is_over).then_some(stopped)
}

/// True if the task shows that the service is back, or that the container fails on the restored data. While its hook is due, a
/// rollback still has to know.
pub fn is_ended_by(service: &Service, task: &Task) -> bool {
    let Some(stopped) = service.gates.interrupted else { return false };
    let container = service.container_of(task.version);
    let has_result = task.is_running() || (container == stopped && task.status.failures > 0);
    has_result && service.gates.has_passed(container) && !service.gates.is_unmigrated()
}

/// A rollback waits for the migration of restored data, unless that has failed: then it is the way out. The hook of a new version says
/// nothing about the earlier ones.
pub fn has_migration_failed(state: &State, service: &Service) -> bool {
    let has_run_before = service.gates.interrupted == Some(service.container()) || service.is_restoring();
    let mut awaited = service.gates.prerequisites.iter().filter_map(|name| state.service_named(name));
    (has_run_before && service.hook_failure().is_some()) || awaited.any(|other| is_failing(state, other))
}

fn is_failing(state: &State, service: &Service) -> bool {
    let mut results = state.recorded_slots(service.id).map(|slot| slot.runs_of(service.container()).result);
    results.any(|result| result == Some(SlotResult::GaveUp))
        || state.tasks_of(&service.id).any(|task| task.is_live() && task.status.failures > 0)
}
