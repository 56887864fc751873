//! Finds the data that slots have in anonymous volumes and bind mounts. Unlike a named volume, it has no record, and a drain leaves it behind.

use crate::slots::ServiceView;
use alloc::string::String;
use swarm_model::{ANONYMOUS_VOLUMES_LEVEL, Node, Service, SlotId, Task};
use swarm_services::local_binds;

/// The data that a task has on its node, apart from named volumes.
pub enum LocalData {
    /// The source of a bind mount. Another node would create it empty, and nothing would fail.
    Directory(String),
    /// Another host may have its own copy of a bind mount, and many anonymous volumes are caches. So these must still fail over.
    Dispensable,
}

impl LocalData {
    /// `None` if the task has no such data, or its service does not need it. A task with named volumes follows those, as in a restore.
    pub fn of(service: &Service, task: &Task) -> Option<Self> {
        if service.spec.mode.is_job() || service.spec.leaves_volumes || !task.volumes.is_empty() {
            return None;
        }
        let binds = local_binds(service, task);
        if let Some(mount) = binds.iter().find(|mount| mount.bind.create_mountpoint) {
            return Some(Self::Directory(mount.source.clone()));
        }
        (!binds.is_empty() || !task.status.data.written_volumes().is_empty()).then_some(Self::Dispensable)
    }
}

#[derive(Clone, Copy)]
pub struct PreferredNode<'a> {
    pub node: &'a Node,
    /// The slot stays even if its tasks keep failing there.
    pub has_data: bool,
    /// The data is a [`LocalData::Directory`], which a task finds even beside its predecessor.
    pub has_directory: bool,
}

/// The node of the slot's last container, if it has created a directory for it, or hands its anonymous volumes over. An empty volume
/// counts, because nodes report its first file with a delay.
pub fn preferred_node<'a>(view: &ServiceView<'a>, slot: SlotId) -> Option<PreferredNode<'a>> {
    let task = view.last_started(slot).filter(|_| !view.service.spec.mode.is_job())?;
    let node = view.state.node(&task.node)?;
    if matches!(LocalData::of(view.service, task), Some(LocalData::Directory(_))) {
        return Some(PreferredNode { node, has_data: true, has_directory: true });
    }
    // Below that level, the cluster cannot tell data from the image's files.
    let has_data = view.state.feature_level() >= ANONYMOUS_VOLUMES_LEVEL
        && !task.status.data.written_volumes().is_empty();
    (node.features >= ANONYMOUS_VOLUMES_LEVEL && has_volumes(task)).then_some(PreferredNode {
        node,
        has_data,
        has_directory: false,
    })
}

/// A cluster below `ANONYMOUS_VOLUMES_LEVEL` records no paths.
fn has_volumes(task: &Task) -> bool {
    let data = &task.status.data;
    !data.anonymous_paths.is_empty() || !data.anonymous_volumes.is_empty()
}
