//! Records which tasks a rebalance moves. The planner replaces them.

use super::Step;
use super::service::existing;
use crate::limits::MAX_MOVES_PER_COMMAND;
use crate::{MoveTasks, Refusal, Reply};
use alloc::vec::Vec;
use swarm_model::{NodeId, ServiceId, Task, TaskId};

pub fn move_tasks(step: &mut Step<'_>, command: &MoveTasks) -> Result<Reply, Refusal> {
    if command.moves.len() > MAX_MOVES_PER_COMMAND {
        return Err(Refusal::TooMany { what: "moves".into(), limit: MAX_MOVES_PER_COMMAND });
    }
    let service = existing(step, command.service)?;
    if service.revision != command.if_revision {
        let (name, expected) = (service.spec.name.clone(), command.if_revision);
        return Err(Refusal::ServiceChanged { name, expected, found: service.revision });
    }
    if step.state.is_scheduling_paused() {
        return Err(Refusal::SchedulingPaused);
    }
    let is_movable = |task: &Task| task.service == service.id && task.is_live() && task.volumes.is_empty();
    if let Some((id, _)) = command.moves.iter().find(|(id, _)| !step.state.task(id).is_some_and(is_movable)) {
        return Err(Refusal::TaskOutdated(*id));
    }
    command.moves.iter().for_each(|(task, node)| set_destination(step, *task, Some(*node)));
    Ok(Reply::Done)
}

pub fn cancel_all(step: &mut Step<'_>, service: ServiceId) {
    let moving = step.state.tasks_of(&service).filter(|task| task.moves_to.is_some());
    let moving: Vec<TaskId> = moving.map(|task| task.id).collect();
    moving.into_iter().for_each(|task| set_destination(step, task, None));
}

pub fn set_destination(step: &mut Step<'_>, id: TaskId, moves_to: Option<NodeId>) {
    if let Some(task) = step.state.task(&id).filter(|task| task.is_live()) {
        let task = Task { moves_to, revision: step.index, ..task.clone() };
        step.state.put_task(task, &mut step.events);
    }
}
