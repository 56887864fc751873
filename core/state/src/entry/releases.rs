//! The commands of a stack's history. The rules are in `apply/releases/`.

use super::Command;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{
    DnsName, NodeId, RELEASE_RUNS_LEVEL, RELEASES_LEVEL, ReleaseResult, ReleaseStep, ReleaseWait, RequestId,
    Reversal, Revision, SAFE_DEFAULTS_LEVEL, SecretOrConfigId, ServiceId, StepState, StepWait, UserId,
    highest_level,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeHistory {
    pub stack: String,
    pub change: HistoryChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryChange {
    /// → `Release`.
    Begin(NewRelease),
    /// The client has seen the deploy fail. Ignored if the release has a result already. → `Done`.
    Fail { number: u32, reason: String },
    /// → `Done`.
    Remove { number: u32 },
    /// Stores steps that do not fit into the entry of their commit. → `Done`. This and `Commit` exist since `RELEASE_RUNS_LEVEL`.
    Stage(StageSteps),
    /// → `Release`, which is the open one if it does the same; `Done` if there is nothing to change and nothing to wait for.
    Commit(Box<CommitRelease>),
    /// The proxies of these nodes have the logins of revision `seen`. → `Done`. Since `LOGIN_LEVEL`.
    ConfirmLogins { nodes: Vec<NodeId>, seen: Revision },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageSteps {
    pub stage: RequestId,
    /// The number of steps that the stage must have so far.
    pub after: usize,
    pub steps: Vec<StagedStep>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedStep {
    pub step: ReleaseStep,
    /// `None` for a kept service.
    pub command: Option<Command>,
    /// As the stack's files have them.
    pub depends_on: Vec<StepWait>,
}

/// The fields without a comment are those of [`swarm_model::ReleaseRun`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitRelease {
    /// With empty `changed` and `kept`.
    pub release: NewRelease,
    pub last_steps: StageSteps,
    pub basis: PlanBasis,
    pub request: RequestId,
    pub user: Option<UserId>,
    pub requested_ms: u64,
}

/// The state for which a release was planned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanBasis {
    /// The number of the stack's latest release when the client's command began.
    pub known_release: u32,
    /// All services of the stack, except derived jobs.
    pub services: Vec<(ServiceId, Revision)>,
    pub files: Vec<(SecretOrConfigId, Revision)>,
}

/// The leader's next step for the open release of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceRelease {
    pub stack: String,
    pub number: u32,
    /// The revision of the state from which the leader has decided.
    pub seen: Revision,
    pub change: RunStep,
}

/// Steps are named by their position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunStep {
    Take {
        step: usize,
        command: Box<Command>,
    },
    Mark {
        step: usize,
        from: StepState,
        to: StepState,
    },
    /// Halts the step, because the service `failed` has. Unless `is_allowed`, its service keeps its version.
    RollBack {
        step: usize,
        failed: String,
        is_allowed: bool,
    },
    /// Reverses the step in the first of the `ways` that works, because the object `failed` has.
    HandBack {
        step: usize,
        failed: String,
        ways: Vec<Reversal>,
    },
    Wait(Option<ReleaseWait>),
    End(ReleaseResult),
    /// The release has waited long enough for it.
    SkipRestorePoint,
}

/// The fields without a comment are those of [`swarm_model::Release`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRelease {
    pub user: String,
    pub message: String,
    pub restores: Option<u32>,
    pub changes: Vec<String>,
    /// The services that the deploy will create or update, each with the release's number.
    pub changed: Vec<DnsName>,
    /// The other services that have to be stable for the release to succeed.
    pub kept: Vec<DnsName>,
    /// The services that the deploy will prune.
    pub removed: Vec<DnsName>,
    /// The services that have left the files, and stay. Since `ORPHANS_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orphans: Vec<DnsName>,
}

/// Says which deploy a change of a service belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasePart {
    /// The release of the service's stack that records the change.
    pub number: Option<u32>,
    /// The spec has run before, so it has no hook and no canaries to pass.
    pub is_rollback: bool,
    /// See [`swarm_model::Gates::is_start_held`]. This field and those below exist since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub holds_start: bool,
    /// The new container starts without its hook.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub skips_hook: bool,
    /// The service may get routes that another one of its stack has yet to give up.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub queues_routes: bool,
    /// The change is no step of a release, but gets the same defaults. Since `SAFE_DEFAULTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_safe_defaults: bool,
}

impl ReleasePart {
    pub(super) fn level(&self) -> u32 {
        highest_level(&[
            (!self.is_none(), RELEASES_LEVEL),
            (self.holds_start || self.skips_hook || self.queues_routes, RELEASE_RUNS_LEVEL),
            (self.has_safe_defaults, SAFE_DEFAULTS_LEVEL),
        ])
    }

    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}
