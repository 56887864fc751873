//! Decides whether the tasks of a volume work on the node to which it has moved.

use crate::followers::have_followed;
use crate::task_result::{GAVE_UP, TaskResult, is_stuck, task_result};
use crate::waiting::waiting;
use alloc::format;
use alloc::string::String;
use swarm_model::{NodeId, Service, ServiceId, SlotId, SlotResult, VolumeMove};
use swarm_state::State;

/// With fewer failures, a task may only have waited for another one that has moved with it.
const MAX_FAILURES: u32 = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MoveResult {
    Pending,
    Stable,
    /// With a sentence for operators. It has no log lines.
    Failed(String),
}

/// The result of a completed move, for the services and slots that `counts` selects, and then for the linked services that
/// follow them. Jobs do not count.
pub fn move_result(
    state: &State,
    record: &VolumeMove,
    now_ms: u64,
    counts: impl Fn(ServiceId, u32) -> bool,
) -> MoveResult {
    let mut result = MoveResult::Stable;
    for volume in record.volumes.iter().flat_map(|name| state.volumes_named(name)) {
        let is_counted = |service: &&Service| {
            let mounts_it = service.volumes_of(service.version, volume.slot).contains(&volume.name);
            volume.node == record.to
                && mounts_it
                && !service.spec.mode.is_job()
                && counts(service.id, volume.slot)
        };
        let Some(service) = state.service_named(&volume.service).filter(is_counted) else { continue };
        match of_slot(state, service, SlotId::Replica(volume.slot), record.to, now_ms) {
            MoveResult::Stable => {}
            MoveResult::Pending => result = MoveResult::Pending,
            failed @ MoveResult::Failed(_) => return failed,
        }
    }
    if result != MoveResult::Stable {
        return result;
    }
    match have_followed(state, record, now_ms) {
        Ok(true) => MoveResult::Stable,
        Ok(false) => MoveResult::Pending,
        Err(reason) => MoveResult::Failed(reason),
    }
}

fn of_slot(state: &State, service: &Service, id: SlotId, node: NodeId, now_ms: u64) -> MoveResult {
    // The service has been scaled down.
    let Some(slot) = state.slot(service.id, id) else { return MoveResult::Stable };
    let failed = |why: &str| {
        let (name, host) = (&service.spec.name, state.hostname(node));
        MoveResult::Failed(format!("service \"{name}\" does not run on {host}: {why}"))
    };
    if let Some(task) = state.tasks_in(&service.id, id).find(|task| task.is_live() && task.node == node) {
        return match task_result(service, task, MAX_FAILURES, now_ms) {
            _ if task.was_good => MoveResult::Stable,
            TaskResult::Stable => MoveResult::Stable,
            TaskResult::Starting | TaskResult::Failing(_) => MoveResult::Pending,
            TaskResult::LacksData(why) | TaskResult::Failed(why) => failed(&why),
        };
    }
    match slot.runs_of(service.container_of(slot.version)).result {
        Some(SlotResult::Completed) => MoveResult::Stable,
        Some(SlotResult::GaveUp) => failed(GAVE_UP),
        None => waiting(state, service, now_ms)
            .into_iter()
            .find(|waiting| waiting.slot == Some(id) && is_stuck(waiting))
            .map_or(MoveResult::Pending, |waiting| failed(&waiting.reason)),
    }
}
