//! Protects the data of tasks on this node: no container starts without the data that it had, and none takes its anonymous volumes with
//! it when its slot leaves the node. `swarm_services::SeenData` decides; this module looks at the disk.

mod anonymous;
mod binds;
mod poller;
pub(super) mod probe;
mod project_volumes;
mod removal;
mod watch;

pub(crate) use anonymous::kept_volumes;
pub(super) use anonymous::{adopt_volumes, keep_tidying_volumes, provide_volumes};
pub(super) use project_volumes::prepare_project_volumes;
pub(super) use removal::Removal;
pub(super) use watch::DataWatch;

use super::start::{StartError, this_host};
use crate::context::WorkerContext;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, MissingData};
use swarm_services::{BindCopy, FoundVolume, GuardedMounts, GuardedVolume};

/// Call this when a move or an import has replaced the volume's directory.
pub(crate) async fn note_replaced_volume(host: &WorkerContext, docker: &DockerClient, name: &str) {
    let found = probe::volume(docker, name).await.unwrap_or(FoundVolume::Opaque);
    host.task_board.seen_data.change(|seen| seen.note_volume(name, found));
}

/// For a volume that has had data on this node.
pub(crate) async fn is_volume_lost(
    host: &WorkerContext,
    docker: &DockerClient,
    name: &str,
) -> Result<bool, DockerError> {
    let found = probe::volume(docker, name).await?;
    let volume = GuardedVolume { name: name.into(), expected_as: Some(name.into()) };
    Ok(host.task_board.seen_data.read(|seen| seen.check_volume(&volume, found)).is_err())
}

/// Call this before a container is created, which would also create whatever is missing.
pub(super) async fn check(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<(), StartError> {
    let mounts = GuardedMounts::of_task(task, &this_host(host, docker)).map_err(StartError::refused)?;
    let seen = &host.task_board.seen_data;
    for volume in &mounts.volumes {
        let found = probe::volume(docker, &volume.name).await?;
        seen.read(|seen| seen.check_volume(volume, found)).map_err(StartError::MissingData)?;
        // The task may start, so this is the volume from now on, even if an earlier one of this name had files.
        if !task.is_held {
            seen.change(|seen| seen.note_volume(&volume.name, found));
        }
    }
    for bind in mounts.binds {
        let is_awaited = seen.read(|seen| seen.awaits(task, &bind));
        // Otherwise the engine would reject a held task only after its predecessor has stopped.
        let is_required = task.is_held && !bind.is_created && bind.deployed_copy.is_none();
        if (is_awaited || is_required) && probe::path_exists(docker, &bind.path).await == Some(false) {
            return Err(match is_awaited {
                true => StartError::MissingData(MissingData::Path(bind.path)),
                false => StartError::refused(format!("bind source path does not exist: {}", bind.path)),
            });
        }
    }
    Ok(())
}

/// The copies that the task's next container gets in place of bind mounts.
pub(super) async fn needed_copies(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<Vec<BindCopy>, StartError> {
    let mounts = GuardedMounts::of_task(task, &this_host(host, docker)).map_err(StartError::refused)?;
    let mut needed = Vec::new();
    for bind in mounts.binds.into_iter().filter(|bind| bind.deployed_copy.is_some()) {
        let found = probe::source(docker, &bind.path).await;
        if host.task_board.seen_data.read(|seen| seen.needs_copy(task, &bind, found)) {
            needed.extend(bind.deployed_copy);
        }
    }
    Ok(needed)
}
