//! Turns the decisions of a plan into commands that all managers of the cluster can read.

use crate::copies::CopySearch;
use crate::slots::ServiceView;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{RolloutCause, ServiceId, SlotId};
use swarm_state::{ChangeTasks, Command, JudgeVersion, MAX_TASKS_PER_COMMAND, TaskChange, Verdict};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// To be proposed in this order.
    pub commands: Vec<Command>,
    /// Plan again after this time, even if nothing changes.
    pub due_in_ms: Option<u64>,
    /// True if a task waits for something that another service may free.
    pub is_waiting: bool,
    /// Plan again when a task of one of these services changes.
    pub awaited: BTreeSet<ServiceId>,
    /// The responses belong in [`crate::Timers::copies`].
    pub copy_search: CopySearch,
}

pub fn from_decisions(
    view: &ServiceView<'_>,
    changes: Vec<TaskChange>,
    verdict: Option<(Verdict, Option<RolloutCause>)>,
) -> Vec<Command> {
    let (service, has_slots) = (view.service, view.state.has_slots());
    // A failed rollout takes no further step with its version.
    let has_failed = matches!(verdict, Some((Verdict::Pause(_) | Verdict::RollBack(_), _)));
    let to_command = |changes: &[TaskChange]| {
        Command::ChangeTasks(ChangeTasks {
            service: service.id,
            if_revision: service.revision,
            changes: changes.to_vec(),
        })
    };
    let mut commands = if has_failed {
        Vec::new()
    } else if has_slots {
        changes.chunks(MAX_TASKS_PER_COMMAND).map(to_command).collect()
    } else {
        without_slots(view, changes)
    };
    if let Some((verdict, cause)) = verdict {
        commands.push(Command::JudgeVersion(JudgeVersion {
            service: service.id,
            version: service.version,
            verdict,
            cause: if has_slots { cause } else { None },
            if_revision: has_slots.then_some(service.revision),
        }));
    }
    commands
}

/// The commands of clusters below `SLOTS_LEVEL`. Their plans neither hold nor adopt tasks. A task on a lost node is stopped by the next
/// plan, once its replacement exists.
fn without_slots(view: &ServiceView<'_>, changes: Vec<TaskChange>) -> Vec<Command> {
    let (mut stop, mut place) = (Vec::new(), Vec::new());
    for change in changes {
        match change {
            TaskChange::Place { task, .. } => place.push(task),
            TaskChange::Stop(task) => stop.push(task),
            TaskChange::RemoveSlot(number) => {
                let tasks = view.state.tasks_in(&view.service.id, SlotId::Replica(number));
                stop.extend(tasks.filter(|task| task.is_live()).map(|task| task.id));
            }
            TaskChange::Release { .. }
            | TaskChange::Adopt(_)
            | TaskChange::CancelMove(_)
            | TaskChange::SetFallback(..)
            | TaskChange::SetRechecked(..) => {}
        }
    }
    let stop = stop.chunks(MAX_TASKS_PER_COMMAND).map(|tasks| Command::StopTasks(tasks.to_vec()));
    stop.chain(place.chunks(MAX_TASKS_PER_COMMAND).map(|tasks| Command::PlaceTasks(tasks.to_vec()))).collect()
}
