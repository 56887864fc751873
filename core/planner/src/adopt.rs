//! Finds the tasks that a new version keeps.

use crate::load::Loads;
use crate::obstacle::mismatch;
use crate::slots::{ServiceView, SlotView};
use alloc::collections::BTreeSet;
use swarm_model::{Task, TaskId};

/// The tasks that get the current version without being replaced: their container is the same, and their node still fits.
pub fn adoptable(view: &ServiceView<'_>, loads: &mut Loads<'_>) -> BTreeSet<TaskId> {
    let service = view.service;
    let has_same_container = |task: &&Task| {
        task.version != service.version
            && service.container_of(task.version) == service.container()
            && !view.is_lost(task)
    };
    let fits = |task: &&Task| match (view.state.node(&task.node), service.spec_of(task.version)) {
        (Some(node), Some(old)) => {
            !node.is_drained()
                && mismatch(&service.spec, node).is_none()
                && loads.convert(old, &service.spec, node)
        }
        _ => false,
    };
    let slots = view.wanted.iter().filter(|_| !service.is_paused());
    slots.flat_map(SlotView::live).filter(has_same_container).filter(fits).map(|task| task.id).collect()
}
