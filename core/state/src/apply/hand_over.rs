//! Completes the handover of a stopping task once the nodes have acknowledged it, and expires its retired addresses.

use super::Step;
use crate::limits::MAX_HAND_OVERS_PER_COMMAND;
use crate::{Refusal, Reply};
use swarm_model::{Task, TaskId};

/// Lets the nodes send the stop signal to these tasks. Tasks that do not wait for that are ignored.
pub fn finish(step: &mut Step<'_>, tasks: &[TaskId]) -> Result<Reply, Refusal> {
    if tasks.len() > MAX_HAND_OVERS_PER_COMMAND {
        return Err(Refusal::TooMany { what: "tasks".into(), limit: MAX_HAND_OVERS_PER_COMMAND });
    }
    for id in tasks {
        if step.state.indices.handing_over.contains(id)
            && let Some(task) = step.state.task(id)
        {
            let task = Task { hands_over: false, revision: step.index, ..task.clone() };
            step.state.put_task(task, &mut step.events);
        }
    }
    Ok(Reply::Done)
}

pub fn expire_addresses(step: &mut Step<'_>) -> Reply {
    step.state.expire_retired_addresses(&mut step.events);
    Reply::Done
}
