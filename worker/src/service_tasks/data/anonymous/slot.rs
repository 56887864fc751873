//! Gives exclusive access to the anonymous volumes of one slot.

use super::files::VolumeFiles;
use crate::cluster::task_board::{SlotVolumeRecord, VolumeLock};
use crate::context::WorkerContext;
use crate::service_tasks::start::StartError;
use std::fs::File;
use std::io;
use std::sync::Arc;
use swarm_engine::client::DockerClient;
use swarm_identity::random;
use swarm_services::{AnonymousMount, SlotPath, SlotVolume, VolumeClaim, VolumeRole};
use tokio::task::spawn_blocking;

pub(super) struct LockedSlot<'a> {
    pub(super) host: &'a WorkerContext,
    pub(super) docker: &'a DockerClient,
    lock: Arc<VolumeLock>,
}

impl<'a> LockedSlot<'a> {
    pub(super) async fn lock(host: &'a WorkerContext, docker: &'a DockerClient, path: &SlotPath) -> Self {
        // No volume has a slash in its name.
        let lock = host.task_board.volume_locks.lock(&format!("{}/{}", path.service, path.slot)).await;
        Self { host, docker, lock }
    }

    /// The slot stays locked until `work` ends, even if this future is dropped.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&SlotVolumeRecord) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StartError> {
        let lock = self.lock.clone();
        with_record(self.host, move |record| work(record).inspect(|_| drop(lock))).await
    }

    /// Records all of them in one write.
    pub(super) async fn put(&self, volumes: Vec<SlotVolume>) -> Result<(), StartError> {
        self.blocking(|record| {
            record.change(|known| volumes.into_iter().for_each(|volume| known.put(volume)))
        })
        .await
    }

    /// Creates a disposable volume with the files of the claim's image.
    pub(super) async fn seed(
        &self,
        mount: &AnonymousMount,
        claim: VolumeClaim,
    ) -> Result<SlotVolume, StartError> {
        // Tools recognize an anonymous volume by this form of name.
        let name = random::bytes::<32>().map(|byte| format!("{byte:02x}")).concat();
        let volume = SlotVolume::new(name, claim, VolumeRole::Disposable);
        self.put(vec![volume.clone()]).await?;
        let request = mount.seed_request(&volume);
        let container = self.docker.create_container(&seed_container(&volume.name), &request).await?;
        self.docker.remove_container_if_present(&container).await?;
        let files = open_files(self.docker, &volume).await?;
        self.blocking(move |record| files.save_as_baseline(record, &files.name)).await?;
        Ok(volume)
    }
}

pub(super) async fn open_files(
    docker: &DockerClient,
    volume: &SlotVolume,
) -> Result<VolumeFiles, StartError> {
    let found = docker.inspect_volume(&volume.name).await?.filter(|found| found.is_plain_directory());
    let path = found.map(|found| docker.engine_path(&found.mountpoint)).transpose()?;
    let root = spawn_blocking(|| File::open(path?).ok()).await.ok().flatten();
    Ok(VolumeFiles { name: volume.name.clone(), role: volume.role.clone(), root })
}

pub(super) async fn has_own_files(
    host: &WorkerContext,
    docker: &DockerClient,
    volume: &SlotVolume,
) -> Result<bool, StartError> {
    let files = open_files(docker, volume).await?;
    with_record(host, move |record| Ok(files.has_own_files(record))).await
}

/// The name of the container that fills a volume.
pub(super) fn seed_container(volume: &str) -> String {
    format!("swarmd-seed-{volume}")
}

pub(super) async fn with_record<T: Send + 'static>(
    host: &WorkerContext,
    work: impl FnOnce(&SlotVolumeRecord) -> io::Result<T> + Send + 'static,
) -> Result<T, StartError> {
    let record = host.task_board.slot_volumes.clone();
    let result = spawn_blocking(move || work(&record)).await.unwrap_or_else(|e| Err(e.into()));
    result.map_err(|e| StartError::NotYet(format!("cannot record the anonymous volumes: {e}")))
}
