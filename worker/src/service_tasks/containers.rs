//! Creates and finds the containers of tasks. Labels only narrow a search: `swarm_services::TaskContainers` decides what is ours.

use super::data::Removal;
use crate::cluster::task_board::ContainerRecord;
use crate::context::WorkerContext;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_engine::api::{ContainerDetails, ContainerSummary};
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::TaskId;
use swarm_services::{
    ContainerRequest, ContainerRole, LabeledContainer, NODE_LABEL, SERIAL_LABEL, TASK_LABEL, TASK_NAME_LABEL,
    free_container_name, previous_container_name,
};

/// All containers with this node's label, including those of users.
pub(super) async fn list(
    docker: &DockerClient,
    record: &ContainerRecord,
) -> Result<Vec<ContainerSummary>, DockerError> {
    docker.all_containers("label", &[&format!("{NODE_LABEL}={}", record.node)]).await
}

fn labeled(listed: &[ContainerSummary]) -> Vec<LabeledContainer<'_>> {
    listed.iter().filter_map(labeled_container).collect()
}

fn labeled_container(container: &ContainerSummary) -> Option<LabeledContainer<'_>> {
    Some(LabeledContainer {
        id: &container.id,
        name: container.name(),
        created: container.created,
        task: container.labels.get(TASK_LABEL)?.parse().ok()?,
        task_name: container.labels.get(TASK_NAME_LABEL)?,
        serial: container.labels.get(SERIAL_LABEL).and_then(|serial| serial.parse().ok()).unwrap_or(0),
    })
}

/// The task in whose container a process runs.
pub(crate) async fn task_of_process(host: &WorkerContext, pid: i32) -> Option<TaskId> {
    let cgroups = tokio::fs::read_to_string(format!("/proc/{pid}/cgroup")).await.ok()?;
    // The cgroup of a container is `PARENT/ID` or `docker-ID.scope`, depending on the cgroup driver.
    cgroups.split(|c: char| !c.is_ascii_hexdigit()).find_map(|id| host.task_board.containers.task_of(id))
}

/// Completes the record, and returns all containers of tasks. Call this while no runner exists. `reported` has the container IDs
/// in the statuses of the tasks.
pub(super) async fn recover(
    docker: &DockerClient,
    record: &ContainerRecord,
    reported: &BTreeSet<String>,
) -> Result<Vec<Removal>, DockerError> {
    let listed = list(docker, record).await?;
    record.change(|containers| containers.recover(&labeled(&listed), reported));
    Ok(removals(record, &listed, |_| true))
}

/// How the containers of the selected tasks are to be removed.
fn removals(
    record: &ContainerRecord,
    listed: &[ContainerSummary],
    selects: impl Fn(TaskId) -> bool,
) -> Vec<Removal> {
    let own: Vec<&ContainerSummary> =
        listed.iter().filter(|container| record.task_of(&container.id).is_some()).collect();
    let selected = own.iter().filter(|container| record.task_of(&container.id).is_some_and(&selects));
    selected.map(|container| Removal::of(container, &own)).collect()
}

/// The containers whose tasks are no longer assigned.
pub(super) async fn find_surplus(
    docker: &DockerClient,
    record: &ContainerRecord,
    assigned: &BTreeSet<TaskId>,
) -> Result<Vec<Removal>, DockerError> {
    let listed = list(docker, record).await?;
    let is_gone = |task: TaskId| !assigned.contains(&task);
    // The list may be outdated for assigned tasks, whose runners keep working.
    let mut of_gone_tasks = labeled(&listed);
    of_gone_tasks.retain(|container| is_gone(container.task));
    record.change(|containers| {
        containers.claim_created(&of_gone_tasks);
        containers.forget_missing(&of_gone_tasks, is_gone);
    });
    Ok(removals(record, &listed, is_gone))
}

/// Creates and records the task's next container, and returns its ID. The last container is kept for its output, and older ones are removed.
pub(super) async fn create(
    host: &WorkerContext,
    docker: &DockerClient,
    task: TaskId,
    request: &ContainerRequest,
) -> Result<String, DockerError> {
    let record = &host.task_board.containers;
    let name = prepare_creation(docker, record, task, &request.name).await?;
    host.task_board.with(task, |known| known.container_name.clone_from(&name));
    let mut body = request.body.clone();
    if let Some(Value::Object(labels)) = body.get_mut("Labels") {
        labels.insert(SERIAL_LABEL.to_owned(), record.serial().to_string().into());
    }
    record.save().await;
    let id = docker.create_container(&name, &body).await?;
    record.change(|containers| containers.note_created(task, &id));
    record.save().await;
    Ok(id)
}

