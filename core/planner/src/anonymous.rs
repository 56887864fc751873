//! Finds the nodes on which slots have anonymous volumes. Unlike a named volume, these never make a task wait for its node.

use crate::slots::ServiceView;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{ANONYMOUS_VOLUMES_LEVEL, Node, SlotId, Task};

/// Has the slots whose last container has files in such a volume, on a node that hands them over.
pub fn homes<'a>(view: &ServiceView<'a>) -> BTreeMap<SlotId, &'a Node> {
    let has_files = |task: &Task| !task.status.data.anonymous_volumes.is_empty();
    let tasks = || view.state.tasks_of(&view.service.id);
    if view.service.spec.mode.is_job() || !tasks().any(has_files) {
        return BTreeMap::new();
    }
    let mut started: Vec<&Task> = tasks().filter(|task| task.status.has_had_container()).collect();
    started.sort_by_key(|task| (task.wanted, task.revision));
    let last: BTreeMap<SlotId, &Task> = started.into_iter().map(|task| (task.slot_id(), task)).collect();
    last.into_iter()
        .filter(|(_, task)| has_files(task))
        .filter_map(|(slot, task)| Some((slot, view.state.node(&task.node)?)))
        .filter(|(_, node)| node.features >= ANONYMOUS_VOLUMES_LEVEL)
        .collect()
}
