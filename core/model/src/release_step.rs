//! The steps of a release, and how far each has got. `swarm_release` decides which one is next.

use crate::{RequestId, Revision, UserId};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The part of a release that the leader carries out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseRun {
    /// The client's request, which it may repeat.
    pub request: RequestId,
    /// Names the commands of the steps. They are kept until the release has its result.
    pub stage: RequestId,
    /// The steps are taken with this user's rights. `None` for an operator on a manager's host.
    pub user: Option<UserId>,
    /// When the client's command began, which was before its builds.
    pub requested_ms: u64,
    /// The revision of the commit.
    pub committed: Revision,
    /// The revision at which something else last changed one of its services. The leader's earlier decisions are void.
    pub disturbed: Revision,
    pub steps: Vec<ReleaseStep>,
    pub wait: Option<ReleaseWait>,
    /// The service whose change by another command has superseded the release.
    pub overtaken_at: Option<String>,
    /// `None` if the release needs none, or still waits for it. Since `RESTORE_POINTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<RestorePoint>,
}

/// The result of backing up a stack's volumes before a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// The short ID of one of its backups. `None` if none was made.
    pub backup: Option<String>,
    /// Why it lacks some volumes or all.
    pub error: Option<String>,
}

/// Why a release cannot continue without an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseWait {
    Promotion,
    SchedulingPaused,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseStep {
    /// The object's name in the cluster.
    pub name: String,
    pub kind: StepKind,
    /// The step also waits for all networks, secrets and configs, and for the previous step of its service.
    pub after: Vec<StepWait>,
    /// The services of a group share a hook's image. They fail, are promoted and roll back together.
    pub group: Option<u32>,
    pub rollback: GroupRollback,
    /// Set if the service is new, or begins to write to some storage.
    pub takeover: Option<Takeover>,
    /// The services that give up a port, a route or storage for this step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub takes_from: Vec<String>,
    pub state: StepState,
    pub undo: Undo,
    #[serde(default)]
    pub handback: Handback,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepKind {
    /// Creates or updates a network, a secret or a config.
    Provide,
    /// Creates or updates a service.
    Deploy,
    /// As `Deploy`, but only pulls the image and runs the hook. A later step lets the tasks start.
    Prepare,
    /// The service has its spec already.
    Keep,
    /// Removes a service that is in the way of a later step.
    Remove,
    /// Removes a service once all other steps have succeeded.
    Prune,
}

/// Refers to the last step of `service` before the waiting one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepWait {
    pub service: String,
    pub until: Until,
    /// The waiting step is skipped if the service fails.
    pub is_required: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Until {
    /// The service's hook has succeeded.
    Migrated,
    /// A container of its current version has started, and has had a moment to become healthy.
    Started,
    /// It has finished, or its canaries are stable.
    Converged,
    /// It has passed its hook and its canaries.
    Promoted,
    /// The rollout has succeeded, the job has completed or the service is removed, and the old tasks have exited.
    Finished,
}

/// Says whether a service rolls back when a member of its group fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupRollback {
    /// It has `failure_action: rollback`, and so takes the group back.
    Asks,
    Follows,
    /// It has data, or is a job that would run again.
    Never,
}

