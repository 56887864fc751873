//! Creates the temporary volumes that archives are unpacked into, and removes them afterward, also after a crash.
//!
//! A volume is on the same file system as the one that it will replace, wherever the engine keeps those. An empty file in the state
//! directory records each, so that no other volume is ever removed.

use super::directory::VolumeDirectory;
use super::local::LocalVolume;
use crate::cluster::task_board::VolumeLock;
use crate::context::WorkerContext;
use crate::streams::engine::{engine, engine_status};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::RequestId;
use tonic::{Code, Status};

const RETRY: Duration = Duration::from_secs(2);

/// The volume is removed once this is dropped.
pub(super) struct Staging {
    pub(super) directory: VolumeDirectory,
    name: String,
    _lock: Arc<VolumeLock>,
}

impl Staging {
    pub(super) async fn create(target: LocalVolume<'_>) -> Result<Arc<Self>, Status> {
        let id: RequestId = random::new_id();
        let name = format!("swarmd-incoming-{id}");
        let lock = LocalVolume { name: &name, ..target }.lock().await?;
        let records = target.host.config.staged_volumes_dir();
        let record = records.join(&name);
        let save = move || {
            fs::create_dir_all(&records)?;
            File::create(record)?;
            File::open(records)?.sync_all()
        };
        target.blocking("prepare", save).await?;
        let created = target.docker.create_volume(&name, &BTreeMap::new()).await.map_err(engine_status)?;
        Ok(Arc::new(Self { directory: target.open(&created).await?, name, _lock: lock }))
    }

    /// Fails if the staged files could not take the target's place. Blocks.
    pub(super) fn is_target_empty(&self, target: &VolumeDirectory) -> io::Result<bool> {
        if target.data.metadata()?.dev() != self.directory.data.metadata()?.dev() {
            return Err(io::Error::other("it is on another file system than the engine's other volumes"));
        }
        target.is_empty()
    }

    /// The engine responds only after a removal that is in progress.
    pub(super) async fn check_exists(&self, target: LocalVolume<'_>) -> Result<(), Status> {
        let found = LocalVolume { name: &self.name, ..target }.find().await?;
        found.map(drop).ok_or_else(|| {
            Status::aborted(format!(
                "the incoming copy of {target} was deleted, probably by `docker volume prune`"
            ))
        })
    }

    /// Returns the cause of a failure to write or read the files.
    pub(super) async fn explain(&self, target: LocalVolume<'_>, failure: Status) -> Status {
        let removal = self.check_exists(target).await.err();
        removal.filter(|status| status.code() == Code::Aborted).unwrap_or(failure)
    }
}

/// Runs until the worker stops.
pub(crate) async fn keep_removing_staged(host: Arc<WorkerContext>) {
    let mut locks = host.task_board.volume_locks.watch();
    let work = async {
        loop {
            if !remove_abandoned(&host).await {
                tokio::time::sleep(RETRY).await;
            } else if locks.changed().await.is_err() {
                return;
            }
        }
    };
    host.tasks.stop.run_until_cancelled(work).await;
}

/// False if some are left.
async fn remove_abandoned(host: &WorkerContext) -> bool {
    let records: Vec<_> =
        fs::read_dir(host.config.staged_volumes_dir()).into_iter().flatten().flatten().collect();
    let mut is_done = true;
    for record in records {
        let name = record.file_name().to_string_lossy().into_owned();
        if !host.task_board.volume_locks.is_locked(&name) {
            let Ok(docker) = engine(host) else { return false };
            let removed = docker.remove_volume(&name).await;
            let removed = removed.inspect_err(|e| tracing::debug!("cannot remove volume {name} yet: {e}"));
            is_done &= removed.is_ok() && fs::remove_file(record.path()).is_ok();
        }
    }
    is_done
}
