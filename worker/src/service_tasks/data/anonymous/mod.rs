//! Gives each container the anonymous volumes of its slot. `swarm_services::SlotVolumes` decides; this module acts on the engine and
//! the disk. See docs/development/design/anonymous-volumes.md.

mod files;
mod handover;
mod report;
mod slot;
mod upkeep;

pub(crate) use report::kept_volumes;
pub(super) use report::{find_notices, has_only_image_files, poll_unchanged};
pub(in crate::service_tasks) use upkeep::{adopt_volumes, keep_tidying_volumes};

use crate::context::WorkerContext;
use crate::service_tasks::start::{StartError, this_host};
use handover::Provision;
use slot::LockedSlot;
use std::collections::BTreeSet;
use swarm_engine::client::DockerClient;
use swarm_model::{AssignedTask, TaskId};
use swarm_services::{
    Claimant, ContainerRequest, TaskTemplate, VolumeClaim, anonymous_mounts, engine_image_name,
    task_after_step,
};

/// Adds the volumes to `request`. Runs of jobs and one-off containers get new ones from the engine.
pub(in crate::service_tasks) async fn provide_volumes(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
    request: &mut ContainerRequest,
) -> Result<(), StartError> {
    let owner = match task.is_job {
        true => host.cluster.assignments.read(|assigned| task_after_step(task, assigned.tasks.values())),
        false => Some((task.clone(), Claimant::Task)),
    };
    let Some((task, claimant)) = owner else { return Ok(()) };
    let container = TaskTemplate::parse(&task.template).map_err(StartError::refused)?.container;
    let image = docker.inspect_image(&engine_image_name(&container.image)).await?;
    let image = image.ok_or_else(|| StartError::NotYet(format!("image {} was removed", container.image)))?;
    let mounts =
        anonymous_mounts(&task, &this_host(host, docker), image.volumes()).map_err(StartError::refused)?;
    for mount in &mounts {
        let claim = VolumeClaim::new(&task, mount.target(), image.id.clone(), container.renewal());
        let slot = LockedSlot::lock(host, docker, &claim.path).await;
        let volume = Box::pin(Provision { slot, mount, claim, claimant }.run()).await?;
        request.mount_volume(mount, &volume);
    }
    Ok(())
}

fn live_tasks(host: &WorkerContext) -> BTreeSet<TaskId> {
    let is_live = |task: &&AssignedTask| task.wanted && !task.status.state.is_final();
    host.cluster
        .assignments
        .read(|assigned| assigned.tasks.values().filter(is_live).map(|task| task.id).collect())
}
