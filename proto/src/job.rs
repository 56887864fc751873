//! Reads the schedule and the runs of a job from its service.

use crate::v1;

impl v1::Service {
    /// `None` unless it is a scheduled job.
    pub fn schedule(&self) -> Option<&v1::JobSchedule> {
        self.job.as_ref()?.schedule.as_ref()
    }

    /// Oldest first. Empty unless it is a job.
    pub fn runs(&self) -> &[v1::JobRun] {
        self.job.as_ref().map(|job| job.runs.as_slice()).unwrap_or_default()
    }
}
