//! The two gates that a new container of a service may have to pass: its `pre_start` hook, and the promotion of its canaries.

use crate::{DnsName, Labels, NodeId, OneOff, Revision, ServiceId};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The service label with the steps of the hook, as JSON. It has commands and environments, so only those who may read the spec see it.
pub const PRE_START_LABEL: &str = "swarm.pre-start";
/// The service label with the number of canaries.
pub const CANARY_LABEL: &str = "swarm.canary";
/// Only the leader sets this label, on the job of a step.
pub const STEP_JOB_LABEL: &str = "swarm.step-of";
/// Each step keeps a job, which counts as a service.
pub const MAX_HOOK_STEPS: usize = 10;

/// Containers are named as by [`crate::Service::container_of`]. One stays in its set after the service has moved on, so that no slot and no
/// rollback returns to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gates {
    /// The containers whose steps have not succeeded.
    pub awaiting_hook: BTreeSet<Revision>,
    /// The containers that only canaries may run.
    pub awaiting_promotion: BTreeSet<Revision>,
    /// The last hook that has begun.
    pub hook: Option<HookRun>,
    /// Since when the canaries of the open rollout have been stable.
    pub canaries_stable_ms: Option<u64>,
    /// The current container stays in `awaiting_hook`, with or without steps, until a deploy lets it start. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_start_held: bool,
    /// After a restore, its hook and its first task wait until these services are up. Since `BACKUPS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub prerequisites: BTreeSet<DnsName>,
    /// The stable container whose tasks a restore has stopped, until the service runs again. A deploy in that time still has it to keep
    /// beside its canaries, and to roll back to. Since `BACKUPS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interrupted: Option<Revision>,
    /// True from a restore until a hook has run on its data. Even a rollback runs one then. Since `BACKUPS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_unmigrated: bool,
    /// The containers whose migrations restored data may lack, so that a rollback to one runs its hook. Since `BACKUPS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub undone_hooks: BTreeSet<Revision>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookRun {
    pub container: Revision,
    /// The revision at which it began.
    pub started: Revision,
    pub started_ms: u64,
    /// The number of steps that it has.
    pub steps: u32,
    /// One for each step that has begun. An operator may have removed those that have ended.
    pub jobs: Vec<ServiceId>,
    /// The node of the last step.
    pub node: NodeId,
    pub state: HookState,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookState {
    Running,
    Succeeded,
    Failed(HookFailure),
    /// An operator has deployed something else, or asked for another attempt. A running step continues, and no further one begins.
    Superseded,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookFailure {
    /// Safe for viewers. Begins with [`step_name`].
    pub error: String,
    /// See [`crate::TaskStatus::details`].
    pub details: String,
}

impl Gates {
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// True if any slot may run the container.
    pub fn has_passed(&self, container: Revision) -> bool {
        !self.awaiting_hook.contains(&container) && !self.awaiting_promotion.contains(&container)
    }
}

/// As in `pre_start step 1 of 2`. `number` counts from 1.
pub fn step_name(number: usize, steps: u32) -> String {
    format!("pre_start step {number} of {steps}")
}

/// The service that a job is derived from. The value of [`STEP_JOB_LABEL`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobOrigin {
    pub service_name: DnsName,
    pub service: ServiceId,
}

impl JobOrigin {
    /// `None` unless these are the labels of a step's job.
    pub fn of_step(labels: &Labels) -> Option<Self> {
        let (service_name, service) = labels.get(STEP_JOB_LABEL)?.split_once(' ')?;
        Some(Self { service_name: service_name.parse().ok()?, service: service.parse().ok()? })
    }

    /// `None` unless these are the labels of a step's job or of a one-off job.
    pub fn of(labels: &Labels) -> Option<Self> {
        let one_off =
            OneOff::of(labels).map(|OneOff { service_name, service, .. }| Self { service_name, service });
        one_off.or_else(|| Self::of_step(labels))
    }
}

impl fmt::Display for JobOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.service_name, self.service)
    }
}

pub fn is_step_job(labels: &Labels) -> bool {
    JobOrigin::of_step(labels).is_some()
}

/// True for the job of a step or of `service run`. No stack file describes it.
pub fn is_derived_job(labels: &Labels) -> bool {
    JobOrigin::of(labels).is_some()
}
