//! Decides when a task whose node is away stops.
//!
//! Its container may well run, as on a host that is only paused. So the task stays wanted until its replacement is ready, and keeps its
//! slot if its node returns first. Only a task that must not run twice is told to stop as soon as its replacement is placed.

use crate::local_data::has_files_beside;
use crate::presence::{Presence, RECOVERY_MS};
use crate::slots::{ServiceView, SlotView};
use crate::volumes;
use swarm_model::{PublishMode, Task};
use swarm_services::{DataKind, data_left_behind};

/// True if the lost task stays wanted beside its replacement.
pub fn is_kept(view: &ServiceView<'_>, task: &Task) -> bool {
    task.status.has_running_container()
        && task.volumes.is_empty()
        && view.may_run_twice(task)
        && !has_dropped_port(view, task)
}

/// True if the task has a port of the routing mesh that its service has dropped. Another service may be waiting for that port.
fn has_dropped_port(view: &ServiceView<'_>, task: &Task) -> bool {
    let is_dropped = |number: u16| view.service.spec.ports.iter().all(|port| port.published != Some(number));
    let ports = view.service.spec_of(task.version).into_iter().flat_map(|spec| &spec.ports);
    ports.filter(|port| port.mode == PublishMode::Ingress).filter_map(|port| port.published).any(is_dropped)
}

/// `Some` while the task's node or engine has only just returned: the time until its record can be trusted again. The host may have rebooted, and
/// be about to report that, or may vanish again.
pub fn returning_for_ms(view: &ServiceView<'_>, task: &Task) -> Option<u64> {
    let node = view.state.node(&task.node)?;
    let since_ms =
        node.status.since_ms.max(node.last_absence.and_then(|absence| absence.ended_ms).unwrap_or(0));
    let left_ms = RECOVERY_MS.saturating_sub(view.now_ms.abs_diff(since_ms));
    (view.presence(task).is_present() && since_ms > task.reported_ms && left_ms > 0).then_some(left_ms)
}

/// True if the task's record is current, so that another task may be given up for it.
pub fn is_confirmed(view: &ServiceView<'_>, task: &Task) -> bool {
    view.presence(task).is_present() && returning_for_ms(view, task).is_none()
}

/// True if the grace has nothing to preserve for the task, so that another node should take its slot.
pub fn is_stranded(view: &ServiceView<'_>, slot: &SlotView<'_>, task: &Task) -> bool {
    // A task that is not held may have a container that its node has not reported.
    let has_not_started = || !task.status.has_had_container() && (task.is_held || view.may_run_twice(task));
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
        || has_files_beside(view, task)
}
