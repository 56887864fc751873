//! Limits how many slots are replaced at a time, whatever the reason for their replacement.

use crate::classify::SlotTasks;
use crate::pace::{Pace, has_been_tried};

/// How far the replacement in a slot has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    Idle,
    /// The new task gets ready while the old one holds the slot.
    Preparing,
    /// The old task does not run or has been told to stop, and the new one has not settled yet.
    Switching,
}

impl Stage {
    /// `accepts_failure`: the rollout continues even if the slot's task fails.
    pub fn of(tasks: &SlotTasks<'_>, accepts_failure: bool, pace: &mut Pace<'_>) -> Self {
        let Some(new) = tasks.current else { return Self::without_new_task(tasks) };
        if accepts_failure && has_been_tried(new) && tasks.stopping.is_empty() {
            return Self::Idle;
        }
        match tasks.old {
            // The new task is down, but the other slots need not wait for it.
            Some(_) if !new.is_running() && pace.is_settled(new) => Self::Idle,
            Some((old, _)) if old.is_running() && !new.is_held && pace.may_overlap() => Self::Idle,
            Some((old, _)) if old.is_running() => Self::Preparing,
            Some(_) => Self::Switching,
            None if new.is_held || !pace.is_settled(new) => Self::Switching,
            None => Self::Idle,
        }
    }

    /// A slot without a new task uses the budget while its old task is still starting, or while another of its tasks has to exit.
    fn without_new_task(tasks: &SlotTasks<'_>) -> Self {
        let awaits_exit = !tasks.stopping.is_empty() || !tasks.superseded.is_empty();
        match tasks.old {
            Some((old, _)) if !old.is_running() && !has_been_tried(old) => Self::Switching,
            Some(_) if awaits_exit => Self::Preparing,
            None if awaits_exit => Self::Switching,
            Some(_) | None => Self::Idle,
        }
    }
}

pub struct Budget {
    limit: usize,
    preparing: usize,
    switching: usize,
}

impl Budget {
    /// A `parallelism` of 0 means no limit.
    pub fn new(parallelism: u32) -> Self {
        Self {
            limit: if parallelism == 0 { usize::MAX } else { parallelism as usize },
            preparing: 0,
            switching: 0,
        }
    }

    /// True if one more slot may get a replacement.
    pub fn may_begin(&self) -> bool {
        self.preparing + self.switching < self.limit
    }

    /// True if one more running task may be stopped before its replacement runs.
    pub fn may_take_down(&self) -> bool {
        self.may_take_down_beside(0)
    }

    /// Like `may_take_down`, with further slots that count as down.
    pub fn may_take_down_beside(&self, others: usize) -> bool {
        self.switching + others < self.limit
    }

    /// Counts a task that stops without a replacement.
    pub fn count_stop(&mut self) {
        self.switching += 1;
    }

    /// Moves a slot to another stage.
    pub fn set(&mut self, stage: &mut Stage, to: Stage) {
        if let Some(count) = self.count_of(*stage) {
            *count = count.saturating_sub(1);
        }
        if let Some(count) = self.count_of(to) {
            *count += 1;
        }
        *stage = to;
    }

    fn count_of(&mut self, stage: Stage) -> Option<&mut usize> {
        match stage {
            Stage::Idle => None,
            Stage::Preparing => Some(&mut self.preparing),
            Stage::Switching => Some(&mut self.switching),
        }
    }
}
