//! Checks that a drain or a rebalance gives up at most `parallelism` working tasks for replacements that have not proved stable.

use crate::checks::{SlotKey, require};
use crate::world::{Checked, World};
use std::collections::BTreeSet;
use swarm_model::{Service, SlotResult, Task};
use swarm_planner::is_task_lost;
use swarm_state::{ChangeTasks, Command, State, TaskChange};

#[derive(Default)]
pub struct DrainLedger {
    /// The slots that have given up a running task, and have had no stable one since.
    unproven: BTreeSet<SlotKey>,
}

impl DrainLedger {
    /// A new leader takes run times from the wall clock.
    pub fn note_clock_jump(&mut self) {
        self.unproven.clear();
    }
}

impl World {
    pub fn check_given_up(&mut self, before: &State, command: &Command) -> Checked {
        let (state, wall_ms) = (&self.state, self.wall_ms());
        let unproven = &mut self.drain_ledger.unproven;
        unproven.retain(|key| is_unproven(before, key, wall_ms) && is_unproven(state, key, wall_ms));
        let Command::ChangeTasks(ChangeTasks { service, changes, .. }) = command else { return Ok(()) };
        let Some(service) = state.service(service) else { return Ok(()) };
        let stopped = changes.iter().filter_map(|change| match change {
            TaskChange::Stop(id) => before.task(id).filter(|task| task.wanted && task.is_running()),
            _ => None,
        });
        let given_up: Vec<SlotKey> = stopped
            .filter(|old| is_moved(state, service, old))
            .map(|old| (service.id, old.slot_id()))
            .filter(|key| is_unproven(state, key, wall_ms))
            .collect();
        if given_up.is_empty() {
            return Ok(());
        }
        unproven.extend(given_up);
        let count = unproven.iter().filter(|(id, _)| *id == service.id).count();
        self.seen.insert("working task given up".into());
        require(count <= self.apps[&service.id].parallelism as usize, || {
            format!("O1: {count} working tasks of {} were given up for unproven ones", service.spec.name)
        })
    }
}

/// True if a plan has stopped the task for a replacement on another node, because of a drain or a rebalance.
fn is_moved(state: &State, service: &Service, old: &Task) -> bool {
    let is_drained = state.node(&old.node).is_some_and(|node| node.is_drained());
    let is_replacement = |new: &Task| new.is_live() && new.node != old.node && new.version == old.version;
    (is_drained || old.moves_to.is_some())
        && !service.spec.mode.is_job()
        && !is_task_lost(state, old, 0)
        && state.task(&old.id).is_some_and(|task| !task.wanted)
        && state.tasks_in(&service.id, old.slot_id()).any(is_replacement)
}

/// False once the slot has a stable task, has lost its tasks for another reason, or is up to a rollout.
fn is_unproven(state: &State, (id, slot): &SlotKey, wall_ms: u64) -> bool {
    let (Some(service), Some(record)) = (state.service(id), state.slot(*id, *slot)) else { return false };
    let live = || state.tasks_in(id, *slot).filter(|task| task.is_live() && !is_task_lost(state, task, 0));
    let is_stable = |task: &Task| {
        task.is_running() && wall_ms.abs_diff(task.status.since_ms) >= service.spec.update.monitor_ms
    };
    let has_given_up =
        record.runs_of(service.container_of(record.version)).result == Some(SlotResult::GaveUp);
    !service.is_in_update() && (has_given_up || live().next().is_some()) && !live().any(is_stable)
}
