//! Reads a stored blob, and discards it if it turns out damaged.

use super::file_name::BlobFile;
use super::{BlobStore, unless_missing};
use nix::errno::Errno;
use prost::bytes::Bytes;
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use swarm_model::Digest;
use swarm_proto::stream::CHUNK_BYTES;
use tonic::Status;

pub struct BlobReader {
    store: Arc<BlobStore>,
    stored: BlobFile,
    /// The first read opens the file, so a transfer that waits in the queue needs no descriptor.
    file: Option<Arc<File>>,
    crc: crc32fast::Hasher,
}

impl BlobStore {
    pub fn reader(self: &Arc<Self>, digest: Digest) -> Result<BlobReader, Status> {
        let stored = self.index.lock().get(digest).ok_or_else(no_copy)?;
        Ok(BlobReader { store: self.clone(), stored, file: None, crc: crc32fast::Hasher::new() })
    }
}

impl BlobReader {
    /// Returns `None` after the last chunk of a sound copy. Damage is only known at the end.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, Status> {
        let file = match self.file.clone() {
            Some(file) => file,
            None => self.open().await?,
        };
        match self.store.blocking(move |_| read_chunk(&file)).await {
            Ok(chunk) if !chunk.is_empty() => {
                self.crc.update(&chunk);
                Ok(Some(chunk))
            }
            Ok(_) if self.crc.clone().finalize() == self.stored.crc => Ok(None),
            // Only EIO, which a bad sector causes, shows that the file is damaged.
            Err(error) if error.raw_os_error() != Some(Errno::EIO as i32) => Err(unreadable(&error)),
            Ok(_) | Err(_) => {
                self.discard().await;
                Err(Status::data_loss("the manager's copy is damaged"))
            }
        }
    }

    async fn open(&mut self) -> Result<Arc<File>, Status> {
        let path = self.store.path(&self.stored);
        let opened = self.store.blocking(move |_| unless_missing(File::open(path))).await;
        let Some(file) = opened.map_err(|error| unreadable(&error))? else {
            self.discard().await;
            return Err(no_copy());
        };
        Ok(self.file.insert(Arc::new(file)).clone())
    }

    async fn discard(&self) {
        let stored = self.stored;
        if let Err(error) = self.store.blocking(move |store| store.discard(&stored)).await {
            tracing::warn!(digest = %stored.blob.digest, %error, "cannot remove a damaged file of an image");
        }
    }
}

fn read_chunk(file: &File) -> io::Result<Bytes> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    Read::take(file, CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
    Ok(chunk.into())
}

fn no_copy() -> Status {
    Status::not_found("the manager has no copy")
}

fn unreadable(error: &io::Error) -> Status {
    Status::unavailable(format!("the manager cannot read its copy: {error}"))
}
