//! Stores the configs and layers of images as files. May import no other module; `rpc::blobs` copies them between hosts.
//!
//! The index lists the files, and only blocking threads touch the directory. A failure of the directory fails the transfers that need
//! it, and nothing else.

mod file_name;
mod index;
mod lease;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use index::{HOLD, Needs};
pub use lease::Lease;
pub use reader::BlobReader;
pub use writer::ReceiveError;

use file_name::{BlobFile, PARTIAL};
use index::Index;
use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use std::{fs, io};
use swarm_model::{Blob, ClusterImage, Digest, ImageRef};
use swarm_raft::FreeSpace;
use swarm_state::State;
use tokio::sync::Notify;

/// Blobs leave this part of the file system free beyond Raft's reserve, because the log and the host's tasks need room to grow.
const HEADROOM_DIVISOR: u64 = 20;
const MIN_HEADROOM_BYTES: u64 = 32 << 20;
const MAX_HEADROOM_BYTES: u64 = 2 << 30;

#[derive(Default)]
pub struct BlobStore {
    dir: PathBuf,
    /// No thread holds this lock while it waits for the disk.
    index: Mutex<Index>,
    /// A thread holds this lock while it changes or compares both the directory and the index.
    dir_lock: Mutex<()>,
    /// A thread holds this lock from its check of the free space until it has written, so that concurrent writes count.
    space_lock: Mutex<()>,
    free_space: FreeSpace,
    raft_reserve: AtomicU64,
    losses: Notify,
    obstacle: Mutex<String>,
}

impl BlobStore {
    /// Removes partial files and lists the others. The first write creates the directory.
    pub async fn open(dir: PathBuf, free_space: FreeSpace) -> Arc<Self> {
        let store = Arc::new(Self { dir, free_space, ..Self::default() });
        if let Err(error) = store.blocking(Self::load).await {
            tracing::warn!(dir = %store.dir.display(), %error, "cannot read the image directory");
        }
        store
    }

    pub fn find(&self, digest: Digest) -> Option<Blob> {
        self.index.lock().get(digest).map(|file| file.blob)
    }

    pub fn digests(&self) -> Vec<Digest> {
        self.index.lock().files().map(|file| file.blob.digest).collect()
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The files that this manager has of the recorded images.
    pub fn paths(&self, state: &State) -> Vec<PathBuf> {
        let recorded = state.blobs(None);
        self.index
            .lock()
            .files()
            .filter(|file| recorded.contains_key(&file.blob.digest))
            .map(|file| self.path(&file))
            .collect()
    }

    /// The recorded images of which this manager lacks a blob.
    pub fn copies_missing(&self, state: &State) -> Vec<ImageRef> {
        state.images().filter(|image| self.lacks(image)).map(|image| image.reference.clone()).collect()
    }

    fn lacks(&self, image: &ClusterImage) -> bool {
        image.blobs().any(|blob| self.find(blob.digest).is_none())
    }

    /// False if the file is missing, or much larger than the size that its record charges to a quota.
    pub fn has_fitting_copy(&self, blob: &Blob) -> bool {
        self.find(blob.digest).is_some_and(|stored| !far_exceeds(stored.stored_size, blob.stored_size))
    }

    /// Says why the last catch-up left an image incomplete. May be empty.
    pub fn obstacle(&self) -> String {
        self.obstacle.lock().clone()
    }

    pub fn set_obstacle(&self, obstacle: String) {
        *self.obstacle.lock() = obstacle;
    }

    pub fn set_raft_reserve(&self, bytes: u64) {
        self.raft_reserve.store(bytes, Ordering::Relaxed);
    }

    /// Returns once a file has turned out damaged or deleted. Only one task may wait.
    pub async fn wait_for_loss(&self) {
        self.losses.notified().await;
    }

    /// Updates the index from the directory. The index stays as it is if the directory cannot be read.
    pub async fn rescan(self: &Arc<Self>) {
        if let Err(error) = self.blocking(Self::scan).await {
            tracing::debug!(%error, "cannot read the image directory");
        }
    }

    /// Notes which files have a record, and returns whether any other has expired.
    pub fn review(&self, needs: &Needs) -> bool {
        let mut index = self.index.lock();
        index.shorten_lives(|digest| needs.recorded.contains(digest));
        !index.expired(needs).is_empty()
    }

    /// `needs` must include every record that was committed before `needs.at`.
    pub async fn remove_expired(self: &Arc<Self>, needs: Needs) -> io::Result<()> {
        self.blocking(move |store| store.unlink_expired(&needs)).await
    }

    /// Fails unless the reserve stays free after `bytes` more.
    pub async fn check_room(self: &Arc<Self>, bytes: u64) -> Result<(), ReceiveError> {
        self.blocking(move |store| store.ensure_room(bytes)).await
    }

    /// True if even an empty upload would be rejected. Does not wait for a disk that hangs.
    pub async fn is_full(self: &Arc<Self>) -> bool {
        let room = tokio::time::timeout(std::time::Duration::from_millis(200), self.check_room(0)).await;
        matches!(room, Ok(Err(ReceiveError::DiskFull { .. })))
    }

    async fn blocking<T: Send + 'static, E: From<io::Error> + Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let store = self.clone();
        tokio::task::spawn_blocking(move || work(&store)).await.map_err(io::Error::other)?
    }

