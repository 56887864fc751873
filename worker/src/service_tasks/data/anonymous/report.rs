//! Finds out what the managers should know about anonymous volumes. It changes none, so it locks no slot.

use super::slot::has_own_files;
use crate::context::WorkerContext;
use crate::service_tasks::data::poller::{Results, SHORTEST_PAUSE, pause_after};
use crate::service_tasks::start::this_host;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_model::{AnonymousVolume, AssignedTask, VolumeNotice, VolumeNoticeKind};
use swarm_proto::v1::KeptVolume;
use swarm_services::{SlotVolume, VolumeRole, hidden_volumes, is_scratch};
use tokio::time::{Instant, sleep, timeout_at};

const MAX_REPORTED_VOLUMES: usize = 1000;

/// Earlier tasks may have left many volumes at a path. The notices name the newest one that has data.
pub(in crate::service_tasks::data) async fn find_notices(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
    mounted: &[AnonymousVolume],
) -> Vec<VolumeNotice> {
    let record = host.task_board.slot_volumes.read();
    let mut notices = hidden_volumes(task, &this_host(host, docker), mounted);
    notices.extend(record.notices(task.id));
    let mut named_paths = BTreeSet::new();
    for volume in record.missed_by(task, mounted) {
        let notice = volume.notice(VolumeNoticeKind::LeftBehind);
        if !notices.contains(&notice)
            && !named_paths.contains(&notice.target)
            && has_data(host, docker, volume).await
        {
            named_paths.insert(notice.target.clone());
            notices.push(notice);
        }
    }
    notices
}

/// False without volumes, and in case of doubt.
pub(in crate::service_tasks::data) async fn has_only_image_files(
    host: &WorkerContext,
    docker: &DockerClient,
    volumes: &[AnonymousVolume],
) -> bool {
    let record = host.task_board.slot_volumes.read();
    for AnonymousVolume { name, .. } in volumes {
        let Some(volume) = record.get(name) else { return false };
        if has_own_files(host, docker, volume).await.unwrap_or(true) {
            return false;
        }
    }
    !volumes.is_empty()
}

/// Keeps finding the paths whose volumes have only the image's files. A volume that has had others is not listed again.
pub(in crate::service_tasks::data) async fn poll_unchanged(
    host: Arc<WorkerContext>,
    docker: DockerClient,
    mut unchanged: Vec<AnonymousVolume>,
    results: Results<Vec<String>>,
) {
    unchanged.retain(|volume| !is_scratch(&volume.target));
    let mut pause = SHORTEST_PAUSE;
    while !unchanged.is_empty() {
        sleep(pause).await;
        let began = Instant::now();
        for volume in std::mem::take(&mut unchanged) {
            if has_only_image_files(&host, &docker, std::slice::from_ref(&volume)).await {
                unchanged.push(volume);
            }
        }
        results.set(unchanged.iter().map(|volume| volume.target.clone()).collect());
        pause = pause_after(began.elapsed());
    }
}

/// Leaves out those that the engine reports as deleted in time.
pub(crate) async fn kept_volumes(host: &WorkerContext, within: Duration) -> Vec<KeptVolume> {
    let deadline = Instant::now() + within / 2;
    let record = host.task_board.slot_volumes.read();
    let mut kept = Vec::new();
    for SlotVolume { name, claim, role, .. } in record.kept().take(MAX_REPORTED_VOLUMES) {
        if let Some(docker) = host.task_board.engine_client()
            && timeout_at(deadline, is_deleted(&docker, name)).await == Ok(true)
        {
            continue;
        }
        kept.push(KeptVolume {
            name: name.clone(),
            service: claim.service_name.clone(),
            target: claim.path.target.clone(),
            resumed_by: if *role == VolumeRole::Current {
                claim.path.service.to_string()
            } else {
                String::new()
            },
        });
    }
    kept
}

/// True in case of doubt.
async fn has_data(host: &WorkerContext, docker: &DockerClient, volume: &SlotVolume) -> bool {
    if is_deleted(docker, &volume.name).await {
        return false;
    }
    match volume.has_data {
        Some(known) => known,
        None => has_own_files(host, docker, volume).await.unwrap_or(true),
    }
}

async fn is_deleted(docker: &DockerClient, name: &str) -> bool {
    matches!(docker.inspect_volume(name).await, Ok(None))
}
