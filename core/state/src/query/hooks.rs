//! Relates services to the jobs of their `pre_start` steps.

use crate::State;
use swarm_model::{JobOrigin, Service, StoredSpec, Task};

impl State {
    /// The service whose step this job runs. The label alone proves nothing, because older releases have not reserved it.
    pub fn step_owner(&self, job: &Service) -> Option<&Service> {
        let owner = self.service(&JobOrigin::of_step(&job.spec.labels)?.service)?;
        owner.step_jobs().contains(&job.id).then_some(owner)
    }

    /// True if the task may start without its data. The job of a step has that flag only to follow its constraint, so its service decides.
    pub(crate) fn leaves_volumes(&self, task: &Task, spec: &StoredSpec) -> bool {
        let owner = self.service(&task.service).and_then(|job| self.step_owner(job));
        owner.map_or(spec.leaves_volumes, |owner| owner.spec.leaves_volumes)
    }

    /// The tasks of a service's steps that may have a container.
    pub fn step_tasks<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s Task> {
        let tasks = service.step_jobs().iter().flat_map(|job| self.tasks_of(job));
        tasks.filter(|task| !task.is_held && !task.status.state.is_final())
    }
}
