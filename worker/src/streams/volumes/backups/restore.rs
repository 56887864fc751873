//! Fills volumes from a backup. The files that they had end up in volumes of their own.

use super::BackupCall;
use crate::cluster::task_board::VolumeLock;
use crate::service_tasks::note_replaced_volume;
use crate::streams::engine::engine_status;
use crate::streams::volumes::await_confirmation;
use crate::streams::volumes::directory::VolumeDirectory;
use crate::streams::volumes::local::{LocalVolume, Owners};
use crate::streams::volumes::space::Space;
use crate::streams::volumes::staging::Staging;
use futures::future::try_join_all;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use swarm_archive::{TreeVersion, translate_owners};
use swarm_model::{Backup, Labels, STACK_LABEL, SavedVolume, rfc3339};
use swarm_proto::stream::{Stream, broken};
use swarm_proto::{required, v1};
use swarm_restic::{FETCHED, Restic, Zeros};
use tonic::Status;

const SPACE_POLL: Duration = Duration::from_millis(100);
/// Leaves room for the suffix of a kept volume.
const MAX_STEM_CHARS: usize = 200;

/// The verified files for one volume.
struct Incoming<'a> {
    volume: LocalVolume<'a>,
    files: Arc<VolumeDirectory>,
    version: TreeVersion,
    labels: Labels,
}

pub(super) async fn serve(
    call: BackupCall<'_>,
    restic: &Restic,
    request: v1::FetchBackup,
    stream: &mut Stream,
) -> Result<(), Status> {
    let backup = Backup::try_from(required("backup", request.backup)?)?;
    let mut wanted = Vec::new();
    for (name, source) in &request.volumes {
        wanted.push((call.volume(name)?, required("volumes", backup.volume(call.volume(source)?.name))?));
    }
    let (first, _) = *required("volumes", wanted.first())?;
    let staging = Staging::create(first).await?;
    try_join_all(wanted.iter().map(|(volume, _)| has_files(*volume, &staging, request.replace))).await?;
    let space = Arc::new(Space::of(first, &staging.directory.data, call.reserve_bytes).await?);
    let bytes = wanted.iter().map(|(_, saved)| saved.bytes).fold(0, u64::saturating_add);
    let hole_bytes = wanted.iter().map(|(_, saved)| saved.hole_bytes).fold(0, u64::saturating_add);
    let zeros = fit_files(first, space.clone(), restic, bytes, hole_bytes).await?;
    let names: Vec<&str> = wanted.iter().map(|(_, saved)| saved.name.as_str()).collect();
    tokio::select! {
        fetched = restic.fetch(&backup.id, &names, &staging.directory.data, zeros) => fetched?,
        full = watch_space(first, space) => full?,
    }
    let incoming =
        try_join_all(wanted.iter().map(|(volume, saved)| verify(*volume, saved, staging.clone()))).await?;
    stream.tx.message(&v1::Proceed {}).await?;
    // The tasks may take long to exit. The manager limits that.
    stream.rx.message::<v1::Proceed>().await?.ok_or_else(broken)?;
    replace_all(incoming, &staging, request.replace, stream).await
}

pub(super) async fn check(
    call: BackupCall<'_>,
    restic: &Restic,
    request: &v1::CheckFetch,
) -> Result<(), Status> {
    restic.check_readable().await?;
    let volume = call.volume(&request.name)?;
    let staging = Staging::create(volume).await?;
    let space = Space::of(volume, &staging.directory.data, call.reserve_bytes).await?;
    fit_files(volume, Arc::new(space), restic, request.bytes, request.hole_bytes).await.map(drop)
}

/// Fails unless the files fit. Volumes that had no holes get none, because databases reserve space by writing zeros.
async fn fit_files(
    volume: LocalVolume<'_>,
    space: Arc<Space>,
    restic: &Restic,
    bytes: u64,
    hole_bytes: u64,
) -> Result<Zeros, Status> {
    check_room(volume, space.clone(), bytes.saturating_sub(hole_bytes)).await?;
    if hole_bytes == 0 {
        return Ok(Zeros::Written);
    }
    if restic.can_make_holes().await? {
        return Ok(Zeros::AsHoles);
    }
    let help = "its restic fills the holes of sparse files; install restic 0.15 or later";
    check_room(volume, space, bytes)
        .await
        .map_err(|e| Status::new(e.code(), format!("{}; {help}", e.message())))?;
    Ok(Zeros::Written)
}

async fn check_room(volume: LocalVolume<'_>, space: Arc<Space>, bytes: u64) -> Result<(), Status> {
    volume.blocking("restore", move || space.check_fits_with_headroom(bytes)).await
}

/// Returns only with an error.
async fn watch_space(volume: LocalVolume<'_>, space: Arc<Space>) -> Result<(), Status> {
    loop {
        tokio::time::sleep(SPACE_POLL).await;
        check_room(volume, space.clone(), 0).await?;
    }
}

