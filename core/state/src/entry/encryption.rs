//! The commands that carry out a switch of encryption. `UpdateSettings` begins one.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{NodeId, NodeTunnel, Revision, SessionId, SwitchProblem};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteTunnel {
    pub node: NodeId,
    pub session: SessionId,
    pub report: NodeTunnel,
}

/// It has no effect unless the switch is still at this step, and has this direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceEncryption {
    pub step: Revision,
    pub turns_on: bool,
    /// If there is any, the switch turns back.
    pub failure: Vec<SwitchProblem>,
}
