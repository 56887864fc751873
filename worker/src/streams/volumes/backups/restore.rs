//! Fills volumes from a backup. The files that they had end up in volumes of their own.

use super::BackupCall;
use super::mirrors::{Mirrors, with_kept_volumes};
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
use swarm_archive::{Tally, TreeVersion, translate_owners};
use swarm_model::{Backup, Labels, STACK_LABEL, SavedVolume, rfc3339};
use swarm_proto::stream::{Stream, broken};
use swarm_proto::{required, v1};
use swarm_restic::{FETCHED, Restic, Zeros};
use tonic::Status;

const SPACE_POLL: Duration = Duration::from_millis(100);
/// Leaves room for the suffix of a kept volume.
const MAX_STEM_CHARS: usize = 200;
const KEPT_INFIX: &str = "-before-";
/// As in `20270101-174152`.
const KEPT_TIME_CHARS: usize = 15;

/// The disk space that a download takes.
#[derive(Clone, Copy)]
struct Need {
    bytes: u64,
    zeros: Zeros,
    /// A newer restic would take less.
    fills_holes: bool,
}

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
    let need = Need::of(restic, bytes, hole_bytes).await?;
    // Holding their lock keeps the next backup from taking the room again.
    let mut mirrors = None;
    if check_room(first, space.clone(), need.bytes).await.is_err() {
        check_room_without_mirrors(call, first, staging.clone(), need).await?;
        let restored: Vec<&str> = wanted.iter().map(|(volume, _)| volume.name).collect();
        mirrors.insert(Mirrors::lock(call).await?).make_room(first, &restored, need.bytes).await?;
    }
    let names: Vec<&str> = wanted.iter().map(|(_, saved)| saved.name.as_str()).collect();
    tokio::select! {
        fetched = restic.fetch(&backup.id, &names, &staging.directory.data, need.zeros) => fetched?,
        full = watch_space(first, space) => full?,
    }
    drop(mirrors);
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
    let need = Need::of(restic, request.bytes, request.hole_bytes).await?;
    check_room_without_mirrors(call, volume, staging, need).await
}

impl Need {
    /// Volumes that had no holes get none, because databases reserve space by writing zeros.
    async fn of(restic: &Restic, bytes: u64, hole_bytes: u64) -> Result<Self, Status> {
        if hole_bytes > 0 && restic.can_make_holes().await? {
            return Ok(Self {
                bytes: bytes.saturating_sub(hole_bytes),
                zeros: Zeros::AsHoles,
                fills_holes: false,
            });
        }
        Ok(Self { bytes, zeros: Zeros::Written, fills_holes: hole_bytes > 0 })
    }
}

/// Fails unless the files fit once the node's mirrors are gone. Deletes nothing.
async fn check_room_without_mirrors(
    call: BackupCall<'_>,
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    need: Need,
) -> Result<(), Status> {
    let space = Arc::new(Space::of(volume, &staging.directory.data, call.reserve_bytes).await?);
    if check_room(volume, space.clone(), need.bytes).await.is_ok() {
        return Ok(());
    }
    let freed_bytes = Mirrors::allocated_bytes(call).await?;
    let check = move || space.check_would_fit_with_headroom(need.bytes, freed_bytes);
    volume.blocking("restore", move || check().map_err(|full| with_help(full, &staging, need))).await
}

fn with_help(full: io::Error, staging: &Staging, need: Need) -> io::Error {
    let full = with_kept_volumes(full, &staging.directory.data);
    if !need.fills_holes {
        return full;
    }
    io::Error::other(format!(
        "{full}; its restic fills the holes of sparse files; install restic 0.15 or later"
    ))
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
    let name = saved.name.clone();
    let (files, tally, version) =
        volume.blocking("restore", move || finish_files(&staging, &name, &owners)).await?;
    if (tally.entries, tally.bytes) != (saved.entries, saved.bytes) {
        return Err(Status::data_loss(format!(
            "cannot restore {volume}: the backup is incomplete, with {} of {} files and {} of {} bytes; choose another with \
             `swarmctl volume restore --at ID`",
            tally.entries, saved.entries, tally.bytes, saved.bytes
        )));
    }
    Ok(Incoming { volume, files: Arc::new(files), version, labels })
}

fn finish_files(
    staging: &Staging,
    name: &str,
    owners: &Owners,
) -> io::Result<(VolumeDirectory, Tally, TreeVersion)> {
    let files = staging.directory.below(FETCHED)?.below(name)?;
    translate_owners(&files.data, &|kind, id| owners.of(kind).on_host(id))?;
    let (tally, version) = TreeVersion::with_tally(&files.data)?;
    rustix::fs::syncfs(&staging.directory.data)?;
    Ok((files, tally, version))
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
    let time: String = rfc3339(swarm_os::now_ms())
        .replace(['-', ':'], "")
        .replace('T', "-")
        .chars()
        .take(KEPT_TIME_CHARS)
        .collect();
    format!("{}{KEPT_INFIX}{time}", volume.chars().take(MAX_STEM_CHARS).collect::<String>())
}

pub(super) fn is_kept(volume: &str) -> bool {
    let is_time =
        |text: &str| text.len() == KEPT_TIME_CHARS && text.chars().all(|c| c.is_ascii_digit() || c == '-');
    volume.rsplit_once(KEPT_INFIX).is_some_and(|(_, time)| is_time(time))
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
