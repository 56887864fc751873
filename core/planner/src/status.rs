//! Determines the rollout status of each slot for the current version of its service.

use crate::classify::SlotTasks;
use crate::obstacle::{Blocked, Prospect};
use crate::pace::Pace;
use crate::slots::{ServiceView, SlotView};
use swarm_model::{Availability, Revision, Service, SlotResult, Task};

#[derive(Debug, Clone)]
pub enum SlotStatus {
    Stable,
    Failed,
    /// It waits for its turn, or for its new task, which was last reported at this revision.
    Open(Revision),
    /// It runs an old task, and cannot get a new one.
    Blocked(Blocked),
    /// It has no usable node, and catches up later.
    Skipped(Blocked),
    /// It may get the version only after the hook, or after promotion.
    HeldBack,
}

impl SlotStatus {
    /// `tasks` are classified for the current version. `blocked`: why the slot could not take its next step.
    pub fn of(
        view: &ServiceView<'_>,
        slot: &SlotView<'_>,
        tasks: &SlotTasks<'_>,
        blocked: Option<&Blocked>,
        pace: &mut Pace<'_>,
    ) -> Self {
        let service = view.service;
        match slot.result(service, service.version) {
            Some(SlotResult::Completed) => return Self::Stable,
            Some(SlotResult::GaveUp) => return Self::Failed,
            None => {}
        }
        let new = tasks.current;
        if slot.has_failed_rollout() {
            return match new {
                Some(new) if has_recovered(service, new, pace) => Self::Stable,
                Some(_) | None => Self::Failed,
            };
        }
        let keeps_old_task = blocked.is_some() && tasks.is_old_serving();
        if let Some(new) = new
            && pace.is_stable(new)
            && !keeps_old_task
        {
            return Self::Stable;
        }
        match blocked.filter(|blocked| blocked.prospect != Prospect::Soon) {
            None => Self::Open(new.map_or(0, |task| task.revision)),
            Some(blocked) if new.is_none() && !has_usable_node(view, tasks) => Self::Skipped(blocked.clone()),
            Some(blocked) => Self::Blocked(blocked.clone()),
        }
    }
}

/// True if the failure in this task's slot no longer counts. It always counts while the rollout is open.
fn has_recovered(service: &Service, task: &Task, pace: &mut Pace<'_>) -> bool {
    if service.is_in_update() {
        false
    } else if service.is_paused() {
        pace.has_recovered(task)
    } else {
        // After a rollout that has accepted the failure, the task only has to be stable again.
        pace.has_run_for_monitor(task)
    }
}

/// True if the slot's old task runs, on a node that is not paused.
pub fn has_usable_node(view: &ServiceView<'_>, tasks: &SlotTasks<'_>) -> bool {
    let node = tasks.old.and_then(|(old, _)| view.state.node(&old.node));
    tasks.is_old_serving() && node.is_some_and(|node| node.availability != Availability::Pause)
}
