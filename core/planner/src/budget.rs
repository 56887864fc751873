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
    /// `has_failed`: the new version has failed in this slot, and the rollout continues anyway.
    pub fn of(tasks: &SlotTasks<'_>, has_failed: bool, pace: &mut Pace<'_>) -> Self {
        let is_stopping = !tasks.stopping.is_empty();
        match (tasks.current, tasks.old) {
            // The rollout has accepted this failure, so the slot does not hold up the others.
            (Some(new), _) if has_failed && has_been_tried(new) && !is_stopping => Self::Idle,
            (Some(new), Some(_)) if !new.is_running() && pace.is_settled(new) => Self::Idle,
            (Some(_), Some((old, _))) if old.is_running() => Self::Preparing,
            (Some(_), Some(_)) => Self::Switching,
            (Some(new), None) if new.is_held || !pace.is_settled(new) => Self::Switching,
            // The slot has no new task yet. It counts if its old task is still starting, or if another task has to exit.
            (None, Some((old, _))) if !old.is_running() && !has_been_tried(old) => Self::Switching,
            (None, Some(_)) if is_stopping || !tasks.superseded.is_empty() => Self::Preparing,
            (None, None) if is_stopping || !tasks.superseded.is_empty() => Self::Switching,
            _ => Self::Idle,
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
        self.switching < self.limit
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
