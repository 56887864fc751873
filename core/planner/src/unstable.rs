//! Keeps a drain or a rebalance from stopping a working task while earlier replacements have not proved that they work.
//!
//! A replacement has no mark, so every slot counts whose task is new or down. During a rollout, the budget does this instead.

use crate::budget::Budget;
use crate::classify::is_evicted;
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::pace::Pace;
use crate::slots::{ServiceView, SlotView};
use alloc::format;
use alloc::vec::Vec;
use swarm_model::SlotResult;

pub struct UnstableSlots(Vec<UnstableSlot>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UnstableSlot {
    /// False if its task has failed, or waits for its data.
    is_running: bool,
    number: u32,
}

impl UnstableSlots {
    pub fn of(view: &ServiceView<'_>, pace: &mut Pace<'_>) -> Self {
        let slots = view.wanted.iter().filter(|_| !view.service.is_in_update());
        Self(slots.filter_map(|slot| UnstableSlot::of(view, slot, pace)).collect())
    }

    /// Fails if these slots use up the budget.
    pub fn check(&self, budget: &Budget) -> Result<(), Blocked> {
        let Some(worst) = self.0.iter().min().filter(|_| !budget.may_take_down_beside(self.0.len())) else {
            return Ok(());
        };
        let (prospect, reason) = match worst.is_running {
            true => (Prospect::Soon, format!("waiting until replica {} is stable", worst.number)),
            false => (Prospect::NoRoom, format!("keeps running, because replica {} is down", worst.number)),
        };
        Err(Blocked::new(WaitCause::Predecessor, prospect, reason))
    }
}

impl UnstableSlot {
    fn of(view: &ServiceView<'_>, slot: &SlotView<'_>, pace: &mut Pace<'_>) -> Option<Self> {
        let number = slot.id.number();
        let live: Vec<_> = slot.live().filter(|task| !view.is_lost(task)).collect();
        match live.as_slice() {
            [] => {
                let has_given_up =
                    slot.result(view.service, slot.record.as_ref()?.version) == Some(SlotResult::GaveUp);
                has_given_up.then_some(Self { is_running: false, number })
            }
            [task] if task.moves_to.is_some() || is_evicted(view, task, task.version) => None,
            // The budget counts a task that is still starting.
            [task] if !task.is_held && pace.is_settled(task) && !pace.has_run_for_monitor(task) => {
                Some(Self { is_running: task.is_running(), number })
            }
            _ => None,
        }
    }
}
