//! Decides what becomes of a task whose node is away.

use crate::presence::Presence;
use crate::slots::{ServiceView, SlotView};
use crate::{anonymous, volumes};
use swarm_model::Task;
use swarm_services::{DataKind, data_left_behind, moves_stop_first};

/// True if the grace has nothing to preserve for the task, so that another node should take its slot.
pub fn is_stranded(view: &ServiceView<'_>, slot: &SlotView<'_>, task: &Task) -> bool {
    let spec = &view.service.spec;
    // A task that is not held may have a container that its node has not reported.
    let may_run_twice = || !spec.mode.is_job() && !moves_stop_first(spec);
    let has_not_started = || !task.status.has_had_container() && (task.is_held || may_run_twice());
    let has_bind_mount =
        || data_left_behind(view.service, task).iter().any(|data| data.kind == DataKind::BindMount);
    view.presence(task) == Presence::InGrace
        && (has_not_started() || (task.status.has_exited_unattended && !has_bind_mount()))
        && !is_tied(view, slot, task)
}

/// True if the slot belongs to the task's node, has data, or has to wait for another task there anyway.
fn is_tied(view: &ServiceView<'_>, slot: &SlotView<'_>, task: &Task) -> bool {
    let may_run = |other: &Task| other.status.has_had_container() && !other.status.has_exited_unattended;
    slot.id.node().is_some()
        || slot.tasks.iter().any(|other| other.node == task.node && may_run(other))
        || !matches!(volumes::home(view, slot.id, task.version), Ok(None))
        || anonymous::homes(view).get(&slot.id).is_some_and(|home| home.has_data && home.node.id == task.node)
}
