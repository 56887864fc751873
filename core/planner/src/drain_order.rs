//! Stops the tasks that cannot leave a drained node only after the others have left it. Those may need a database or an agent there to
//! finish their work, and their replacements may need it to start.
//!
//! On a node that keeps its stuck tasks, a replica without another node counts as still leaving. So nothing there stops without a
//! replacement while that replica is there.

use crate::classify::keeps_failing;
use crate::obstacle::{Prospect, Waiting};
use crate::waiting::waiting;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{NodeId, ServiceId, Task};
use swarm_state::{State, TaskChange};

/// How long a replacement that starts after its predecessor's exit may take to become stable.
const REPLACEMENT_MS: u64 = 5 * 60_000;
/// No event says that a replacement has become stable.
const RECHECK_MS: u64 = 1_000;

/// The tasks that stop last wait for one of these events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Departure {
    /// A task has yet to exit.
    Exit,
    /// A replacement has yet to become stable.
    Replacement,
}

/// The result for the tasks of one service that get no replacement.
#[derive(Default)]
pub struct LastStops {
    pub changes: Vec<TaskChange>,
    /// True if a task keeps running for now.
    pub is_waiting: bool,
    pub due_in_ms: Option<u64>,
}

pub struct DrainOrder<'a> {
    state: &'a State,
    now_ms: u64,
    waiting: BTreeMap<ServiceId, Vec<Waiting>>,
}

impl<'a> DrainOrder<'a> {
    pub fn new(state: &'a State, now_ms: u64) -> Self {
        Self { state, now_ms, waiting: BTreeMap::new() }
    }

    /// `unreplaced`: the tasks that have to leave their nodes, and that no other node can take.
    pub fn stop(mut self, unreplaced: &[&Task]) -> LastStops {
        let (mut stops, mut departures) = (LastStops::default(), BTreeMap::new());
        for task in unreplaced {
            let departure = *departures.entry(task.node).or_insert_with(|| self.departure(task.node));
            match departure.filter(|_| self.is_worth_keeping(task)) {
                None => stops.changes.push(TaskChange::Stop(task.id)),
                Some(Departure::Exit) => stops.is_waiting = true,
                Some(Departure::Replacement) => stops.due_in_ms = Some(RECHECK_MS),
            }
        }
        stops
    }

    /// True if the task stops last, because nothing is going to replace it or to complete it.
    pub fn cannot_move(&mut self, task: &Task) -> bool {
        task.is_live() && self.is_worth_keeping(task) && !self.is_leaving(task)
    }

    fn is_worth_keeping(&self, task: &Task) -> bool {
        task.is_running() || self.keeps_stuck_tasks(task.node)
    }

    /// `None` unless the node is drained, and a task is still on its way out.
    fn departure(&mut self, node: NodeId) -> Option<Departure> {
        let state = self.state;
        state.node(&node).filter(|node| node.is_drained())?;
        if state.tasks_on(&node).any(|task| self.is_leaving(task)) {
            return Some(Departure::Exit);
        }
        state.tasks_on(&node).any(|task| self.awaits_replacement(task)).then_some(Departure::Replacement)
    }

    fn is_leaving(&mut self, task: &Task) -> bool {
        let (state, now_ms) = (self.state, self.now_ms);
        let Some(service) = state.service(&task.service) else { return false };
        if task.is_held || task.status.state.is_final() {
            return false;
        }
        if service.spec.mode.is_job() {
            return task.wanted && task.status.has_running_container();
        }
        if !task.wanted {
            return state.rivals_of(task).next().is_some();
        }
        if service.spec.mode.is_global() {
            return false;
        }
        if self.keeps_stuck_tasks(task.node) {
            return true;
        }
        let has_no_node = |waiting: &Waiting| {
            waiting.slot == Some(task.slot_id())
                && waiting.task.is_none()
                && waiting.prospect != Prospect::Soon
        };
        !self
            .waiting
            .entry(service.id)
            .or_insert_with(|| waiting(state, service, now_ms))
            .iter()
            .any(has_no_node)
    }

    fn keeps_stuck_tasks(&self, node: NodeId) -> bool {
        self.state.node(&node).is_some_and(|node| node.keeps_stuck_tasks)
    }

    fn awaits_replacement(&self, old: &Task) -> bool {
        let Some(service) = self.state.service(&old.service) else { return false };
        let age_ms = |task: &Task| self.now_ms.abs_diff(task.status.since_ms);
        let is_settled = |new: &Task| {
            let is_stable = new.is_running() && age_ms(new) >= service.spec.update.monitor_ms;
            is_stable || new.was_good || keeps_failing(new)
        };
        !old.wanted && age_ms(old) < REPLACEMENT_MS && !self.state.rivals_of(old).all(is_settled)
    }
}
