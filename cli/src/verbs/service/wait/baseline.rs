//! Remembers a service as it was before a command, so that an earlier failure is not reported as a new one.

use super::paused::{PausedSlots, has_paused_update};
use crate::render::gates::{failed_hook, is_start_held, last_hook, promotable_since_ms};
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
    /// The slots of a service whose canaries were waiting for promotion, or whose start was held.
    pub promotable: Option<PausedSlots>,
    /// The revision at which the last hook began.
    hook_started: Option<u64>,
    had_failed_hook: bool,
    /// Whether the command sets the number of replicas, even to what it was.
    pub is_scaling: bool,
}

impl Baseline {
    pub fn new(service: &v1::Service, tasks: Vec<v1::Task>) -> Self {
        let paused = has_paused_update(service).then(|| PausedSlots::new(service, &tasks));
        let is_waiting = promotable_since_ms(service).is_some() || is_start_held(service);
        let promotable = is_waiting.then(|| PausedSlots::new(service, &tasks));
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
            promotable,
            hook_started: last_hook(service).map(|hook| hook.started),
            had_failed_hook: failed_hook(service).is_some(),
            is_scaling: false,
        }
    }

    /// The service's hook, if it began after the command did.
    pub fn new_hook<'s>(&self, service: &'s v1::Service) -> Option<&'s v1::Hook> {
        last_hook(service).filter(|hook| self.hook_started != Some(hook.started))
    }

    /// True if this hook had failed before the command.
    pub fn is_earlier_failure(&self, hook: &v1::Hook) -> bool {
        self.had_failed_hook && self.hook_started == Some(hook.started)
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
