//! Decides how long a service remembers the container that a restore has stopped (`Gates::interrupted`).

use crate::State;
use swarm_model::{Service, ServiceMode, SlotResult, Task};

pub fn begin(service: &mut Service) {
    let serves = !service.spec.mode.is_job() && service.spec.mode != ServiceMode::Replicated { replicas: 0 };
    if serves && service.is_good && !service.is_gated() {
        service.gates.interrupted = Some(service.container());
    }
}

/// Forgets what a new spec makes obsolete. A container whose hook has failed on the restored data does not come back.
pub fn carry_over(before: &Service, service: &mut Service) {
    // A version without a hook has become stable on that data.
    service.gates.is_unmigrated &= !before.is_good || before.awaits_hook();
    let is_over = match before.gates.interrupted == Some(before.container()) {
        true => service.container() != before.container() && before.hook_failure().is_some(),
        false => before.is_good && !before.awaits_hook(),
    };
    service.gates.interrupted.take_if(|_| is_over);
}

/// True if the task shows that the service is back, or that the container fails on the restored data. While its hook is due, a
/// rollback still has to know.
pub fn is_ended_by(service: &Service, task: &Task) -> bool {
    let Some(stopped) = service.gates.interrupted else { return false };
    let container = service.container_of(task.version);
    let has_result = task.is_running() || (container == stopped && task.status.failures > 0);
    has_result && service.gates.has_passed(container) && !service.gates.is_unmigrated
}

/// A rollback does not wait for such a service, because it changes no job and could never end.
pub fn has_failing_prerequisite(state: &State, service: &Service) -> bool {
    let mut awaited = service.gates.prerequisites.iter().filter_map(|name| state.service_named(name));
    awaited.any(|other| is_failing(state, other))
}

fn is_failing(state: &State, service: &Service) -> bool {
    let mut results = state.recorded_slots(service.id).map(|slot| slot.runs_of(service.container()).result);
    results.any(|result| result == Some(SlotResult::GaveUp))
        || state.tasks_of(&service.id).any(|task| task.is_live() && task.status.failures > 0)
}
