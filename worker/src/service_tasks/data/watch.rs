//! Notes the data that a task's container has. No event says that a volume or a directory has got its first file, so empty ones are polled.

use super::anonymous::{find_notices, has_only_image_files, poll_unchanged};
use super::binds::BindWatch;
use super::poller::{LONGEST_PAUSE, Poller};
use super::probe::{self, HostPath};
use crate::context::WorkerContext;
use crate::service_tasks::start::this_host;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AnonymousVolume, AssignedTask, DataStatus, VolumeNotice, VolumeNoticeKind};
use swarm_services::{FoundVolume, GuardedBind, GuardedMounts};
use tokio::sync::Notify;

const FIRST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(in crate::service_tasks) struct DataWatch {
    container: String,
    /// The volumes that have had no files so far.
    empty: Vec<Watched>,
    binds: Vec<BindWatch>,
    /// Finds the `unchanged_paths` among the anonymous volumes with files.
    unchanged: Option<Poller<Vec<String>>>,
    found: DataStatus,
    /// The container had exited at the last observation.
    has_exited: bool,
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

    /// Returns what the task's status says about the container's anonymous volumes and bind mounts.
    pub(in crate::service_tasks) async fn observe(
        &mut self,
        host: &Arc<WorkerContext>,
        docker: &DockerClient,
        task: &AssignedTask,
        container: &ContainerDetails,
    ) -> DataStatus {
        // Each ended task in the history has a runner too, and its volumes may be another task's by now.
        if task.status.state.is_final() {
            *self = Self::default();
            return task.status.data.clone();
        }
        if self.container != container.id {
            let mounts = GuardedMounts::of_task(task, &this_host(host, docker)).unwrap_or_default();
            let named = mounts.volumes.into_iter().map(|volume| Watched::Named(volume.name));
            let anonymous = anonymous_volumes(container);
            // A directory that the container has not got must not count as one that the service has had.
            let (copied, bound): (Vec<_>, Vec<_>) =
                mounts.binds.into_iter().partition(|bind| has_copy(host, container, bind));
            let mut notices = find_notices(host, docker, task, &anonymous).await;
            notices.extend(copied.into_iter().filter_map(copy_notice));
            let found = DataStatus {
                notices,
                anonymous_paths: anonymous.iter().map(|volume| volume.target.clone()).collect(),
                ..DataStatus::default()
            };
            let empty = named.chain(anonymous.into_iter().map(Watched::Anonymous)).collect();
            let binds = bound.into_iter().filter_map(|bind| watch_bind(host, docker, task, bind)).collect();
            *self = Self { container: container.id.clone(), empty, binds, found, ..Self::default() };
        }
        let with_files_before = self.found.anonymous_volumes.len();
        for volume in std::mem::take(&mut self.empty) {
            // An error of the engine must not keep the runner from its next step.
            if self.is_still_empty(host, docker, &volume).await.unwrap_or(true) {
                self.empty.push(volume);
            }
        }
        let longer = self.pause.map_or(FIRST_PAUSE, |pause| (pause * 2).min(LONGEST_PAUSE));
        self.pause = (container.state.running && !self.empty.is_empty()).then_some(longer);
        self.found.anonymous_paths.sort();
        self.found.anonymous_volumes.sort_by(|a, b| a.target.cmp(&b.target));
        if self.found.anonymous_volumes.len() > with_files_before {
            let volumes = self.found.anonymous_volumes.clone();
            let poll = |results| poll_unchanged(host.clone(), docker.clone(), volumes, results);
            self.unchanged = Some(Poller::spawn(runner_of(host, task), poll));
        }
        self.found.unchanged_paths = self.unchanged.as_ref().and_then(Poller::latest).unwrap_or_default();
        let recorded = &task.status.data.local_binds;
        self.found.local_binds = self.binds.iter().filter_map(|watch| watch.local_data(recorded)).collect();
        // A rollback relies on this result, so it must not be older than the container's last write.
        let has_exited = !container.state.running;
        if has_exited != self.has_exited {
            self.found.has_only_image_files =
                has_exited && has_only_image_files(host, docker, &self.found.anonymous_volumes).await;
            self.has_exited = has_exited;
        }
        self.found.clone()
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
                self.found.anonymous_volumes.push(anonymous.clone());
            }
            (FoundVolume::Missing | FoundVolume::Opaque, _) => {}
        }
        Ok(false)
    }
}

fn has_copy(host: &WorkerContext, container: &ContainerDetails, bind: &GuardedBind) -> bool {
    let Some(copy) = &bind.deployed_copy else { return false };
    let mut mounts =
        container.mounts.iter().filter(|mount| Path::new(&mount.destination) == Path::new(&copy.target));
    mounts.any(|mount| Path::new(&mount.source).starts_with(host.config.project_files_dir()))
}

fn copy_notice(bind: GuardedBind) -> Option<VolumeNotice> {
    Some(VolumeNotice {
        kind: VolumeNoticeKind::UsesCopy,
        target: bind.deployed_copy?.target,
        volume: bind.path,
    })
}

fn watch_bind(
    host: &Arc<WorkerContext>,
    docker: &DockerClient,
    task: &AssignedTask,
    bind: GuardedBind,
) -> Option<BindWatch> {
    let path = HostPath::of_engine(docker, &bind.path).ok()?;
    let runner = runner_of(host, task);
    let host = host.clone();
    let task = task.clone();
    Some(BindWatch::spawn(bind, path, runner, move |bind| note_bind(&host, &task, bind)))
}

fn note_bind(host: &WorkerContext, task: &AssignedTask, bind: &GuardedBind) {
    host.task_board.seen_data.change(|seen| seen.note_bind(task, bind));
}

fn runner_of(host: &WorkerContext, task: &AssignedTask) -> Arc<Notify> {
    host.task_board.with(task.id, |known| known.container_changed.clone())
}

fn anonymous_volumes(container: &ContainerDetails) -> Vec<AnonymousVolume> {
    let mounts = container.anonymous_volumes();
    mounts
        .map(|mount| AnonymousVolume { name: mount.name.clone(), target: mount.destination.clone() })
        .collect()
}
