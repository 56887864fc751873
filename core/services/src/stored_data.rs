//! Applies the definition of a task's data in `swarm_spec` to stored services.

use crate::document::parse_stored;
use alloc::vec::Vec;
use swarm_model::{Service, StoredSpec, Task, UpdateOrder};
use swarm_spec::{DataMount, TaskTemplate};

/// See [`TaskTemplate::data_left_behind`].
pub fn data_left_behind(service: &Service, task: &Task) -> Vec<DataMount> {
    let template = service.spec_of(task.version).and_then(|spec| TaskTemplate::parse(&spec.template).ok());
    template.unwrap_or_default().data_left_behind(&task.status.data.anonymous_volumes)
}

/// See [`swarm_spec::ServiceSpec::moves_stop_first`].
pub fn moves_stop_first(spec: &StoredSpec) -> bool {
    parse_stored(spec).moves_stop_first()
}

/// True if an update starts a new task while the old one runs, provided that there is room for both.
pub fn updates_start_first(spec: &StoredSpec) -> bool {
    spec.update.order == UpdateOrder::StartFirst && spec.local_volumes.is_empty()
}
