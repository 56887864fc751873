//! The reasons for which one node avoids the endpoints of another. Each node finds them by itself.

use crate::NodeId;
use alloc::collections::{BTreeMap, BTreeSet};
use serde::{Deserialize, Serialize};

/// Ordered from the weakest reason to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Avoidance {
    /// The node's daemon does not respond. Its containers may still work, as during an upgrade.
    Doubted,
    /// Its host does not respond either, at the address for gossip. The data path may still work.
    Silent,
    /// Its host is silent on the data path too.
    Lost,
    /// Plain VXLAN packets to it are lost. That says nothing about encrypted networks.
    Unreachable,
}

/// The reasons for each avoided node. No empty sets.
pub type AvoidedNodes = BTreeMap<NodeId, BTreeSet<Avoidance>>;
