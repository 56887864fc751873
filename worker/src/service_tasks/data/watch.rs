//! Notes the data that a task's container has. No event says that a volume has got its first file, so empty ones are polled.

use super::probe;
use crate::context::WorkerContext;
use crate::service_tasks::start::this_host;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AnonymousVolume, AssignedTask, VolumeNotice};
use swarm_services::{FoundVolume, GuardedBind, GuardedMounts, hidden_volumes};
use tokio::time::timeout;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A share that hangs must not keep the runner from stopping its container.
const PATH_DEADLINE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(in crate::service_tasks) struct DataWatch {
    container: String,
    /// The volumes that have had no files so far.
    empty: Vec<Watched>,
    anonymous_with_files: Vec<AnonymousVolume>,
    notices: Vec<VolumeNotice>,
    /// `None` if no volume can get its first file.
    pause: Option<Duration>,
}

#[derive(Clone)]
enum Watched {
    Named(String),
    Anonymous(AnonymousVolume),
}

impl DataWatch {
    /// The time until `observe` should run again.
    pub(in crate::service_tasks) fn pause(&self) -> Duration {
        self.pause.unwrap_or(Duration::MAX)
    }

    /// About the anonymous volumes of the last observed container.
    pub(in crate::service_tasks) fn notices(&self) -> Vec<VolumeNotice> {
        self.notices.clone()
    }

    /// Returns the container's anonymous volumes that have files.
    pub(in crate::service_tasks) async fn observe(
        &mut self,
        host: &WorkerContext,
        docker: &DockerClient,
        task: &AssignedTask,
        container: &ContainerDetails,
    ) -> Vec<AnonymousVolume> {
        if self.container != container.id {
            let mounts = GuardedMounts::of_task(task, &this_host(host, docker)).unwrap_or_default();
            let named = mounts.volumes.into_iter().map(|volume| Watched::Named(volume.name));
            let anonymous = anonymous_volumes(container);
            let notices = find_notices(host, docker, task, &anonymous).await;
            let anonymous = anonymous.into_iter().map(Watched::Anonymous);
            // Each ended task in the history has a runner too, and only a live one may speak for a named volume.
            let empty = named.filter(|_| !task.status.state.is_final()).chain(anonymous).collect();
            *self = Self { container: container.id.clone(), empty, notices, ..Self::default() };
            note_binds(host, docker, task, &mounts.binds).await;
        }
        for volume in std::mem::take(&mut self.empty) {
            // An error of the engine must not keep the runner from its next step.
            if self.is_still_empty(host, docker, &volume).await.unwrap_or(true) {
                self.empty.push(volume);
            }
        }
        let longer = self.pause.map_or(FIRST_PAUSE, |pause| (pause * 2).min(LONGEST_PAUSE));
        self.pause = (container.state.running && !self.empty.is_empty()).then_some(longer);
        self.anonymous_with_files.sort_by(|a, b| a.target.cmp(&b.target));
        self.anonymous_with_files.clone()
    }

    async fn is_still_empty(
        &mut self,
        host: &WorkerContext,
        docker: &DockerClient,
        volume: &Watched,
    ) -> Result<bool, DockerError> {
        let (Watched::Named(name) | Watched::Anonymous(AnonymousVolume { name, .. })) = volume;
        match (probe::volume(docker, name).await?, volume) {
            (FoundVolume::Empty(_), _) => return Ok(true),
            (found @ FoundVolume::WithFiles(_), Watched::Named(_)) => {
                host.task_board.seen_data.change(|seen| seen.note_volume(name, found));
            }
            (FoundVolume::WithFiles(_), Watched::Anonymous(anonymous)) => {
                self.anonymous_with_files.push(anonymous.clone());
            }
            (FoundVolume::Missing | FoundVolume::Opaque, _) => {}
        }
        Ok(false)
    }
}

fn anonymous_volumes(container: &ContainerDetails) -> Vec<AnonymousVolume> {
    let mounts = container.anonymous_volumes();
    mounts
        .map(|mount| AnonymousVolume { name: mount.name.clone(), target: mount.destination.clone() })
        .collect()
}

async fn find_notices(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
    mounted: &[AnonymousVolume],
) -> Vec<VolumeNotice> {
    let record = host.task_board.slot_volumes.read();
    let mut notices = hidden_volumes(task, &this_host(host, docker), mounted);
    notices.extend(record.notices(task.id));
    for volume in record.unmounted(task, mounted) {
        if matches!(
            probe::volume(docker, &volume.name).await,
            Ok(FoundVolume::WithFiles(_) | FoundVolume::Opaque)
        ) {
            notices.push(volume.left_behind());
        }
    }
    notices
}

async fn note_binds(host: &WorkerContext, docker: &DockerClient, task: &AssignedTask, binds: &[GuardedBind]) {
    for bind in binds {
        if timeout(PATH_DEADLINE, probe::path_exists(docker, &bind.path)).await == Ok(Some(true)) {
            host.task_board.seen_data.change(|seen| seen.note_bind(task, bind));
        }
    }
}
