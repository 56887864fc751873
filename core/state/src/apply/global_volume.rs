//! Records the volumes of global services, so that operators can list and remove them. Each node has its own, so they decide no placement.

use super::{Step, ownership};
use crate::Event;
use crate::limits::MAX_VOLUMES;
use crate::tables::GlobalVolume;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{NodeId, Task, Volume};

/// Call this for a task that has had a container.
pub fn note_data(step: &mut Step<'_>, task: &Task) {
    if task.slot != 0 || !step.state.has_data_rules() {
        return;
    }
    for name in &task.volumes {
        let is_recorded = step.state.has_global_volume(task.node, name)
            || step.state.volumes_named(name).any(|volume| volume.node == task.node);
        if is_recorded || step.state.tables.global_volumes.len() >= MAX_VOLUMES {
            continue;
        }
        let volume = Volume {
            service: task.service_name.clone(),
            slot: 0,
            name: name.clone(),
            node: task.node,
            hostname: step.host(task.node),
            has_data: true,
            hidden_by: None,
            scaled_down: None,
            stack: ownership::volume_owner(step.state, task, name),
        };
        step.state.tables.global_volumes.insert((name.clone(), task.node), Arc::new(GlobalVolume(volume)));
        step.events.push(Event::VolumesChanged);
    }
}

pub fn remove(step: &mut Step<'_>, node: NodeId, name: &str) {
    if step.state.tables.global_volumes.remove(&(name.to_string(), node)).is_some() {
        step.events.push(Event::VolumesChanged);
    }
}

/// Records the volumes of existing tasks when the cluster reaches `DATA_LEVEL`.
pub fn migrate(step: &mut Step<'_>) {
    let has_data = |task: &&Task| task.slot == 0 && task.status.has_had_container();
    for task in step.state.tasks().filter(has_data).cloned().collect::<Vec<_>>() {
        note_data(step, &task);
    }
}
