//! Remembers the nodes that new connections avoid because the data path to them is broken.
//!
//! A finding ends with the first answer, and also when the node's daemon stops. Neither shows that connections would work, so a path
//! counts as broken until it has carried answers for some time.

use alloc::collections::{BTreeMap, BTreeSet};
use swarm_model::NodeId;

/// A path has recovered when two answers are this far apart, with no fault between them.
const RECOVERY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct BrokenPaths {
    /// The time of the first answer since the last fault, if there was one.
    answered_ms: BTreeMap<NodeId, Option<u64>>,
}

impl BrokenPaths {
    pub fn record_fault(&mut self, node: NodeId) {
        self.answered_ms.insert(node, None);
    }

    pub fn record_answer(&mut self, now: u64, node: &NodeId) {
        let Some(first_ms) = self.answered_ms.get_mut(node) else { return };
        if now >= *first_ms.get_or_insert(now) + RECOVERY_MS {
            self.answered_ms.remove(node);
        }
    }

    pub fn retain(&mut self, is_checked: impl Fn(&NodeId) -> bool) {
        self.answered_ms.retain(|node, _| is_checked(node));
    }

    pub fn contains(&self, node: &NodeId) -> bool {
        self.answered_ms.contains_key(node)
    }

    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.answered_ms.keys().copied().collect()
    }
}
