//! Looks up a volume in the engine: its directory, its containers, and the IDs of its owners.

use super::directory::VolumeDirectory;
use crate::cluster::task_board::VolumeLock;
use crate::context::WorkerContext;
use crate::service_tasks::file_access;
use crate::streams::engine::engine_status;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use swarm_archive::IdKind;
use swarm_engine::api::{ContainerSummary, EngineVolume};
use swarm_engine::client::DockerClient;
use swarm_services::{FileAccess, IdMap};
use tokio::time::timeout;
use tonic::Status;

/// Longer than it takes to notice that the manager of an earlier request has lost power.
const LOCK_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(super) struct LocalVolume<'a> {
    pub(super) host: &'a WorkerContext,
    pub(super) docker: &'a DockerClient,
    pub(super) name: &'a str,
}

impl fmt::Display for LocalVolume<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "volume {:?} on {}", self.name, self.host.config.hostname)
    }
}

impl LocalVolume<'_> {
    pub(super) async fn lock(self) -> Result<Arc<VolumeLock>, Status> {
        timeout(LOCK_WAIT, self.host.task_board.volume_locks.lock(self.name)).await.map_err(|_| self.busy())
    }

    pub(super) fn busy(self) -> Status {
        Status::aborted(format!("another request is changing {self}; try again when it has finished"))
    }

    pub(super) async fn find(self) -> Result<Option<EngineVolume>, Status> {
        self.docker.inspect_volume(self.name).await.map_err(engine_status)
    }

    pub(super) async fn existing(self) -> Result<EngineVolume, Status> {
        self.find().await?.ok_or_else(|| Status::not_found(format!("{self} does not exist")))
    }

    /// Fails for a volume whose files are elsewhere, or are mounted only for containers.
    pub(super) async fn open(self, found: &EngineVolume) -> Result<VolumeDirectory, Status> {
        if !found.is_plain_directory() {
            return Err(Status::failed_precondition(format!(
                "{self} has a volume plugin or driver options; use the tools of the storage behind it"
            )));
        }
        let path = self.docker.engine_path(&found.mountpoint).map_err(engine_status)?;
        let opened = self.blocking("open", move || VolumeDirectory::open(&path)).await;
        if opened.is_err() {
            // The path leads through the engine's process. If that has just died, the volume is not gone, and the caller may try again.
            self.find().await?;
        }
        opened
    }

    /// Includes those that have stopped.
    pub(super) async fn containers(self) -> Result<Vec<ContainerSummary>, Status> {
        self.docker.volume_users(&[self.name]).await.map_err(engine_status)
    }

    pub(super) fn is_of_task(self, container: &ContainerSummary) -> bool {
        self.host.task_board.containers.task_of(&container.id).is_some()
    }

    pub(super) async fn check_unused(self) -> Result<(), Status> {
        self.containers()
            .await?
            .iter()
            .find(|container| container.is_active())
            .map_or(Ok(()), |user| Err(self.in_use(user)))
    }

    pub(super) fn in_use(self, user: &ContainerSummary) -> Status {
        let verb = if user.is_active() { "stop" } else { "remove" };
        Status::failed_precondition(format!(
            "{self} is in use by container {:?}; {verb} it first",
            user.name()
        ))
    }

    pub(super) async fn owners(self) -> Result<Owners, Status> {
        file_access(self.docker).await.map(Owners).map_err(|e| Status::unavailable(e.to_string()))
    }

    /// `verb`: what the error says cannot be done to the volume.
    pub(super) async fn blocking<T: Send + 'static>(
        self,
        verb: &str,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let result =
            tokio::task::spawn_blocking(work).await.map_err(|e| Status::unavailable(e.to_string()))?;
        result.map_err(|e| Status::failed_precondition(format!("cannot {verb} {self}: {e}")))
    }
}

/// Translates between the IDs of the host and those of its containers.
pub(super) struct Owners(FileAccess);

impl Owners {
    pub(super) fn of(&self, kind: IdKind) -> &IdMap {
        match kind {
            IdKind::User => &self.0.uids,
            IdKind::Group => &self.0.gids,
        }
    }
}
