//! Decides whether the tasks of a volume work on the node to which it has moved.

use alloc::format;
use alloc::string::String;
use swarm_model::{Task, TaskState, VolumeMove};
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

/// The result of those tasks of a completed move that `counts` selects. Jobs do not count.
pub fn move_result(
    state: &State,
    record: &VolumeMove,
    now_ms: u64,
    counts: impl Fn(&Task) -> bool,
) -> MoveResult {
    let is_of_move = |task: &&Task| {
        let has_failed_since = task.status.state == TaskState::Failed && task.revision > record.revision;
        task.wanted
            && (task.is_live() || has_failed_since)
            && task.volumes.iter().any(|name| record.volumes.contains(name))
    };
    let mut result = MoveResult::Stable;
    for task in state.tasks_on(&record.to).filter(is_of_move).filter(|task| counts(task)) {
        match of_task(state, task, now_ms) {
            MoveResult::Stable => {}
            MoveResult::Pending => result = MoveResult::Pending,
            failed @ MoveResult::Failed(_) => return failed,
        }
    }
    result
}

fn of_task(state: &State, task: &Task, now_ms: u64) -> MoveResult {
    let service = state.service(&task.service).filter(|service| !service.spec.mode.is_job());
    let Some(service) = service else { return MoveResult::Stable };
    let status = task.status.without_details();
    let failed = |why: &str| {
        let host = state.hostname(task.node);
        MoveResult::Failed(format!("service \"{}\" does not run on {host}: {why}", task.service_name))
    };
    let ran_ms = now_ms.saturating_sub(status.since_ms);
    if task.was_good || (task.is_running() && ran_ms >= service.spec.update.monitor_ms) {
        MoveResult::Stable
    } else if status.data.missing.is_some() {
        failed(&status.message)
    } else if !task.is_running() && (status.failures >= MAX_FAILURES || !task.is_live()) {
        failed(status.failure_message())
    } else {
        MoveResult::Pending
    }
}
