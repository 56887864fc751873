//! Finds the nodes on which slots have anonymous volumes. Unlike a named volume, these do not tie a task to its node.

use crate::slots::ServiceView;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{ANONYMOUS_VOLUMES_LEVEL, Node, SlotId, Task};

#[derive(Clone, Copy)]
pub struct AnonymousHome<'a> {
    pub node: &'a Node,
    /// The slot stays even if its tasks keep failing there.
    pub has_data: bool,
}

/// Has the slots whose last container has such a volume, on a node that hands it over. An empty one counts, because nodes report its
/// first file with a delay.
pub fn homes<'a>(view: &ServiceView<'a>) -> BTreeMap<SlotId, AnonymousHome<'a>> {
    let tasks = || view.state.tasks_of(&view.service.id).chain(before_removal(view));
    if view.service.spec.mode.is_job() || !tasks().any(has_volumes) {
        return BTreeMap::new();
    }
    let mut started: Vec<&Task> = tasks().filter(|task| task.status.has_had_container()).collect();
    started.sort_by_key(|task| (task.wanted, task.revision));
    let last: BTreeMap<SlotId, &Task> = started.into_iter().map(|task| (task.slot_id(), task)).collect();
    last.into_iter().filter_map(|(slot, task)| Some((slot, home(view, task)?))).collect()
}

/// The former tasks of a service that its release has removed and created again.
fn before_removal<'a>(view: &ServiceView<'a>) -> impl Iterator<Item = &'a Task> {
    let replaced = view.state.stages().flat_map(|stage| stage.replaced.values());
    replaced.filter(|replaced| replaced.id == view.service.id).flat_map(|replaced| &replaced.tasks)
}

fn home<'a>(view: &ServiceView<'a>, task: &Task) -> Option<AnonymousHome<'a>> {
    let node = view.state.node(&task.node).filter(|node| node.features >= ANONYMOUS_VOLUMES_LEVEL)?;
    // Below that level, the cluster cannot tell data from the image's files.
    let has_data = view.state.feature_level() >= ANONYMOUS_VOLUMES_LEVEL
        && !task.status.data.written_volumes().is_empty();
    has_volumes(task).then_some(AnonymousHome { node, has_data })
}

/// A cluster below `ANONYMOUS_VOLUMES_LEVEL` records no paths.
fn has_volumes(task: &Task) -> bool {
    let data = &task.status.data;
    !data.anonymous_paths.is_empty() || !data.anonymous_volumes.is_empty()
}
