//! Decides when migrations, and the services that depend on them, may start on restored data.

use crate::counts::{count_wanted, finished_slots};
use crate::obstacle::{Blocked, Prospect, WaitCause};
use alloc::format;
use swarm_model::{NodeState, Service, SlotResult, Task};
use swarm_state::State;

/// The site is down meanwhile.
const LONGEST_MONITOR_MS: u64 = 5_000;

/// Fails while a service has to wait for others after a restore.
pub fn check_prerequisites(state: &State, service: &Service, now_ms: u64) -> Result<(), Blocked> {
    let blocked =
        |what: &str| Err(Blocked::new(WaitCause::Gate, Prospect::Soon, format!("waiting for {what}")));
    if let Some(other) = missing_prerequisite(state, service, now_ms) {
        return blocked(other.spec.name.as_str());
    }
    // The end of that restore would interrupt the migration.
    let of_lost_nodes =
        state.active_restores().filter(|restore| restore.holder.is_some_and(|holder| holder != restore.node));
    let mut volumes = of_lost_nodes.flat_map(|restore| &restore.backup.volumes);
    if !service.gates.prerequisites.is_empty() && volumes.any(|volume| volume.stack == service.stack) {
        return blocked("the other volumes of its stack");
    }
    Ok(())
}

/// A service that is scaled to 0 counts only if it may have the restored data.
pub fn missing_prerequisite<'s>(state: &'s State, service: &Service, now_ms: u64) -> Option<&'s Service> {
    let is_needed =
        |other: &&Service| !other.spec.backups.is_empty() || count_wanted(state, other, now_ms) > 0;
    let needed = service.gates.prerequisites.iter().filter_map(|name| state.service_named(name));
    needed.filter(is_needed).find(|other| !other.is_scheduled() && count_up(state, other, now_ms) == 0)
}

/// Counts the tasks that are stable or have completed.
pub fn count_up(state: &State, service: &Service, now_ms: u64) -> usize {
    let is_on_ready_node =
        |task: &&Task| state.node(&task.node).is_some_and(|node| node.status.state == NodeState::Ready);
    let tasks = state.tasks_of(&service.id).filter(|task| task.wanted && !service.spec.mode.is_job());
    let stable_ms = service.spec.update.monitor_ms.min(LONGEST_MONITOR_MS);
    let has_lasted = |task: &Task| task.is_running() && now_ms.abs_diff(task.status.since_ms) >= stable_ms;
    let is_stable = |task: &&Task| has_lasted(task) || task.status.is_periodic();
    tasks.filter(is_on_ready_node).filter(is_stable).count()
        + finished_slots(state, service, SlotResult::Completed).len()
}
