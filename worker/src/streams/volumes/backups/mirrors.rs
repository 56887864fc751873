//! The copies of volumes that restic reads.
//!
//! They belong to one volume of the engine, so they are on the volumes' file system, where reflinks work. They lie beside that volume's
//! data directory, so no container can mount them.

use super::BackupCall;
use crate::streams::engine::engine_status;
use crate::streams::volumes::local::{LocalVolume, Owners};
use crate::streams::volumes::space::Space;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use swarm_archive::{Mirror, Pass, Tally, TreeVersion, ensure_directory};
use tokio_util::sync::CancellationToken;
use tonic::Status;

const VOLUME: &str = "swarmd-backup-mirrors";
const LOCK_POLL: Duration = Duration::from_millis(200);
/// The free space is read again after this much work. Each step counts as at least one block.
const SPACE_CHECK_BYTES: u64 = 4 << 20;
const BLOCK_BYTES: u64 = 4 << 10;
/// A live pass fails if a directory is replaced at the wrong moment.
const LIVE_ATTEMPTS: usize = 3;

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
            volume.blocking("open", move || ensure_directory(&directory.parent, "mirrors".as_ref())).await?;
        while let Err(error) = flock(&store, FlockOperation::NonBlockingLockExclusive) {
            if error != Errno::WOULDBLOCK {
                return Err(Status::failed_precondition(format!("cannot lock {volume}: {error}")));
            }
            tokio::time::sleep(LOCK_POLL).await;
        }
        let space = Space::of(volume, &store, call.reserve_bytes).await?;
        Ok(Arc::new(Self { store, space, owners: volume.owners().await? }))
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
        let result = work(self, mirror);
        if result.as_ref().is_err_and(|e| e.kind() == ErrorKind::StorageFull) {
            mirror.remove()?;
        }
        result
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
