//! Finds the containers of a task in the engine.

use super::supervisor::TASK_LABEL;
use swarm_engine::api::{ContainerDetails, ContainerSummary};
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::TaskId;

/// The suffix of the name of a task's previous container, which is kept for its output.
const PREVIOUS: &str = ".previous";

/// The newest first.
async fn containers_of(docker: &DockerClient, task: TaskId) -> Result<Vec<ContainerSummary>, DockerError> {
    let mut found = docker.all_containers("label", &[&format!("{TASK_LABEL}={task}")]).await?;
    found.sort_by_key(|container| std::cmp::Reverse(container.created));
    Ok(found)
}

fn is_previous(container: &ContainerSummary) -> bool {
    container.names.iter().any(|name| name.ends_with(PREVIOUS))
}

/// Frees `name` for a new container: renames the task's last container, and removes older ones.
pub(super) async fn free_container_name(
    docker: &DockerClient,
    task: TaskId,
    name: &str,
) -> Result<(), DockerError> {
    let (unstarted, started): (Vec<_>, Vec<_>) =
        containers_of(docker, task).await?.into_iter().partition(|container| container.state == "created");
    // The engine may still be starting such a container, which would then run beside the new one.
    for container in unstarted {
        docker.remove_container(&container.id).await?;
    }
    let (previous, not_renamed): (Vec<_>, Vec<_>) = started.into_iter().partition(is_previous);
    if let Some((kept, older)) = not_renamed.split_first() {
        for old in previous.iter().chain(older) {
            docker.remove_container(&old.id).await?;
        }
        docker.rename_container(&kept.id, &format!("{name}{PREVIOUS}")).await?;
    }
    Ok(())
}

pub(super) async fn last_container(
    docker: &DockerClient,
    task: TaskId,
) -> Result<Option<ContainerDetails>, DockerError> {
    let Some(last) = containers_of(docker, task).await?.into_iter().find(|container| !is_previous(container))
    else {
        return Ok(None);
    };
    inspect(docker, &last.id).await
}

/// `None` for a container that is gone, or is being removed.
pub(super) async fn inspect(
    docker: &DockerClient,
    id: &str,
) -> Result<Option<ContainerDetails>, DockerError> {
    match docker.inspect_container(id).await {
        Ok(found) => Ok((found.state.status != "removing").then_some(found)),
        Err(DockerError::Refused { status: 404, .. }) => Ok(None),
        Err(e) => Err(e),
    }
}
