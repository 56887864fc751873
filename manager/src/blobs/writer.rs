//! Verifies a blob while it writes a partial file, and then renames the file. Everything here blocks.

use super::file_name::{BlobFile, PARTIAL};
use super::{BlobStore, far_exceeds, remove};
use prost::bytes::Bytes;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Instant;
use swarm_identity::random;
use swarm_images::{BlobError, Inflater};
use swarm_model::{Blob, Digest, MAX_LAYER_BYTES, RequestId, binary_size};
use tokio::sync::mpsc;
use tonic::Status;

/// A sync of the Raft log can wait for the dirty pages of other files, so a blob has at most this many bytes in them.
const SYNC_BYTES: usize = 4 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error("its gzip is much larger than its content")]
    Padded,
    #[error(
        "not enough disk space: {} are free, and {} must stay free",
        binary_size(*.free), binary_size(*.reserve)
    )]
    DiskFull { free: u64, reserve: u64 },
    #[error("{0}")]
    Invalid(BlobError),
    #[error("{}", .0.message())]
    Source(Status),
    #[error("cannot write to the image directory: {0}")]
    Io(#[from] io::Error),
}

/// Dropping it removes the file, unless the file was renamed.
struct PartialFile {
    path: PathBuf,
    file: File,
    unsynced_bytes: usize,
}

/// `None` ends the blob. If the channel closes before that, the transfer was canceled.
pub fn write_blob(
    store: &BlobStore,
    digest: Digest,
    mut chunks: mpsc::Receiver<Option<Bytes>>,
) -> Result<Blob, ReceiveError> {
    store.ensure_room(0)?;
    let mut partial = PartialFile::create(&store.dir)?;
    let mut inflater = Inflater::new(digest, MAX_LAYER_BYTES, io::sink());
    let (mut crc, mut stored_size) = (crc32fast::Hasher::new(), 0_u64);
    while let Some(chunk) = chunks.blocking_recv().ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))? {
        stored_size += chunk.len() as u64;
        inflater.push(&chunk).map_err(ReceiveError::Invalid)?;
        crc.update(&chunk);
        partial.append(store, &chunk)?;
    }
    let size = inflater.finish().map_err(ReceiveError::Invalid)?;
    if far_exceeds(stored_size, size) {
        return Err(ReceiveError::Padded);
    }
    Ok(partial.commit(store, BlobFile { blob: Blob { digest, size, stored_size }, crc: crc.finalize() })?)
}

impl PartialFile {
    fn create(dir: &Path) -> io::Result<Self> {
        if !dir.try_exists()? {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            File::open(dir.join(".."))?.sync_all()?;
        }
        let path = dir.join(format!("{}.{PARTIAL}", random::new_id::<RequestId>()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { path, file, unsynced_bytes: 0 })
    }

    fn append(&mut self, store: &BlobStore, chunk: &[u8]) -> Result<(), ReceiveError> {
        let space = store.space_lock.lock();
        store.ensure_room(chunk.len() as u64)?;
        self.file.write_all(chunk)?;
        drop(space);
        self.unsynced_bytes += chunk.len();
        if self.unsynced_bytes >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// The smaller of two copies stays, so that the file is no larger than any uploader was charged for.
    fn commit(&self, store: &BlobStore, file: BlobFile) -> io::Result<Blob> {
        self.file.sync_all()?;
        let _dir = store.dir_lock.lock();
        let earlier = store.index.lock().get(file.blob.digest);
        if let Some(earlier) = earlier.filter(|earlier| earlier.blob.stored_size <= file.blob.stored_size) {
            return Ok(earlier.blob);
        }
        fs::rename(&self.path, store.path(&file))?;
        File::open(&store.dir)?.sync_all()?;
        store.index.lock().replace(file, Instant::now());
        if let Some(earlier) = earlier.filter(|earlier| earlier.name() != file.name()) {
            remove(&store.path(&earlier))?;
        }
        Ok(file.blob)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a partial file of an image");
        }
    }
}
