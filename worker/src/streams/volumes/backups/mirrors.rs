//! The copies of volumes that restic reads.
//!
//! They belong to one volume of the engine, so they are on the volumes' file system, where reflinks work. They lie beside that volume's
//! data directory, so no container can mount them.

use super::BackupCall;
use super::restore::is_kept;
use crate::streams::engine::engine_status;
use crate::streams::volumes::local::{LocalVolume, Owners};
use crate::streams::volumes::space::Space;
use rustix::fs::{Dir, FlockOperation, Mode, OFlags, flock, openat, syncfs};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use swarm_archive::{Mirror, Pass, Tally, TreeVersion, ensure_directory};
use swarm_model::is_plain_volume_name;
use tokio_util::sync::CancellationToken;
use tonic::Status;

const VOLUME: &str = "swarmd-backup-mirrors";
const STORE: &str = "mirrors";
const LOCK_POLL: Duration = Duration::from_millis(200);
/// The free space is read again after this much work. Each step counts as at least one block.
const SPACE_CHECK_BYTES: u64 = 4 << 20;
const BLOCK_BYTES: u64 = 4 << 10;
/// A live pass fails if a directory is replaced at the wrong moment.
const LIVE_ATTEMPTS: usize = 3;
/// XFS and Btrfs free the blocks of deleted files in the background.
const FREEING_POLL: Duration = Duration::from_millis(200);
const FREEING_POLLS: usize = 25;
const NAMED_KEPT_VOLUMES: usize = 3;

/// Holds the lock that lets this node make one backup at a time. Blocking work outlives a canceled request, so it holds an `Arc`.
pub(super) struct Mirrors {
    pub(super) store: File,
    space: Space,
    owners: Owners,
}

/// Ends a pass early.
struct Bounds {
    deadline: Option<Instant>,
    canceled: CancellationToken,
    worked_bytes: AtomicU64,
}

impl Mirrors {
    /// Waits for the backup in progress, which may be that of an earlier leader.
    pub(super) async fn lock(call: BackupCall<'_>) -> Result<Arc<Self>, Status> {
        let volume = call.volume(VOLUME)?;
        let created = call.docker.create_volume(VOLUME, &BTreeMap::new()).await.map_err(engine_status)?;
        let directory = volume.open(&created).await?;
        let store =
            volume.blocking("open", move || ensure_directory(&directory.parent, STORE.as_ref())).await?;
        while let Err(error) = flock(&store, FlockOperation::NonBlockingLockExclusive) {
            if error != Errno::WOULDBLOCK {
                return Err(Status::failed_precondition(format!("cannot lock {volume}: {error}")));
            }
            tokio::time::sleep(LOCK_POLL).await;
        }
        let space = Space::of(volume, &store, call.reserve_bytes).await?;
        Ok(Arc::new(Self { store, space, owners: volume.owners().await? }))
    }

    /// The most that deleting all mirrors would free; with reflinks, it is less. Does not wait for a backup, and creates nothing.
    pub(super) async fn allocated_bytes(call: BackupCall<'_>) -> Result<u64, Status> {
        let volume = call.volume(VOLUME)?;
        let Some(found) = volume.find().await? else { return Ok(0) };
        let directory = volume.open(&found).await?;
        volume.blocking("measure", move || measure_store(&directory.parent)).await
    }

    /// Deletes mirrors until `bytes` fit. Those of `restored` go first, because their volumes are about to change anyway.
    pub(super) async fn make_room(
        self: &Arc<Self>,
        volume: LocalVolume<'_>,
        restored: &[&str],
        bytes: u64,
    ) -> Result<(), Status> {
        let mirrors = self.clone();
        let mut names = volume.blocking("restore", move || names_in(&mirrors.store, ".")).await?;
        names.sort_by_key(|name| !restored.contains(&name.as_str()));
        for name in &names {
            if self.check_fits(volume, bytes).await.is_ok() {
                return Ok(());
            }
            tracing::info!("deleting the mirror of volume {name} to make room for a restore");
            self.work(LocalVolume { name, ..volume }, Self::remove_and_sync).await?;
        }
        for _ in 0..FREEING_POLLS {
            if self.check_fits(volume, bytes).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(FREEING_POLL).await;
        }
        self.check_fits(volume, bytes).await
    }

    async fn check_fits(self: &Arc<Self>, volume: LocalVolume<'_>, bytes: u64) -> Result<(), Status> {
        let mirrors = self.clone();
        volume.blocking("restore", move || mirrors.space.check_fits_with_headroom(bytes)).await
    }

    fn remove_and_sync(&self, mirror: Mirror<'_>) -> io::Result<()> {
        mirror.remove()?;
        Ok(syncfs(&self.store)?)
    }

    /// Fails before anything is written if the mirror could not grow to the volume's size. With reflinks, it does that only later.
    /// Returns that size.
    pub(super) async fn check_room(
        self: &Arc<Self>,
        volume: LocalVolume<'_>,
        source: Arc<File>,
    ) -> Result<Tally, Status> {
        self.work(volume, move |mirrors, mirror| mirrors.ensure_room(mirror, &source)).await
    }

