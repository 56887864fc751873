//! The commands of hooks and canaries. The rules are in `apply/hook.rs` and `apply/gates.rs`.

use super::services::CreateService;
use alloc::boxed::Box;
use serde::{Deserialize, Serialize};
use swarm_model::{HookFailure, NodeId, Revision, ServiceId};

/// The leader's next step for the hook of a service. Ignored unless the service still has this revision and this last job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceHook {
    pub service: ServiceId,
    pub if_revision: Revision,
    /// The job of the current hook's last step; `None` before its first one.
    pub after: Option<ServiceId>,
    pub change: HookChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookChange {
    /// Creates the job of the next step, and starts its run.
    Start {
        job: Box<CreateService>,
        node: NodeId,
    },
    /// The last step has succeeded.
    Succeed,
    Fail {
        failure: HookFailure,
        node: NodeId,
    },
}

/// Lets all slots get the version of the canaries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promote {
    pub service: ServiceId,
    /// The command is rejected if the service has another version.
    pub version: Revision,
}
