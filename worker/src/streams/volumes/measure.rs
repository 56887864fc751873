//! Measures the disk space of volumes within a deadline.

use super::local::LocalVolume;
use crate::context::WorkerContext;
use std::time::{Duration, Instant};
use swarm_archive::{DiskUsage, disk_usage};
use swarm_engine::client::DockerClient;
use swarm_proto::v1;
use tonic::{Code, Status};

const LIST_DEADLINE: Duration = Duration::from_secs(2);
const MOVE_DEADLINE: Duration = Duration::from_secs(10);

pub(super) async fn sizes(
    host: &WorkerContext,
    docker: &DockerClient,
    names: Vec<String>,
) -> v1::VolumeSizes {
    let (end, mut measured) = (Instant::now() + LIST_DEADLINE, v1::VolumeSizes::default());
    for name in names {
        let Some(left) = end.checked_duration_since(Instant::now()) else { break };
        // A volume with many files leaves time for the others.
        match measure(LocalVolume { host, docker, name: &name }, left / 2).await {
            Ok((size, is_empty)) => {
                measured.empty.extend(is_empty.then(|| name.clone()));
                measured.sizes.insert(name, size);
            }
            Err(status) if status.code() == Code::NotFound => measured.missing.push(name),
            Err(_) => {}
        }
    }
    measured
}

/// Fails if stopping the tasks would not be enough to copy the volume.
pub(super) async fn check_source(volume: LocalVolume<'_>) -> Result<v1::VolumeSize, Status> {
    let containers = volume.containers().await?;
    if let Some(user) =
        containers.iter().find(|container| container.is_active() && !volume.is_of_task(container))
    {
        return Err(volume.in_use(user));
    }
    measure(volume, MOVE_DEADLINE).await.map(|(size, _)| size)
}

/// Also returns whether the volume has no files.
async fn measure(volume: LocalVolume<'_>, within: Duration) -> Result<(v1::VolumeSize, bool), Status> {
    let directory = volume.open(&volume.existing().await?).await?;
    let inspect = move || Ok((disk_usage(&directory.data, Instant::now() + within)?, directory.is_empty()?));
    let (DiskUsage { bytes, is_partial }, is_empty) = volume.blocking("measure", inspect).await?;
    Ok((v1::VolumeSize { bytes, is_partial }, is_empty))
}
