//! Chooses which sandboxes to read next, and keeps what was found in each.
//!
//! A check reads a few sandboxes at a time, so its cost does not grow with their number. Those with something new come
//! first, because a second reading has to confirm it. Then come those that were read longest ago.

use super::{SandboxCheck, SandboxReading};
use crate::{Confirmation, Finding, NodeRef};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::SandboxId;

#[derive(Debug, Clone, Default)]
pub struct SandboxChecks {
    sandboxes: BTreeMap<SandboxId, State>,
}

#[derive(Debug, Clone, Default)]
struct State {
    check: SandboxCheck,
    confirmation: Confirmation,
    found: Vec<Finding>,
    /// 0: not read yet.
    read_ms: u64,
}

impl SandboxChecks {
    /// Forgets the sandboxes that are gone, and returns those to read next: at most `count`.
    pub fn choose(&mut self, running: &[SandboxId], count: usize) -> Vec<SandboxId> {
        self.sandboxes.retain(|id, _| running.contains(id));
        for id in running {
            self.sandboxes.entry(*id).or_default();
        }
        let mut all: Vec<(&SandboxId, &State)> = self.sandboxes.iter().collect();
        all.sort_by_key(|(_, state)| (!state.confirmation.is_pending(), state.read_ms));
        all.into_iter().take(count).map(|(id, _)| *id).collect()
    }

    /// Takes the reading of one sandbox.
    pub fn add(&mut self, node: &NodeRef, id: SandboxId, reading: &SandboxReading) {
        if let Some(state) = self.sandboxes.get_mut(&id) {
            state.read_ms = reading.now_ms;
            state.found = state.confirmation.confirm(state.check.findings(node, reading));
        }
    }

    /// The number of sandboxes in which something new has to be confirmed by another reading. They are chosen next.
    pub fn pending(&self) -> usize {
        self.sandboxes.values().filter(|state| state.confirmation.is_pending()).count()
    }

    /// The confirmed findings of all sandboxes.
    pub fn findings(&self) -> Vec<Finding> {
        self.sandboxes.values().flat_map(|state| state.found.iter().cloned()).collect()
    }
}
