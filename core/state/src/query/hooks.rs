//! Relates services to the jobs of their `pre_start` steps.

use crate::State;
use swarm_model::{JobOrigin, Service, Task};

impl State {
    /// The service whose step this job runs. The label alone proves nothing, because older releases have not reserved it.
    pub fn step_owner(&self, job: &Service) -> Option<&Service> {
        let owner = self.service(&JobOrigin::of_step(&job.spec.labels)?.service)?;
        owner.step_jobs().contains(&job.id).then_some(owner)
    }

    /// The tasks of a service's steps that may have a container.
    pub fn step_tasks<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s Task> {
        let tasks = service.step_jobs().iter().flat_map(|job| self.tasks_of(job));
        tasks.filter(|task| !task.is_held && !task.status.state.is_final())
    }
}
