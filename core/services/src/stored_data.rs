//! Applies the definition of a task's data in `swarm_spec` to stored services.

use crate::document::parse_stored;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Service, ServiceMode, StoredSpec, Task, UpdateOrder};
use swarm_spec::path::from_root;
use swarm_spec::{DataMount, ServiceSpec, TaskTemplate, hook_steps};

/// See [`TaskTemplate::data_left_behind`].
pub fn data_left_behind(service: &Service, task: &Task) -> Vec<DataMount> {
    let template = service.spec_of(task.version).and_then(|spec| TaskTemplate::parse(&spec.template).ok());
    template.unwrap_or_default().data_left_behind(&task.status.data.anonymous_volumes)
}

/// See [`TaskTemplate::has_writable_data`].
pub fn has_writable_data(spec: &StoredSpec) -> bool {
    TaskTemplate::parse(&spec.template).is_ok_and(|template| template.has_writable_data())
}

/// See [`swarm_spec::ServiceSpec::moves_stop_first`].
pub fn moves_stop_first(spec: &StoredSpec) -> bool {
    parse_stored(spec).moves_stop_first()
}

/// True if an update starts a new task while the old one runs, provided that there is room for both.
pub fn updates_start_first(spec: &StoredSpec) -> bool {
    spec.update.order == UpdateOrder::StartFirst && spec.local_volumes.is_empty()
}

/// `path`: as the engine reports it.
pub fn has_mount_at(spec: &ServiceSpec, path: &str) -> bool {
    spec.task.container.mounts.iter().any(|mount| from_root(&mount.target) == path)
}

/// A hook runs once, next to one task. `reported`: the paths at which the service's tasks have anonymous volumes.
pub fn hook_output_warnings<'r>(
    spec: &ServiceSpec,
    reported: impl Iterator<Item = &'r String>,
) -> BTreeSet<String> {
    let has_hook = hook_steps(&spec.labels).is_ok_and(|steps| !steps.is_empty());
    if !has_hook || matches!(spec.mode.resolve(), Some(ServiceMode::Replicated { replicas: 0 | 1 })) {
        return BTreeSet::new();
    }
    let of_image = reported.filter(|path| !has_mount_at(spec, path));
    let declared = spec.task.data(&[]).into_iter().filter(|data| data.source.is_empty());
    declared.map(|data| data.target).chain(of_image.cloned()).map(|path| hook_output_warning(&path)).collect()
}

fn hook_output_warning(path: &str) -> String {
    format!(
        "only one task gets what pre_start writes to the anonymous volume at {path}; to share it, use a named volume or build it \
         into the image"
    )
}
