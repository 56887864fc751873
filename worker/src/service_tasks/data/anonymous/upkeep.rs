//! Adopts the anonymous volumes that the record lacks, and deletes those that nothing needs.

use super::live_tasks;
use super::slot::{LockedSlot, has_own_files, open_files, seed_container, with_record};
use crate::context::WorkerContext;
use crate::service_tasks::containers;
use crate::service_tasks::start::StartError;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerSummary;
use swarm_engine::client::DockerClient;
use swarm_model::{AssignedTask, TaskId};
use swarm_services::{ContainerRole, SlotVolume, TaskTemplate, VolumeClaim, VolumeRole};

const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// Records the volumes of containers that an older daemon has created.
pub(in crate::service_tasks) async fn adopt_volumes(
    host: &WorkerContext,
    docker: &DockerClient,
) -> Result<(), StartError> {
    let mut listed = containers::list(docker, &host.task_board.containers).await?;
    listed.sort_by_key(|container| Reverse(container.created));
    let mut found = Vec::new();
    for container in &listed {
        if let Some((task, ContainerRole::Current)) = host.task_board.containers.find(&container.id)
            && let Some(task) = host.cluster.assignments.read(|assigned| assigned.tasks.get(&task).cloned())
            && !task.is_job
        {
            found.extend(volumes_of(container, &task));
        }
    }
    let live = live_tasks(host);
    with_record(host, move |record| record.change(|volumes| volumes.adopt(found, &live))).await
}

fn volumes_of(container: &ContainerSummary, task: &AssignedTask) -> Vec<SlotVolume> {
    let spec = TaskTemplate::parse(&task.template).unwrap_or_default().container;
    let is_named = |name: &str| spec.mounts.iter().any(|mount| mount.source == name);
    let mut volumes = Vec::new();
    for mount in container.anonymous_volumes().filter(|mount| !is_named(&mount.name)) {
        let claim =
            VolumeClaim::new(task, mount.destination.clone(), container.image_id.clone(), spec.renewal());
        let volume = SlotVolume::new(mount.name.clone(), claim, VolumeRole::Current);
        volumes.push(SlotVolume { made_for: Some(container.id.clone()), ..volume });
    }
    volumes
}

/// Runs until it is dropped.
pub(in crate::service_tasks) async fn keep_tidying_volumes(host: Arc<WorkerContext>, docker: DockerClient) {
    tokio::join!(keep_settling(&host), keep_sweeping(&host, &docker));
}

async fn keep_settling(host: &WorkerContext) {
    let mut revisions = host.cluster.assignments.watch();
    revisions.mark_changed();
    while revisions.changed().await.is_ok() {
        if host.cluster.assignments.is_from_manager()
            && host.task_board.slot_volumes.read().iter().next().is_some()
        {
            let live = live_tasks(host);
            // The next revision repeats a change that has failed.
            let _ = with_record(host, move |record| record.change(|volumes| volumes.settle(&live))).await;
        }
    }
}

async fn keep_sweeping(host: &WorkerContext, docker: &DockerClient) {
    // The volumes with data, and their last tasks. They are not read again until another task has had them.
    let mut kept: BTreeMap<String, TaskId> = BTreeMap::new();
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        if !host.cluster.assignments.is_from_manager() {
            continue;
        }
        let volumes = host.task_board.slot_volumes.read();
        let live = live_tasks(host);
        for volume in volumes.iter() {
            let task = volume.claim.task;
            let is_needed = live.contains(&task) || kept.get(&volume.name) == Some(&task);
            if is_needed && volume.role != VolumeRole::Disposable {
                continue;
            }
            let slot = LockedSlot::lock(host, docker, &volume.claim.path).await;
            // The next sweep repeats what has failed.
            if let Ok(true) = delete_unless_needed(&slot, volume).await {
                tracing::info!("kept the anonymous volume {}, because it has data", volume.name);
                kept.insert(volume.name.clone(), task);
            }
        }
    }
}

/// True if the volume stays because of its data.
async fn delete_unless_needed(slot: &LockedSlot<'_>, volume: &SlotVolume) -> Result<bool, StartError> {
    let name = volume.name.clone();
    if slot.host.task_board.slot_volumes.read().get(&name) != Some(volume) {
        return Ok(false);
    }
    let users = slot.docker.volume_users(&[&name]).await?;
    if volume.role != VolumeRole::Disposable
        && volume.has_data.is_none()
        && !users.iter().any(ContainerSummary::is_active)
    {
        note_data(slot, volume).await?;
    }
    for user in users {
        if user.name() != seed_container(&name) {
            return Ok(false);
        }
        slot.docker.remove_container(&user.id).await?;
    }
    if volume.role != VolumeRole::Disposable
        && slot.docker.inspect_volume(&name).await?.is_some()
        && has_own_files(slot.host, slot.docker, volume).await?
    {
        // Otherwise each start-first update would keep a whole `node_modules` for one cache file.
        if volume.role == VolumeRole::LeftBehind {
            let files = open_files(slot.docker, volume).await?;
            let _ = slot.blocking(move |record| files.remove_image_files(&record.baseline(&name)?)).await;
        }
        return Ok(true);
    }
    slot.docker.remove_volume(&name).await?;
    slot.blocking(move |record| record.forget(&name)).await?;
    Ok(false)
}

async fn note_data(slot: &LockedSlot<'_>, volume: &SlotVolume) -> Result<(), StartError> {
    let has_data = has_own_files(slot.host, slot.docker, volume).await?;
    let name = volume.name.clone();
    slot.blocking(move |record| record.change(|volumes| volumes.note_data(&name, has_data))).await
}
