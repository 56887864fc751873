//! Relates the job of a `pre_start` step to its service.

use swarm_model::{JobOrigin, ServiceId};
use swarm_state::State;

/// The service whose step this job runs. `None` for any other service, and for a job that was removed.
pub fn step_owner(state: &State, job: &ServiceId) -> Option<JobOrigin> {
    let owner = state.step_owner(state.service(job)?)?;
    Some(JobOrigin { service_name: owner.spec.name.clone(), service: owner.id })
}
