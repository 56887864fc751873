//! The findings about scheduled jobs, with their texts.

use crate::commands::{run_job, show_service_logs, stop_job};
use crate::{Finding, Severity};
use alloc::format;
use alloc::string::String;
use swarm_model::rfc3339;

pub const JOB_FAILED: &str = "job-failed";

#[derive(Debug, Clone)]
pub enum JobProblem {
    /// The last run has failed.
    Failed { started_ms: u64, why: String },
    /// The open run delays the next one.
    Overdue { started_ms: u64 },
    /// No node could run the next run. Contains the scheduler's reason.
    NoSuitableNode(String),
    /// A release without schedules has accepted the label.
    ScheduleInactive,
}

pub(super) fn unhealthy_job(name: &str, problem: &JobProblem) -> Finding {
    let (code, what, breaks, fix) = match problem {
        JobProblem::Failed { started_ms, why } => (
            JOB_FAILED,
            format!("The run of job \"{name}\" that started at {} failed: {why}.", rfc3339(*started_ms)),
            "The job's work is not done until a run succeeds.",
            format!(
                "Check its logs with `{}`. To run it again now: `{}`",
                show_service_logs(name),
                run_job(name)
            ),
        ),
        JobProblem::Overdue { started_ms } => (
            "job-overdue",
            format!(
                "Job \"{name}\" is due, but the run that started at {} has not ended.",
                rfc3339(*started_ms)
            ),
            "No further run starts until it ends.",
            format!(
                "Limit the time of a run with the label swarm.schedule.timeout. To stop this run: `{}`",
                stop_job(name)
            ),
        ),
        JobProblem::NoSuitableNode(reason) => (
            "job-unplaced",
            format!("No node can run job \"{name}\": {reason}."),
            "Its next run will wait until a node can run it.",
            "Make a suitable node available, or change the job's placement constraints or reservations."
                .into(),
        ),
        JobProblem::ScheduleInactive => (
            "job-unscheduled",
            format!(
                "Job \"{name}\" got the label swarm.schedule from a release that does not support schedules."
            ),
            "The job does not run on its schedule.",
            "Upgrade all managers. Then update the service, with --force if nothing else changes.".into(),
        ),
    };
    Finding { object: name.into(), what, breaks: breaks.into(), fix, ..Finding::new(code, Severity::Risk) }
}
