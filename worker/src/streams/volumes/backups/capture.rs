//! Makes one backup: updates the mirrors while the volumes are in use, then once more while their writers are paused, and uploads them.

use super::BackupCall;
use super::mirrors::Mirrors;
use crate::pause::Pause;
use crate::service_tasks::is_volume_lost;
use crate::streams::engine::engine_status;
use crate::streams::volumes::await_confirmation;
use crate::streams::volumes::local::LocalVolume;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_archive::Pass;
use swarm_model::{Backup, BackupPolicy, duration};
use swarm_proto::stream::Stream;
use swarm_proto::{required, v1};
use swarm_restic::Restic;
use tonic::{Code, Status};

/// The second pass takes what has changed during the first, which may have been long.
const LIVE_PASSES: usize = 2;
/// A capture starts over if a container comes or goes at the wrong moment.
const ATTEMPTS: usize = 5;
const RETRY: Duration = Duration::from_secs(1);

/// The engine's state of each container that can write to the volumes, by ID.
type Writers = BTreeMap<String, String>;

struct Capture<'a> {
    call: BackupCall<'a>,
    volumes: Vec<LocalVolume<'a>>,
    mirrors: Arc<Mirrors>,
    max_pause: Duration,
    needs_idle: bool,
}

pub(super) async fn serve(
    call: BackupCall<'_>,
    restic: &Restic,
    request: v1::CaptureVolumes,
    stream: &mut Stream,
) -> Result<v1::StoredBackup, Status> {
    let draft = Backup::try_from(required("backup", request.backup)?)?;
    let capture = Capture {
        call,
        volumes: call.volumes(draft.volumes.iter().map(|saved| &saved.name))?,
        mirrors: Mirrors::lock(call).await?,
        needs_idle: request.needs_idle,
        max_pause: Duration::from_millis(request.max_pause_ms.min(BackupPolicy::LONGEST_PAUSE_MS)),
    };
    let backup = capture.update_mirrors(&draft).await?;
    if request.asks_before_upload {
        stream.tx.message(&v1::Proceed {}).await?;
        await_confirmation(stream).await?;
    }
    capture.upload(restic, backup).await
}

