//! Keeps a drain or a rebalance from stopping a working task while earlier replacements have not proved that they work.
//!
//! A replacement has no mark, so every slot counts whose task is new or down. During a rollout, the budget does this instead,
//! except for the slots that a gate holds back.

use crate::budget::Budget;
use crate::classify::is_evicted;
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::pace::{Pace, has_been_tried};
use crate::slots::{ServiceView, SlotView};
use alloc::format;
use alloc::vec::Vec;
use swarm_model::{SlotId, SlotResult, Task};

pub struct UnstableSlots(Vec<UnstableSlot>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UnstableSlot {
    /// False if its task has failed, or waits for its data.
    is_running: bool,
    id: SlotId,
}

impl UnstableSlots {
    pub fn of(view: &ServiceView<'_>, pace: &mut Pace<'_>) -> Self {
        let slots = view.wanted.iter().filter(|_| !view.service.is_in_update() || view.service.is_gated());
        Self(slots.filter_map(|slot| UnstableSlot::of(view, slot, pace)).collect())
    }

    /// Fails if the slots other than `next` use up the budget.
    pub fn check(&self, budget: &Budget, next: SlotId) -> Result<(), Blocked> {
        let others = || self.0.iter().filter(|slot| slot.id != next);
        let Some(worst) = others().min().filter(|_| !budget.may_take_down_beside(others().count())) else {
            return Ok(());
        };
        let number = worst.id.number();
        let (prospect, reason) = match worst.is_running {
            true => (Prospect::Soon, format!("waiting until replica {number} is stable")),
            false => (Prospect::NoRoom, format!("keeps running, because replica {number} is down")),
        };
        Err(Blocked::new(WaitCause::Predecessor, prospect, reason))
    }
}

impl UnstableSlot {
    fn of(view: &ServiceView<'_>, slot: &SlotView<'_>, pace: &mut Pace<'_>) -> Option<Self> {
        let id = slot.id;
        let live: Vec<_> = slot.live().filter(|task| !view.is_lost(task)).collect();
        let has_to_leave = |task: &Task| task.moves_to.is_some() || is_evicted(view, task, task.version);
        match live.as_slice() {
            // It may be an earlier replacement whose node has been drained too.
            [task] | [task, Task { is_held: true, .. }] | [Task { is_held: true, .. }, task]
                if task.is_running() && has_to_leave(task) =>
            {
                (!pace.has_run_for_monitor(task)).then_some(Self { is_running: true, id })
            }
            [] => {
                let has_given_up =
                    slot.result(view.service, slot.record.as_ref()?.version) == Some(SlotResult::GaveUp);
                has_given_up.then_some(Self { is_running: false, id })
            }
            [task] if has_to_leave(task) => None,
            // The budget counts a task that is still starting.
            [task]
                if !task.is_held
                    && (has_been_tried(task) || pace.is_settled(task))
                    && !pace.has_run_for_monitor(task) =>
            {
                Some(Self { is_running: task.is_running(), id })
            }
            _ => None,
        }
    }
}
