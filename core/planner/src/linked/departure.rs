//! Keeps a group working on a node that it has to leave, until all its replacements have started.

use super::group::Group;
use crate::obstacle::{Blocked, Prospect, WaitCause};
use swarm_model::{Service, Task};
use swarm_state::State;

/// Fails while a linked service may need `old`, because it runs on the same node and its own replacement has yet to start.
pub fn check_departure(state: &State, service: &Service, old: &Task) -> Result<(), Blocked> {
    let Some(group) = Group::inseparable(state, &service.spec) else { return Ok(()) };
    let mut others = group.members.iter().skip(1).filter_map(|member| member.replicated(state));
    if others.any(|other| awaits_replacement(state, other, old)) {
        let reason = "waiting until its linked services have started on their new node";
        return Err(Blocked::new(WaitCause::Predecessor, Prospect::Soon, reason));
    }
    Ok(())
}

/// A held task that has its image starts only after its predecessor's exit, so there is nothing to wait for.
fn awaits_replacement(state: &State, service: &Service, beside: &Task) -> bool {
    let is_starting = |task: &Task| {
        let is_ready = task.is_running() || (task.is_held && task.status.is_prepared);
        task.is_live() && task.node != beside.node && !is_ready
    };
    let here = state.tasks_of(&service.id).filter(|task| task.node == beside.node);
    here.filter(|task| task.is_live() && task.is_running())
        .any(|task| state.tasks_in(&service.id, task.slot_id()).any(is_starting))
}