impl Capture<'_> {
    /// Returns the draft with its pause and its holes.
    async fn update_mirrors(&self, draft: &Backup) -> Result<Backup, Status> {
        for _ in 1..ATTEMPTS {
            match self.attempt(draft.clone()).await {
                Err(status) if status.code() == Code::Aborted => tokio::time::sleep(RETRY).await,
                result => return result,
            }
        }
        self.attempt(draft.clone()).await
    }

    async fn attempt(&self, mut backup: Backup) -> Result<Backup, Status> {
        let sources = self.open_sources().await?;
        for ((volume, source), saved) in self.volumes.iter().zip(&sources).zip(&mut backup.volumes) {
            // A mirror also has holes where the volume has zeros, so they are counted here.
            let tally = self.mirrors.check_room(*volume, source.clone()).await?;
            saved.hole_bytes = tally.bytes.saturating_sub(tally.allocated_bytes);
        }
        for _ in 0..LIVE_PASSES {
            self.pass(&sources, Pass::Live, None).await?;
        }
        // No task starts now, and no import replaces a directory. One may have done so since it was opened.
        let _locks = try_join_all(self.volumes.iter().map(|volume| volume.lock())).await?;
        let pause = self.copy_paused(&self.open_sources().await?).await?;
        Ok(Backup { pause_ms: pause.as_millis().try_into().unwrap_or(u64::MAX), ..backup })
    }

    async fn copy_paused(&self, sources: &[Arc<File>]) -> Result<Duration, Status> {
        let mut expected = self.writers().await?;
        let mut running = Vec::new();
        for (id, state) in expected.iter_mut().filter(|(_, state)| *state == "running") {
            "paused".clone_into(state);
            running.push(id.clone());
        }
        if running.is_empty() {
            return self.copy_unless_changed(sources, &expected, None).await.map(|()| Duration::ZERO);
        }
        if self.needs_idle {
            return Err(Status::aborted("a job is writing to the volume; try again when it has ended"));
        }
        let mut pause = Pause::prepare(self.call.host, running, self.max_pause).await?;
        let began = Instant::now();
        let deadline = began + self.max_pause;
        let copied = match pause.begin().await {
            Ok(()) => self.copy_unless_changed(sources, &expected, Some(deadline)).await,
            failed => failed,
        };
        // The guard ends the pause at the deadline, whatever happens here.
        let is_late = Instant::now() >= deadline;
        pause.end().await?;
        if is_late { Err(self.too_busy()) } else { copied.map(|()| began.elapsed()) }
    }

    async fn copy_unless_changed(
        &self,
        sources: &[Arc<File>],
        expected: &Writers,
        deadline: Option<Instant>,
    ) -> Result<(), Status> {
        let copied = self.pass(sources, Pass::Paused, deadline).await;
        if self.writers().await? != *expected || expected.values().any(|state| state == "restarting") {
            return Err(Status::aborted("containers that write to the volume keep starting or stopping"));
        }
        copied
    }

    async fn pass(&self, sources: &[Arc<File>], pass: Pass, deadline: Option<Instant>) -> Result<(), Status> {
        for (volume, source) in self.volumes.iter().zip(sources) {
            self.mirrors.update(*volume, source.clone(), pass, deadline).await?;
        }
        Ok(())
    }

    async fn open_sources(&self) -> Result<Vec<Arc<File>>, Status> {
        try_join_all(self.volumes.iter().map(|volume| open_source(*volume))).await
    }

    async fn writers(&self) -> Result<Writers, Status> {
        let names = self.names();
        let mut users = self.call.docker.volume_users(&names).await.map_err(engine_status)?;
        users.retain(|user| {
            user.mounts.iter().any(|mount| mount.is_writable && names.contains(&mount.name.as_str()))
        });
        Ok(users.into_iter().map(|user| (user.id, user.state)).collect())
    }

    async fn upload(&self, restic: &Restic, mut backup: Backup) -> Result<v1::StoredBackup, Status> {
        let mut checks = Vec::new();
        for (volume, saved) in self.volumes.iter().zip(&mut backup.volumes) {
            let (tally, version) = self.mirrors.tally(*volume).await?;
            saved.entries = tally.entries;
            saved.bytes = tally.bytes;
            checks.push(self.mirrors.check_intact(*volume, version));
        }
        let stored = restic.store(&backup, &self.mirrors.store, &self.names()).await?;
        if let Err(damage) = try_join_all(checks).await {
            restic.discard(&stored.id).await;
            return Err(damage);
        }
        Ok(v1::StoredBackup { id: stored.id, added_bytes: stored.added_bytes, ..(&backup).into() })
    }

    fn names(&self) -> Vec<&str> {
        self.volumes.iter().map(|volume| volume.name).collect()
    }

    fn too_busy(&self) -> Status {
        Status::failed_precondition(format!(
            "the changed files could not be copied within a pause of {}; raise max_pause in x-backup, keep Docker's volumes on XFS or \
             Btrfs, or back up a volume into which a job dumps the database",
            duration::exact(self.max_pause)
        ))
    }
}

/// The empty volume of a host that has lost its disk must not become the latest backup.
async fn open_source(volume: LocalVolume<'_>) -> Result<Arc<File>, Status> {
    let LocalVolume { host, docker, name } = volume;
    if is_volume_lost(host, docker, name).await.map_err(engine_status)? {
        return Err(Status::failed_precondition(format!(
            "{volume} has lost its data; get it back with `swarmctl volume restore {name}`"
        )));
    }
    Ok(Arc::new(volume.open(&volume.existing().await?).await?.data))
}