    /// A full disk also makes the leftovers of interrupted uploads expire early.
    fn ensure_room(&self, bytes: u64) -> Result<(), ReceiveError> {
        let reserve = self.raft_reserve.load(Ordering::Relaxed).saturating_add(headroom(self.disk_bytes()));
        match self.dir.ancestors().find_map(|dir| self.free_space.bytes_at(dir).ok()) {
            Some(free) if free < reserve.saturating_add(bytes) => {
                self.index.lock().shorten_lives(|_| true);
                Err(ReceiveError::DiskFull { free, reserve })
            }
            _ => Ok(()),
        }
    }

    fn disk_bytes(&self) -> u64 {
        let system = self.dir.ancestors().find_map(|dir| statvfs(dir).ok());
        system.map_or(0, |system| system.blocks().saturating_mul(system.fragment_size()))
    }

    fn path(&self, file: &BlobFile) -> PathBuf {
        self.dir.join(file.name())
    }

    fn load(&self) -> io::Result<()> {
        for path in list(&self.dir)?.iter().filter(|path| path.extension().is_some_and(|end| end == PARTIAL))
        {
            remove(path)?;
        }
        self.scan()
    }

    fn scan(&self) -> io::Result<()> {
        let _dir = self.dir_lock.lock();
        let mut found = Vec::new();
        for path in list(&self.dir)? {
            let Some(metadata) = unless_missing(fs::metadata(&path))? else { continue };
            found.extend(BlobFile::parse(&path, metadata.len()));
        }
        let changes = self.index.lock().reconcile(&found, Instant::now());
        changes.lost.iter().for_each(|file| self.report_loss(file));
        changes.surplus.iter().try_for_each(|file| remove(&self.path(file)))
    }

    fn unlink_expired(&self, needs: &Needs) -> io::Result<()> {
        let _dir = self.dir_lock.lock();
        let expired = self.index.lock().take_expired(needs);
        expired.iter().try_for_each(|file| remove(&self.path(file)))
    }

    /// Removes a damaged or deleted file, so that the catch-up fetches it again.
    fn discard(&self, file: &BlobFile) -> io::Result<()> {
        let _dir = self.dir_lock.lock();
        if !self.index.lock().remove(file) {
            return Ok(());
        }
        self.report_loss(file);
        remove(&self.path(file))
    }

    fn report_loss(&self, file: &BlobFile) {
        tracing::warn!(path = %self.path(file).display(), "a file of an image is damaged or was deleted");
        self.losses.notify_one();
    }
}

fn headroom(disk_bytes: u64) -> u64 {
    (disk_bytes / HEADROOM_DIVISOR).clamp(MIN_HEADROOM_BYTES, MAX_HEADROOM_BYTES)
}

/// The margin covers a gzip header, and the worst expansion of a real compressor.
fn far_exceeds(bytes: u64, expected: u64) -> bool {
    bytes.saturating_sub(expected) > expected / 8 + 1_024
}

fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = unless_missing(fs::read_dir(dir))?.into_iter().flatten();
    entries.map(|entry| entry.map(|entry| entry.path())).collect()
}

fn remove(path: &Path) -> io::Result<()> {
    unless_missing(fs::remove_file(path)).map(drop)
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