/// Makes room for the task's next container, and returns its name.
async fn prepare_creation(
    docker: &DockerClient,
    record: &ContainerRecord,
    task: TaskId,
    task_name: &str,
) -> Result<String, DockerError> {
    let listed = docker.all_containers("label", &[&format!("{TASK_LABEL}={task}")]).await?;
    record.change(|containers| {
        let labeled = labeled(&listed);
        containers.claim_created(&labeled);
        containers.forget_missing(&labeled, |other| other == task);
    });
    let (own, copies): (Vec<&ContainerSummary>, Vec<_>) =
        listed.iter().partition(|container| record.task_of(&container.id).is_some());
    let current = record.current(task);
    // A container that has not started has no output. The engine may also still be starting it.
    let started = own.iter().filter(|container| container.state != "created");
    let kept = started.max_by_key(|container| (current.as_ref() == Some(&container.id), container.created));
    for old in own.iter().filter(|old| kept.is_none_or(|kept| kept.id != old.id)) {
        docker.remove_container(&old.id).await?;
    }
    let mut taken: Vec<&str> = copies.iter().map(|copy| copy.name()).collect();
    if let Some(kept) = kept {
        let previous = previous_container_name(task_name);
        if kept.name() == previous || taken.contains(&previous.as_str()) {
            taken.push(kept.name());
        } else {
            docker.rename_container(&kept.id, &previous).await?;
        }
    }
    let name = free_container_name(task_name, &taken);
    record.change(|containers| containers.note_creating(task, &name));
    // A user may have started it again since its exit. From here on, `kill_if_replaced` handles that.
    if let Some(kept) = kept {
        docker.stop_container(&kept.id).await?;
    }
    Ok(name)
}

/// Call this for a running container. A replaced container that a user has started gets no grace period, because it shares its volumes with
/// its successor.
pub(crate) fn kill_if_replaced(host: &Arc<WorkerContext>, docker: &DockerClient, container: &str) {
    let Some((task, ContainerRole::Previous)) = host.task_board.containers.find(container) else { return };
    let (docker, container) = (docker.clone(), container.to_owned());
    host.tasks.spawn(async move {
        match docker.kill_container(&container).await {
            Ok(()) => tracing::warn!("killed container {container}, because task {task} has replaced it"),
            Err(e) => tracing::debug!("could not kill the replaced container {container}: {e}"),
        }
    });
}

/// The task's current container. `None` if it has none, or if the container is gone or being removed.
pub(super) async fn inspect_current(
    docker: &DockerClient,
    record: &ContainerRecord,
    task: TaskId,
) -> Result<Option<ContainerDetails>, DockerError> {
    let Some(id) = record.current(task) else { return Ok(None) };
    match docker.inspect_container(&id).await {
        Ok(found) => Ok((found.state.status != "removing").then_some(found)),
        Err(DockerError::Refused { status: 404, .. }) => Ok(None),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use serde_json::json;
    use swarm_engine_mock::{DEADLINE, MockEngine, whole};
    use swarm_model::NodeId;

    /// The record of a node without a file.
    pub(in crate::service_tasks) fn missing_record() -> Arc<ContainerRecord> {
        ContainerRecord::load(
            tempfile::tempdir().unwrap().path().join("record"),
            NodeId::from_random([1; 16]),
        )
    }

    pub(in crate::service_tasks) fn task() -> TaskId {
        TaskId::from_random([2; 16])
    }

    /// An exited container with the labels of the task `web.1.t`.
    pub(in crate::service_tasks) fn listed(id: &str, name: &str) -> Value {
        let labels = json!({ TASK_LABEL: task().as_str(), TASK_NAME_LABEL: "web.1.t" });
        json!({ "Id": id, "Names": [format!("/{name}")], "State": "exited", "Labels": labels })
    }

    /// The paths of the requests that have changed a container, after `/containers/`.
    pub(in crate::service_tasks) fn changes(engine: &MockEngine) -> Vec<String> {
        let requests = engine.requests.lock();
        let changes = requests.iter().filter(|request| !request.starts_with("GET"));
        let paths = changes.map(|request| request.split(' ').nth(1).unwrap());
        paths.map(|path| path.strip_prefix("/v1.41/containers/").unwrap().to_owned()).collect()
    }

    #[tokio::test]
    async fn restart_changes_only_recorded_containers() {
        let record = missing_record();
        record.change(|containers| ["a", "b"].into_iter().for_each(|id| containers.note_created(task(), id)));
        let all = [("a", "web.1.t.previous"), ("b", "renamed"), ("copy", "web.1.t"), ("committed", "mine")];
        let list = whole("200 OK", &json!(all.map(|(id, name)| listed(id, name))).to_string());
        let done = || whole("204 No Content", "");
        let engine = MockEngine::start(vec![list, done(), done(), done()]);
        let name =
            prepare_creation(&engine.client(DEADLINE).await, &record, task(), "web.1.t").await.unwrap();
        assert_eq!(name, "web.1.t.2");
        assert_eq!(changes(&engine), ["a?force=true&v=true", "b/rename?name=web.1.t.previous", "b/stop"]);
    }
}