    pub(super) async fn update(
        self: &Arc<Self>,
        volume: LocalVolume<'_>,
        source: Arc<File>,
        pass: Pass,
        deadline: Option<Instant>,
    ) -> Result<(), Status> {
        let bounds = Bounds { deadline, canceled: CancellationToken::new(), worked_bytes: AtomicU64::new(0) };
        let _cancel_on_drop = bounds.canceled.clone().drop_guard();
        self.work(volume, move |mirrors, mirror| mirrors.run_pass(mirror, &source, pass, &bounds)).await
    }

    pub(super) async fn tally(
        self: &Arc<Self>,
        volume: LocalVolume<'_>,
    ) -> Result<(Tally, TreeVersion), Status> {
        self.work(volume, |_, mirror| TreeVersion::with_tally(&mirror.open()?)).await
    }

    /// `docker volume prune --all` can delete the mirrors at any time. The engine responds only after a removal that is in progress.
    pub(super) async fn check_intact(
        self: &Arc<Self>,
        volume: LocalVolume<'_>,
        version: TreeVersion,
    ) -> Result<(), Status> {
        LocalVolume { name: VOLUME, ..volume }.existing().await?;
        self.work(volume, move |_, mirror| version.check_unchanged(&mirror.open()?)).await
    }

    pub(super) async fn remove(self: &Arc<Self>, volumes: &[LocalVolume<'_>]) -> Result<(), Status> {
        for volume in volumes {
            self.work(*volume, |_, mirror| mirror.remove()).await?;
        }
        Ok(())
    }

    async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        volume: LocalVolume<'_>,
        work: impl FnOnce(&Self, Mirror<'_>) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let mirrors = self.clone();
        let name = volume.name.to_owned();
        volume.blocking("copy", move || mirrors.work_or_make_room(&name, work)).await
    }

    /// A mirror that does not fit is useless, and the tasks need the space.
    fn work_or_make_room<T>(
        &self,
        name: &str,
        work: impl FnOnce(&Self, Mirror<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let mirror = Mirror { store: &self.store, name };
        match work(self, mirror) {
            Err(full) if full.kind() == ErrorKind::StorageFull => {
                mirror.remove()?;
                Err(with_kept_volumes(full, &self.store))
            }
            result => result,
        }
    }

    fn ensure_room(&self, mirror: Mirror<'_>, source: &File) -> io::Result<Tally> {
        let (needed, _) = repeat_live(|| TreeVersion::with_tally(source))?;
        let (present, _) = TreeVersion::with_tally(&mirror.open()?)?;
        self.space
            .check_fits_with_headroom(needed.allocated_bytes.saturating_sub(present.allocated_bytes))?;
        Ok(needed)
    }

    fn run_pass(&self, mirror: Mirror<'_>, source: &File, pass: Pass, bounds: &Bounds) -> io::Result<()> {
        let map = |kind, id| self.owners.of(kind).in_container(id);
        let update = || mirror.update(source, pass, &map, &|bytes| bounds.check(&self.space, bytes));
        if pass == Pass::Live { repeat_live(update) } else { update() }
    }
}

/// Adds the volumes that have the former data of restored ones to an error about a full disk. `inside` lies beside the data directory of
/// any volume. Docker and Podman name the directories above after their volumes.
pub(super) fn with_kept_volumes(full: io::Error, inside: &File) -> io::Error {
    let mut kept = names_in(inside, "../..").unwrap_or_default();
    kept.retain(|name| is_kept(name));
    if kept.is_empty() {
        return full;
    }
    kept.truncate(NAMED_KEPT_VOLUMES);
    let help =
        format!("delete the former data of restored volumes with `swarmctl volume rm {}`", kept.join(" "));
    io::Error::new(full.kind(), format!("{full}; {help}"))
}

fn measure_store(parent: &File) -> io::Result<u64> {
    let store = match open_below(parent, STORE) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(0),
        opened => opened?,
    };
    repeat_live(|| TreeVersion::with_tally(&store)).map(|(tally, _)| tally.allocated_bytes)
}

/// Sorted, and only those that a volume can have.
fn names_in(directory: &File, path: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in Dir::new(open_below(directory, path)?)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.retain(|name| is_plain_volume_name(name));
    names.sort();
    Ok(names)
}

fn open_below(directory: &File, path: &str) -> io::Result<File> {
    Ok(openat(directory, path, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

fn repeat_live<T>(walk: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..LIVE_ATTEMPTS {
        match walk() {
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            result => return result,
        }
    }
    walk()
}

impl Bounds {
    fn check(&self, space: &Space, bytes: u64) -> io::Result<()> {
        if self.canceled.is_cancelled() || self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(ErrorKind::TimedOut.into());
        }
        let bytes = bytes.max(BLOCK_BYTES);
        let before = self.worked_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before % SPACE_CHECK_BYTES + bytes >= SPACE_CHECK_BYTES {
            space.check_fits_with_headroom(0)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
#[test]
fn full_disk_names_only_the_volumes_that_restores_have_kept() {
    let volumes = tempfile::tempdir().unwrap();
    let add = |path: &str| std::fs::create_dir_all(volumes.path().join(path)).unwrap();
    add("mirrors/store");
    add("dump-before-upgrade");
    let store = File::open(volumes.path().join("mirrors/store")).unwrap();
    let message = || with_kept_volumes(io::Error::other("full"), &store).to_string();
    assert_eq!(message(), "full");
    add("db-before-20270101-174152");
    assert!(message().ends_with("`swarmctl volume rm db-before-20270101-174152`"), "{}", message());
}
