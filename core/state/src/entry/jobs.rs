//! The command that starts and ends runs of jobs. The leader computes the due times, so `apply` needs no calendar.

use serde::{Deserialize, Serialize};
use swarm_model::{Revision, RunResult, ServiceId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRun {
    pub service: ServiceId,
    pub change: RunChange,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunChange {
    /// From an operator. Also for a job without a schedule.
    Start,
    /// From an operator: ends the open run.
    Stop,
    /// From the leader: moves `JobRuns::handled_until_ms`, and starts a run if `due_ms` is set. Ignored unless the job is still at
    /// `from_ms`, so that two leaders cannot both handle a due time.
    Advance { from_ms: u64, to_ms: u64, due_ms: Option<u64> },
    /// From the leader. Ignored unless this run is open.
    End { run: Revision, result: RunResult },
}
