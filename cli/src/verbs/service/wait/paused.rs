//! Decides whether a service that was scaled during a paused update, or while canaries wait, has its new slots. They run the last
//! stable version, and the tasks of a failed update may never run, so the service's version says nothing about them.

use std::collections::{BTreeMap, BTreeSet};
use swarm_model::TaskState;
use swarm_proto::v1::{self, RolloutPhase};
use swarm_release::{ServiceFacts, TaskFacts};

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

    /// The service as if it had no update, and one task in each slot. Only the added slots have anything to prove.
    pub fn facts_of_added(&self, facts: ServiceFacts) -> ServiceFacts {
        let (wanted, stopping): (Vec<_>, Vec<_>) = facts.tasks.into_iter().partition(|task| task.wanted);
        let mut by_slot: BTreeMap<u32, TaskFacts> = BTreeMap::new();
        for task in wanted {
            let is_running = |known: &TaskFacts| known.status.state == TaskState::Running && !known.is_lost;
            let has_better_task =
                by_slot.get(&task.slot).is_some_and(|known| task.is_lost || is_running(known));
            if !has_better_task {
                by_slot.insert(task.slot, TaskFacts { is_current: true, ..task });
            }
        }
        let (earlier, added): (Vec<_>, Vec<_>) =
            by_slot.into_values().partition(|task| self.slots.contains(&task.slot));
        let is_up = |task: &TaskFacts| {
            matches!(task.status.state, TaskState::Running | TaskState::Complete) || task.status.is_periodic()
        };
        let has_failed = |task: &&TaskFacts| task.status.state == TaskState::Failed;
        let has_added_all = added.iter().filter(|task| is_up(task)).count()
            >= facts.wanted.saturating_sub(self.replicas as usize);
        let earlier = earlier.into_iter().map(|task| TaskFacts { is_current: is_up(&task), ..task });
        ServiceFacts {
            is_good: has_added_all,
            may_lack_tasks: true,
            wanted: facts.wanted,
            given_up: added.iter().filter(has_failed).count().min(facts.given_up),
            obstacle: facts.obstacle,
            awaits_daemon: facts.awaits_daemon,
            tasks: earlier.chain(added).chain(stopping).collect(),
            ..ServiceFacts::default()
        }
    }
}
