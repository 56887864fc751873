//! Finds the data that a task leaves on its node.

use alloc::vec::Vec;
use swarm_model::{Service, Task};
use swarm_spec::{DataMount, TaskTemplate};

/// See [`TaskTemplate::data_left_behind`].
pub fn data_left_behind(service: &Service, task: &Task) -> Vec<DataMount> {
    let template = service.spec_of(task.version).and_then(|spec| TaskTemplate::parse(&spec.template).ok());
    template.unwrap_or_default().data_left_behind(&task.status.data.anonymous_volumes)
}
