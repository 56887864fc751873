//! Finds the engine and the container that an operation acts on.

use crate::context::WorkerContext;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::TaskId;
use tonic::Status;

pub(super) fn engine(host: &WorkerContext) -> Result<DockerClient, Status> {
    let missing = || Status::unavailable(format!("no Docker engine is running on {}", host.config.hostname));
    host.task_board.engine_client().ok_or_else(missing)
}

pub(super) fn task_id(task: &str) -> Result<TaskId, Status> {
    task.parse().map_err(|_| Status::invalid_argument(format!("{task:?} is not a task ID")))
}

/// The ID of the task's current container. It comes from this node's own record, so a manager cannot name any other container.
pub(super) fn task_container(host: &WorkerContext, task: &str) -> Result<(DockerClient, String), Status> {
    let missing = || Status::not_found(format!("task {task} has no container on {}", host.config.hostname));
    Ok((engine(host)?, host.task_board.containers.current(task_id(task)?).ok_or_else(missing)?))
}

/// A task with host access keeps running when its node changes to unprivileged tasks. It must not be a way into the host then.
pub(super) fn check_host_access(host: &WorkerContext, task: &str) -> Result<(), Status> {
    let id = task_id(task)?;
    let template = host.cluster.assignments.read(|assigned| Some(assigned.tasks.get(&id)?.template.clone()));
    let template = template.ok_or_else(|| Status::not_found(format!("task {task} was removed")))?;
    host.task_board
        .rejected_host_access(&template)
        .map_or(Ok(()), |fields| Err(no_host_access(host, &fields)))
}

pub(super) fn no_host_access(host: &WorkerContext, what: &str) -> Status {
    Status::permission_denied(format!("{} does not allow host access: {what}", host.config.hostname))
}

pub(super) fn engine_status(error: DockerError) -> Status {
    match error {
        DockerError::Refused { status: 400, message } => Status::invalid_argument(message),
        DockerError::Refused { status: 404, message } => Status::not_found(message),
        DockerError::Refused { status: 409, message } => Status::failed_precondition(message),
        DockerError::Refused { message, .. } => Status::unknown(message),
        DockerError::Invalid(_) => Status::invalid_argument(error.to_string()),
        other => Status::unavailable(other.to_string()),
    }
}
