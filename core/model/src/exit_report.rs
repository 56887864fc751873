//! What a host says about its containers while its daemon is away. The standby sends it as JSON to whoever connects to the gossip port.

use crate::TaskId;
use alloc::collections::BTreeSet;
use serde::{Deserialize, Serialize};

/// Managers of other releases read this, so its fields keep their names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExitReport {
    pub has_engine_exited: bool,
    /// The tasks whose last container has exited. The exit codes are not known.
    pub tasks: BTreeSet<TaskId>,
}
