//! Decides whether a task that replaces another has come up. Volume moves, restores and drains all ask here; rollouts have the leader's timers.

use crate::obstacle::{Prospect, Waiting};
use alloc::string::String;
use swarm_model::{Service, Task};

pub const GAVE_UP: &str = "its task has failed, and the restart policy allows no further attempt";

/// The texts are for operators, and have no log lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskResult {
    Starting,
    /// It has failed before, and may yet come up.
    Failing(String),
    /// It has run for `monitor`, or has finished a periodic run.
    Stable,
    LacksData(String),
    Failed(String),
}

/// A task has failed with `max_failures` in its slot, or once its node has given up waiting for it.
pub fn task_result(service: &Service, task: &Task, max_failures: u32, now_ms: u64) -> TaskResult {
    let status = task.status.without_details();
    // The scheduler tries another node when one has had its failures, so those of the slot count.
    let failures = status.failures.saturating_add(task.earlier_failures);
    if task.has_recorded_monitor_run(&service.spec, now_ms) || status.is_periodic() {
        TaskResult::Stable
    } else if status.data.missing.is_some() {
        TaskResult::LacksData(status.message)
    } else if status.failures == 0 {
        TaskResult::Starting
    } else if !task.is_running() && (failures >= max_failures || status.has_timed_out()) {
        TaskResult::Failed(status.failure_message().into())
    } else {
        TaskResult::Failing(status.failure_message().into())
    }
}

/// True if the slot gets no task unless an operator acts.
pub fn is_stuck(waiting: &Waiting) -> bool {
    waiting.prospect != Prospect::Soon
}
