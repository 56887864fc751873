//! Finds the tasks that a new version keeps.

use crate::load::Loads;
use crate::obstacle::mismatch;
use crate::slots::{ServiceView, SlotView};
use alloc::collections::BTreeSet;
use swarm_model::{Task, TaskId};

/// The tasks that get the current version without being replaced: their container is the same, and their node still fits.
pub fn adoptable(view: &ServiceView<'_>, loads: &mut Loads<'_>) -> BTreeSet<TaskId> {
    let service = view.service;
    let can_be_kept = |task: &&Task| {
        task.version != service.version
            && service.container_of(task.version) == service.container()
            && !view.is_lost(task)
    };
    let mut adopted = BTreeSet::new();
    if service.is_paused() {
        return adopted;
    }
    for task in view.wanted.iter().flat_map(SlotView::live).filter(can_be_kept) {
        let (Some(node), Some(old)) = (view.state.node(&task.node), service.spec_of(task.version)) else {
            continue;
        };
        let is_suitable = !node.is_drained() && mismatch(view.state, &service.spec, node).is_none();
        // `convert` also counts the task on its node, so it comes last.
        if is_suitable && loads.convert(old, &service.spec, node) {
            adopted.insert(task.id);
        }
    }
    adopted
}
