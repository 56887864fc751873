//! Remembers a service as it was before a command, so that an earlier failure is not reported as a new one.

use super::paused::PausedSlots;
use crate::verbs::service::stopping::is_active;
use std::collections::BTreeMap;
use swarm_proto::v1::{self, TaskState};

/// The state of a service before the command. A service that the command creates gets the default.
#[derive(Default)]
pub struct Baseline {
    update: Option<v1::ServiceUpdate>,
    /// Whether the command fails if it leaves the service with 0 replicas and a node cannot confirm that its container has exited.
    pub must_confirm_stop: bool,
    /// The state and the number of failures of each task, by its ID. Empty for a stable service.
    tasks: BTreeMap<String, (TaskState, u32)>,
    paused: Option<PausedSlots>,
    /// Whether the command sets the number of replicas, even to what it was.
    pub is_scaling: bool,
}

impl Baseline {
    pub fn new(service: &v1::Service, tasks: Vec<v1::Task>) -> Self {
        let paused = PausedSlots::new(service, &tasks);
        let mut states = BTreeMap::new();
        for task in tasks {
            if let Some(status) = task.status {
                states.insert(task.id, (status.state(), status.failures));
            }
        }
        Self {
            update: service.update.clone(),
            must_confirm_stop: service.wanted > 0,
            tasks: states,
            paused,
            is_scaling: false,
        }
    }

    /// The earlier slots, if the command has scaled the service and left its update paused. Call [`Self::hide_earlier_results`] first.
    pub fn scaled_while_paused(&self, service: &v1::Service) -> Option<&PausedSlots> {
        let is_still_paused = service.update.is_none() && !service.is_good;
        self.paused
            .as_ref()
            .filter(|slots| is_still_paused && (self.is_scaling || slots.replicas != service.wanted))
    }

    /// True if the task has the same state and number of failures as before the command.
    fn is_unchanged(&self, task: &v1::Task) -> bool {
        task.status
            .as_ref()
            .is_some_and(|status| self.tasks.get(&task.id) == Some(&(status.state(), status.failures)))
    }

    /// Removes what predates the command from a fetched service: the result of an earlier rollout, and the failure counts of active
    /// tasks that have not failed since.
    pub fn hide_earlier_results(&self, service: &mut v1::Service, tasks: &mut [v1::Task]) {
        if service.update == self.update {
            service.update = None;
        }
        for task in tasks.iter_mut().filter(|task| is_active(task) && self.is_unchanged(task)) {
            if let Some(status) = &mut task.status {
                status.failures = 0;
            }
        }
    }

    /// True if the service's latest failure happened before the command, and no rollout has begun since. Call
    /// [`Self::hide_earlier_results`] first.
    pub fn had_failed(&self, service: &v1::Service, tasks: &[v1::Task]) -> bool {
        let has_failed = |status: &v1::TaskStatus| status.state() == TaskState::Failed || status.failures > 0;
        let failed = tasks
            .iter()
            .filter(|task| task.version == service.version && task.status.as_ref().is_some_and(has_failed));
        let latest = failed.max_by_key(|task| task.revision);
        service.update.is_none() && latest.is_some_and(|task| self.is_unchanged(task))
    }
}
