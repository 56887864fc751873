//! Scheduled jobs and their runs.
//!
//! Each run is a new version of the service with the same spec, so its slots start without results. An update gives the service another
//! version, while the open run keeps its own.

use crate::Revision;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The service label that makes a job a scheduled one.
pub const SCHEDULE_LABEL: &str = "swarm.schedule";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSchedule {
    /// `None` if the job runs only on request.
    pub cron: Option<String>,
    /// An IANA name.
    pub timezone: String,
    /// A run fails after this time.
    pub timeout_ms: Option<u64>,
    /// A task gives up after this many failed attempts, even if its restart policy has no limit.
    pub max_attempts: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRuns {
    /// Due times up to this one start no further run.
    pub handled_until_ms: u64,
    /// Oldest first. Only the last one can be open.
    pub recent: Vec<JobRun>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRun {
    /// The revision at which it started.
    pub id: Revision,
    /// The version of its tasks.
    pub version: Revision,
    /// `None` if an operator has started it.
    pub due_ms: Option<u64>,
    pub started_ms: u64,
    /// The first task that has given up. The others continue.
    pub failure: Option<RunFailure>,
    /// `None` while it is open.
    pub end: Option<RunEnd>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunFailure {
    pub hostname: String,
    /// Safe for viewers.
    pub message: String,
    /// See [`crate::TaskStatus::details`].
    pub details: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunEnd {
    pub result: RunResult,
    pub at_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunResult {
    Succeeded,
    TaskFailed,
    TimedOut,
    NodeLost,
    /// A network, secret or config was removed after an update, and the run still needed it.
    AttachmentRemoved,
    /// By an operator.
    Stopped,
}

impl JobRuns {
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    pub fn open(&self) -> Option<&JobRun> {
        self.recent.last().filter(|run| run.end.is_none())
    }

    pub fn open_mut(&mut self) -> Option<&mut JobRun> {
        self.recent.last_mut().filter(|run| run.end.is_none())
    }
}

impl JobRun {
    /// Why the run has failed, without details. `None` if it is open, has succeeded, or was stopped.
    pub fn error(&self) -> Option<String> {
        Some(match (self.end?.result, &self.failure) {
            (RunResult::Succeeded | RunResult::Stopped, _) => return None,
            (RunResult::TaskFailed, Some(RunFailure { hostname, message, .. })) => {
                alloc::format!("{message} on {hostname}")
            }
            (RunResult::TaskFailed, None) => "a task failed".into(),
            (RunResult::TimedOut, _) => "it exceeded its timeout".into(),
            (RunResult::NodeLost, _) => "the node of a task was lost".into(),
            (RunResult::AttachmentRemoved, _) => "one of its networks, secrets or configs was removed".into(),
        })
    }
}
