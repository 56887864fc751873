//! Finds the node on which a slot has anonymous volumes or bind mounts. Unlike a named volume, they have no record, and a drain leaves
//! them behind.

use crate::slots::ServiceView;
use swarm_model::{ANONYMOUS_VOLUMES_LEVEL, Node, SlotId, Task};
use swarm_services::LocalFiles;

/// The reason for which a slot prefers a node. Later variants take precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    /// These count because nodes report a volume's first file with a delay.
    EmptyVolumes,
    /// The slot stays even if its tasks keep failing there.
    WrittenVolumes,
    /// Only a drain or a change of the service takes the slot away.
    EssentialData,
}

/// The node of the slot's last container, if it has essential data there, or hands its anonymous volumes over.
pub fn preferred_node<'a>(view: &ServiceView<'a>, slot: SlotId) -> Option<(&'a Node, Tie)> {
    let task = view.last_started(slot).filter(|_| !view.service.spec.mode.is_job())?;
    let node = view.state.node(&task.node)?;
    if LocalFiles::of(view.service, task).are_essential() {
        return Some((node, Tie::EssentialData));
    }
    // Below that level, the cluster cannot tell data from the image's files.
    let is_written = view.state.feature_level() >= ANONYMOUS_VOLUMES_LEVEL
        && !task.status.data.written_volumes().is_empty();
    let tie = if is_written { Tie::WrittenVolumes } else { Tie::EmptyVolumes };
    (node.features >= ANONYMOUS_VOLUMES_LEVEL && has_volumes(task)).then_some((node, tie))
}

/// True if the slot would leave files behind on the task's node.
pub fn has_files_beside(view: &ServiceView<'_>, task: &Task) -> bool {
    preferred_node(view, task.slot_id())
        .is_some_and(|(node, tie)| node.id == task.node && tie > Tie::EmptyVolumes)
}

/// A cluster below `ANONYMOUS_VOLUMES_LEVEL` records no paths.
fn has_volumes(task: &Task) -> bool {
    let data = &task.status.data;
    !data.anonymous_paths.is_empty() || !data.anonymous_volumes.is_empty()
}
