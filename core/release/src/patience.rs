//! Measures how long a step has waited without progress. The times are not replicated, so a new leader begins them again.

use crate::health::Work;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use swarm_model::StepFailure;

/// Bounds the memory for a message that never repeats.
const MAX_SEEN: usize = 4_096;

/// The timers of one release.
#[derive(Debug, Clone, Default)]
pub struct Patience {
    now_ms: u64,
    began_ms: Option<u64>,
    steps_ended_ms: Option<u64>,
    /// By the position of the step.
    stalls: BTreeMap<usize, Stall>,
}

#[derive(Debug, Clone, Default)]
struct Stall {
    total_ms: u64,
    /// `None` while the timer is stopped.
    last_ms: Option<u64>,
    seen: BTreeSet<String>,
}

impl Patience {
    pub(crate) fn advance(&mut self, steady_ms: u64) {
        self.now_ms = steady_ms;
        self.began_ms.get_or_insert(steady_ms);
    }

    pub fn age_ms(&self) -> u64 {
        self.now_ms.saturating_sub(self.began_ms.unwrap_or(self.now_ms))
    }

    /// The first call starts this timer.
    pub(crate) fn after_steps_ms(&mut self) -> u64 {
        self.now_ms.saturating_sub(*self.steps_ended_ms.get_or_insert(self.now_ms))
    }

    /// Only a situation that the step has never been in counts as progress, so a task that keeps restarting makes none.
    pub(crate) fn stalled_ms(&mut self, step: usize, situation: &str) -> u64 {
        let stall = self.stalls.entry(step).or_default();
        let last_ms = stall.last_ms.replace(self.now_ms).unwrap_or(self.now_ms);
        stall.total_ms += self.now_ms.saturating_sub(last_ms);
        if stall.seen.len() < MAX_SEEN && stall.seen.insert(situation.into()) {
            stall.total_ms = 0;
        }
        stall.total_ms
    }

    /// The failure of a step that has used up its time. The timer stops during a wait that has its own end.
    pub(crate) fn after_limit(&mut self, step: usize, work: &Work) -> Option<StepFailure> {
        let Some(limit) = &work.limit else {
            self.stalls.entry(step).or_default().last_ms = None;
            return None;
        };
        let is_over = self.stalled_ms(step, &limit.failure.error) >= limit.after_ms;
        is_over.then(|| StepFailure { details: work.details.clone(), ..limit.failure.clone() })
    }

    pub(crate) fn reset(&mut self, step: usize) {
        self.stalls.remove(&step);
    }
}