async fn verify<'a>(
    volume: LocalVolume<'a>,
    saved: &SavedVolume,
    staging: Arc<Staging>,
) -> Result<Incoming<'a>, Status> {
    let owners = volume.owners().await?;
    let labels = saved.stack.iter().map(|stack| (STACK_LABEL.to_owned(), stack.to_string())).collect();
    let saved = saved.clone();
    let (files, version) =
        volume.blocking("restore", move || finish_files(&staging, &saved, &owners)).await?;
    Ok(Incoming { volume, files: Arc::new(files), version, labels })
}

fn finish_files(
    staging: &Staging,
    saved: &SavedVolume,
    owners: &Owners,
) -> io::Result<(VolumeDirectory, TreeVersion)> {
    let files = staging.directory.below(FETCHED)?.below(&saved.name)?;
    translate_owners(&files.data, &|kind, id| owners.of(kind).on_host(id))?;
    let (tally, version) = TreeVersion::with_tally(&files.data)?;
    if (tally.entries, tally.bytes) != (saved.entries, saved.bytes) {
        return Err(io::Error::other(format!(
            "the backup is incomplete, with {} of {} files and {} of {} bytes; choose another with `swarmctl volume restore --at ID`",
            tally.entries, saved.entries, tally.bytes, saved.bytes
        )));
    }
    rustix::fs::syncfs(&staging.directory.data)?;
    Ok((files, version))
}

/// Fails if the volume cannot take the restored files.
async fn has_files(volume: LocalVolume<'_>, staging: &Arc<Staging>, replace: bool) -> Result<bool, Status> {
    let Some(found) = volume.find().await? else { return Ok(false) };
    if let Some(user) =
        volume.containers().await?.iter().find(|user| user.is_active() && !volume.is_of_task(user))
    {
        return Err(volume.in_use(user));
    }
    let existing = volume.open(&found).await?;
    let staging = staging.clone();
    match volume.blocking("replace", move || staging.is_target_empty(&existing)).await? {
        false if !replace => Err(Status::already_exists(format!(
            "{volume} already has files; choose another name with `--as`"
        ))),
        is_empty => Ok(!is_empty),
    }
}

async fn replace_all(
    incoming: Vec<Incoming<'_>>,
    staging: &Arc<Staging>,
    replace: bool,
    stream: &mut Stream,
) -> Result<(), Status> {
    let mut kept = v1::KeptVolumes::default();
    let mut installs = Vec::new();
    for one in &incoming {
        let lock = one.volume.lock().await?;
        one.volume.check_unused().await?;
        let keep_as = has_files(one.volume, staging, replace).await?.then(|| kept_name(one.volume.name));
        kept.kept.extend(keep_as.clone().map(|name| (name, one.volume.name.to_owned())));
        installs.push(one.install(keep_as, staging.clone(), lock));
    }
    stream.tx.message(&kept).await?;
    await_confirmation(stream).await?;
    for install in installs {
        install.await?;
    }
    Ok(())
}

/// As in `shop_data-before-20270101-174152`.
fn kept_name(volume: &str) -> String {
    let time: String =
        rfc3339(swarm_os::now_ms()).replace(['-', ':'], "").replace('T', "-").chars().take(15).collect();
    format!("{}-before-{time}", volume.chars().take(MAX_STEM_CHARS).collect::<String>())
}

impl Incoming<'_> {
    async fn install(
        &self,
        keep_as: Option<String>,
        staging: Arc<Staging>,
        lock: Arc<VolumeLock>,
    ) -> Result<(), Status> {
        let volume = self.volume;
        let kept = match keep_as {
            Some(name) => Some(self.create(&name).await?),
            None => None,
        };
        let target = self.create(volume.name).await?;
        volume.check_unused().await?;
        staging.check_exists(volume).await?;
        let swap = Swap {
            files: self.files.clone(),
            version: self.version.clone(),
            target,
            kept,
            _held: (staging, lock.clone()),
        };
        volume.blocking("replace", move || swap.run()).await?;
        note_replaced_volume(volume.host, volume.docker, volume.name).await;
        Ok(())
    }

    async fn create(&self, name: &str) -> Result<VolumeDirectory, Status> {
        self.volume
            .open(&self.volume.docker.create_volume(name, &self.labels).await.map_err(engine_status)?)
            .await
    }
}

struct Swap {
    files: Arc<VolumeDirectory>,
    version: TreeVersion,
    target: VolumeDirectory,
    kept: Option<VolumeDirectory>,
    _held: (Arc<Staging>, Arc<VolumeLock>),
}

impl Swap {
    /// The old files never pass through the staging volume, which is deleted after a crash.
    fn run(self) -> io::Result<()> {
        self.version.check_unchanged(&self.files.data)?;
        match &self.kept {
            Some(kept) if self.files.can_exchange()? => {
                self.files.install(kept, false)?;
                kept.install(&self.target, true)
            }
            Some(kept) => {
                self.target.install(kept, false)?;
                self.files.install(&self.target, false)
            }
            None => self.files.install(&self.target, false),
        }
    }
}