/// The containers of the stack's removed services must exit before the step, and so must the old ones of `predecessors`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    pub predecessors: Vec<String>,
    /// A container on another node may reach the storage, so the step fails if a node cannot confirm an exit.
    pub may_be_shared: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepState {
    Pending,
    /// It was rejected ahead of its turn, and is tried again after the steps before it.
    Postponed,
    /// The change is stored, and has yet to prove itself.
    Running,
    Done,
    Failed(StepFailure),
    /// It was not taken, because this object has failed.
    Skipped(String),
    /// The rollout was paused or rolled back, because the named service has failed.
    Halted(String),
    /// The service does not count for the result.
    Unchanged,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Undo {
    /// The step has not been taken, or there is no version to return to.
    Impossible,
    Possible,
    /// The service has been rolled back, by whomever.
    Done,
}

/// Says whether a step can be reversed if the transfer of a port, a route or storage fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Handback {
    /// The step has not been taken, or has no part in a transfer.
    #[default]
    Needless,
    Possible,
    /// The service is a job, which would run again.
    Impossible,
    Done(Reversal),
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reversal {
    /// The service has its former ports and routes already.
    Nothing,
    /// It gets them again, and keeps its new version.
    PortsAndRoutes,
    Rollback,
    /// Only for a service that had never run before the release.
    Removal,
    Recreation,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailure {
    pub cause: FailureCause,
    /// Safe for viewers.
    pub error: String,
    /// See [`crate::TaskStatus::details`].
    pub details: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureCause {
    /// The cluster or the user's rights have changed since the commit.
    Rejected,
    HookFailed,
    TaskFailed,
    /// The rollout has completed, because the service tolerates the failed tasks.
    SomeTasksFailed,
    /// The containers exit with 0, and restart.
    KeepsExiting,
    NoSuitableNode,
    NoProgress,
    MissingVolume,
    /// A node cannot confirm that a container has exited.
    NodeDown,
    /// An unchanged service that another one needs is down, or a hook cannot run.
    DependencyDown,
    /// An operator has rolled the service back.
    RolledBack,
    /// All steps have succeeded, but an edge node may lack a new login.
    LoginUnconfirmed,
}

impl ReleaseStep {
    pub fn new(name: String, kind: StepKind) -> Self {
        Self {
            name,
            kind,
            after: Vec::new(),
            group: None,
            rollback: GroupRollback::Never,
            takeover: None,
            takes_from: Vec::new(),
            state: if kind == StepKind::Keep { StepState::Unchanged } else { StepState::Pending },
            undo: Undo::Impossible,
            handback: Handback::Needless,
        }
    }

    pub fn is_of_service(&self, name: &str) -> bool {
        self.kind != StepKind::Provide && self.name == name
    }

    /// False once the service has been created again.
    pub fn is_removal(&self) -> bool {
        matches!(self.kind, StepKind::Remove | StepKind::Prune)
            && self.handback != Handback::Done(Reversal::Recreation)
    }

    /// The services of the step's transfer, including its own. Empty if it takes nothing over, or only the routes of services that stay
    /// until the release has succeeded.
    pub fn transfer(&self, steps: &[Self]) -> Vec<&str> {
        let is_pruned =
            |name: &str| steps.iter().any(|step| step.kind == StepKind::Prune && step.name == name);
        let mut names =
            Vec::from_iter(self.takes_from.iter().map(String::as_str).filter(|name| !is_pruned(name)));
        names.extend(names.first().map(|_| self.name.as_str()));
        names
    }

    /// Those of `takes_from` that give up storage.
    pub fn former_writers(&self) -> impl Iterator<Item = &str> {
        let predecessors = self.takeover.iter().flat_map(|takeover| &takeover.predecessors);
        predecessors.filter(|name| self.takes_from.contains(name)).map(String::as_str)
    }

    pub fn takes_data(&self) -> bool {
        self.former_writers().next().is_some()
    }

    /// True if the storage that this step takes over may go back to its holder. Data that the taker may have opened returns only on
    /// request, because an older program may misread it. `rollback` is the taker's setting, which a later release may have changed.
    pub fn may_data_return(&self, rollback: GroupRollback) -> bool {
        let may_have_opened_data = self.takes_data() && self.handback != Handback::Needless;
        !may_have_opened_data || rollback == GroupRollback::Asks
    }

    /// True if the step has given something up for `taker`, and can be reversed.
    pub fn has_made_way_for(&self, taker: &Self) -> bool {
        self.handback == Handback::Possible
            && self.kind != StepKind::Prepare
            && taker.takes_from.contains(&self.name)
    }

    pub fn is_pending(&self) -> bool {
        matches!(self.state, StepState::Pending | StepState::Postponed)
    }

    pub fn has_succeeded(&self) -> bool {
        matches!(self.state, StepState::Done | StepState::Unchanged)
    }

    pub fn failure(&self) -> Option<&StepFailure> {
        match &self.state {
            StepState::Failed(failure) => Some(failure),
            _ => None,
        }
    }

    /// The object whose failure has ended the step.
    pub fn ended_by(&self) -> Option<&str> {
        match &self.state {
            StepState::Failed(_) => Some(&self.name),
            StepState::Skipped(failed) | StepState::Halted(failed) => Some(failed),
            _ => None,
        }
    }

    /// Records that the change of a step is stored. From then on, it alone stands for its service.
    pub fn note_taken(steps: &mut [Self], index: usize, undo: Undo) {
        let Some((earlier, [step, ..])) = steps.split_at_mut_checked(index) else { return };
        if step.kind == StepKind::Provide {
            step.state = StepState::Done;
            return;
        }
        step.state = StepState::Running;
        step.undo = undo;
        for previous in earlier.iter_mut().filter(|previous| previous.is_of_service(&step.name)) {
            previous.state = StepState::Done;
            previous.undo = Undo::Impossible;
        }
    }

    /// Makes a release wait for a service that it keeps, because an earlier change of it has no result yet.
    pub fn adopt(steps: &mut [Self], name: &str, undo: Undo) {
        let first = steps.iter_mut().find(|step| step.is_of_service(name));
        if let Some(step) = first.filter(|step| step.kind == StepKind::Keep) {
            step.state = StepState::Running;
            step.undo = undo;
        }
    }

    /// Records that a service has been rolled back since its last step.
    pub fn note_undone(steps: &mut [Self], name: &str) {
        let is_taken = |step: &Self| {
            !step.is_pending() && !matches!(step.state, StepState::Skipped(_) | StepState::Unchanged)
        };
        if let Some(step) = steps.iter_mut().rfind(|step| step.is_of_service(name) && is_taken(step)) {
            step.undo = Undo::Done;
        }
    }
}

impl ReleaseRun {
    /// The first step that has failed.
    pub fn failure(&self) -> Option<(&ReleaseStep, &StepFailure)> {
        self.steps.iter().find_map(|step| Some((step, step.failure()?)))
    }

    /// True once a step has changed a service, or never will.
    pub fn has_begun(&self) -> bool {
        let changes_service = |step: &&ReleaseStep| !matches!(step.kind, StepKind::Provide | StepKind::Keep);
        self.steps.iter().filter(changes_service).any(|step| !step.is_pending())
    }

    /// True if only the confirmation of logins can still delay or fail the release.
    pub fn has_passed_steps(&self) -> bool {
        self.steps.iter().all(ReleaseStep::has_succeeded)
    }

    /// For a release that has failed.
    pub fn cause(&self) -> Option<FailureCause> {
        let of_step = self.failure().map(|(_, failure)| failure.cause);
        of_step.or(self.has_passed_steps().then_some(FailureCause::LoginUnconfirmed))
    }

    /// True if the release changes the service, waits for it, or moves a route to it.
    pub fn involves(&self, service: &str) -> bool {
        let mut own = self.steps.iter().filter(|step| step.is_of_service(service));
        own.any(|step| step.state != StepState::Unchanged || !step.takes_from.is_empty())
    }
}
