//! Removes the containers of tasks that are gone. The volumes that `anonymous` has recorded stay. Of the others, such as those of jobs,
//! the last container of a slot on this node leaves those that have files.

use super::probe;
use swarm_engine::api::ContainerSummary;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::ONE_OFF_LABEL;
use swarm_services::{FoundVolume, SERIAL_LABEL, SlotVolumes, TASK_NAME_LABEL};

#[derive(Debug, PartialEq, Eq)]
pub(in crate::service_tasks) struct Removal {
    pub(in crate::service_tasks) container: String,
    /// The anonymous volumes that stay if they have files.
    kept: Vec<String>,
}

impl Removal {
    /// `all`: the containers of tasks on this node.
    pub(in crate::service_tasks) fn of(container: &ContainerSummary, all: &[&ContainerSummary]) -> Self {
        let is_later =
            |other: &&ContainerSummary| slot(other) == slot(container) && order(other) > order(container);
        let volumes = container.anonymous_volumes().map(|mount| mount.name.clone());
        let mut kept: Vec<String> = volumes.collect();
        if !kept.is_empty() && (container.labels.contains_key(ONE_OFF_LABEL) || all.iter().any(is_later)) {
            kept.clear();
        }
        Self { container: container.id.clone(), kept }
    }

    /// The container should have stopped.
    pub(in crate::service_tasks) async fn carry_out(
        self,
        docker: &DockerClient,
        of_slots: &SlotVolumes,
    ) -> Result<(), DockerError> {
        if of_slots.has_volume_made_for(&self.container) {
            return docker.remove_container_only(&self.container).await;
        }
        let (mut empty, mut with_files) = (Vec::new(), Vec::new());
        for name in self.kept.into_iter().filter(|name| of_slots.get(name).is_none()) {
            match probe::volume(docker, &name).await? {
                FoundVolume::Missing | FoundVolume::Empty(_) => empty.push(name),
                FoundVolume::WithFiles(_) | FoundVolume::Opaque => with_files.push(name),
            }
        }
        if with_files.is_empty() {
            return docker.remove_container(&self.container).await;
        }
        docker.remove_container_only(&self.container).await?;
        let (container, volumes) = (self.container, with_files.join(", "));
        tracing::info!(
            "kept the anonymous volumes of removed container {container}, because they have files: {volumes}"
        );
        for name in empty {
            docker.remove_volume(&name).await?;
        }
        Ok(())
    }
}

/// The task's name without its ID, as in `web.1`.
fn slot(container: &ContainerSummary) -> Option<&str> {
    Some(container.labels.get(TASK_NAME_LABEL)?.rsplit_once('.')?.0)
}

/// Containers of older releases have no serial number.
fn order(container: &ContainerSummary) -> (u64, i64) {
    let serial = container.labels.get(SERIAL_LABEL).and_then(|serial| serial.parse().ok());
    (serial.unwrap_or(0), container.created)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_last_container_of_a_slot_keeps_its_anonymous_volumes() {
        let container = |task: &str, created: i64| -> ContainerSummary {
            let mounts = json!([{ "Name": "a".repeat(64) }, { "Name": "data" }]);
            let listed = json!({ "Created": created, "Labels": { TASK_NAME_LABEL: task }, "Mounts": mounts });
            serde_json::from_value(listed).unwrap()
        };
        let all = [container("db.1.old", 1), container("db.1.new", 3), container("db.2.other", 2)];
        let all = all.each_ref();
        assert_eq!(all.map(|container| Removal::of(container, &all).kept.len()), [0, 1, 1]);
    }
}
