//! Decides whether a service that was scaled during a paused update, or while canaries wait, has its new slots. They run the last
//! stable version, and the tasks of a failed update may never run, so the service's version says nothing about them.

use super::status::{Status, failure_reason, is_between_runs, is_retried_failure, will_not_run};
use crate::verbs::service::stopping::Nodes;
use std::collections::BTreeSet;
use swarm_proto::v1::{self, RolloutPhase, TaskState};

/// True if the service's update has failed and is paused. A version that has since become stable does not count.
pub fn has_paused_update(service: &v1::Service) -> bool {
    let phase = service.update.as_ref().map(v1::ServiceUpdate::rollout_phase);
    !service.is_good && matches!(phase, Some(RolloutPhase::Paused | RolloutPhase::RollbackPaused))
}

/// The slots of a service with a paused update or waiting canaries, before the command.
pub struct PausedSlots {
    pub replicas: u32,
    slots: BTreeSet<u32>,
}

impl PausedSlots {
    pub fn new(service: &v1::Service, tasks: &[v1::Task]) -> Self {
        let slots = tasks.iter().filter(|task| task.wanted).map(|task| task.slot).collect();
        Self { replicas: service.wanted, slots }
    }

    pub fn status(&self, service: &v1::Service, tasks: &[v1::Task], nodes: &Nodes) -> Status {
        let (mut running, mut added, mut delay) = (BTreeSet::new(), BTreeSet::new(), String::new());
        for task in tasks.iter().filter(|task| task.wanted) {
            let Some(status) = &task.status else { continue };
            if status.state() == TaskState::Running {
                running.insert(task.slot);
            }
            if self.slots.contains(&task.slot) {
                continue;
            }
            if matches!(status.state(), TaskState::Running | TaskState::Complete) || is_between_runs(status) {
                added.insert(task.slot);
            } else if will_not_run(service, status) && !is_retried_failure(service, status) {
                let host = nodes.hostname(&task.node);
                return Status::Failed(format!("task failed on {host}: {}", failure_reason(status)));
            } else if !status.message.is_empty() {
                delay = format!(": {}", failure_reason(status));
            }
        }
        let text = format!("{} of {} running", running.len(), service.wanted);
        match added.len() >= service.wanted.saturating_sub(self.replicas) as usize {
            true => Status::Converged(text),
            false => Status::Waiting(format!("{text}{delay}")),
        }
    }
}
