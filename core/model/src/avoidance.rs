//! The reasons for which one node avoids the endpoints of another. Each node finds them by itself.

use crate::NodeId;
use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};

/// Ordered from the weakest reason to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Avoidance {
    /// The node's daemon does not respond. Its containers may still work, as during an upgrade.
    Doubted,
    /// Its host does not respond either, at the address for gossip. The data path may still work.
    Silent,
    /// The data path to it is broken.
    Unreachable,
}

/// The strongest reason for each avoided node.
pub type AvoidedNodes = BTreeMap<NodeId, Avoidance>;
