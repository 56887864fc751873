//! Protects blobs from the cleanup while an upload or a copy needs them.

use super::BlobStore;
use super::writer::{ReceiveError, write_blob};
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use prost::bytes::Bytes;
use std::collections::BTreeSet;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{Blob, Digest};
use swarm_proto::stream::QUEUED_FRAMES;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;

/// A write fails if the disk takes this long for one chunk, or for the final sync.
const DISK_DEADLINE: Duration = Duration::from_secs(120);

/// The cleanup spares a lease's blobs while it lives, and for [`super::HOLD`] afterward.
pub struct Lease {
    store: Arc<BlobStore>,
    pinned: Mutex<BTreeSet<Digest>>,
}

impl BlobStore {
    pub fn lease(self: &Arc<Self>) -> Lease {
        Lease { store: self.clone(), pinned: Mutex::default() }
    }

    /// The files of these blobs no longer wait for an upload to resume.
    pub fn abandon(&self, digests: &BTreeSet<Digest>) {
        self.index.lock().shorten_lives(|digest| digests.contains(digest));
    }
}

impl Lease {
    /// Pins a blob, and returns it if it is stored.
    pub fn keep(&self, digest: Digest) -> Option<Blob> {
        if self.pinned.lock().insert(digest) {
            self.store.index.lock().pin(digest);
        }
        self.store.find(digest)
    }

    /// Notes that the upload cannot resume, so that its files do not stay for the retention.
    pub fn abandon(&self) {
        self.store.abandon(&self.pinned.lock());
    }

    /// Verifies, stores and pins a blob in gzip. If the store already has a copy, the smaller one stays and is returned.
    pub async fn receive(
        &self,
        digest: Digest,
        chunks: impl Stream<Item = Result<Bytes, Status>> + Send,
    ) -> Result<Blob, ReceiveError> {
        self.keep(digest);
        let (sender, receiver) = mpsc::channel(QUEUED_FRAMES);
        let store = self.store.clone();
        let writer = tokio::task::spawn_blocking(move || write_blob(&store, digest, receiver));
        let fed = feed(chunks, sender).await;
        let written = timeout(DISK_DEADLINE, writer).await;
        fed?;
        written.map_err(io::Error::from)?.map_err(io::Error::other)?
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut index = self.store.index.lock();
        for digest in self.pinned.get_mut().iter() {
            index.unpin(*digest, Instant::now());
        }
    }
}

/// Sends the chunks and then `None`. It ends early if the writer has failed, which reports its own error.
async fn feed(
    chunks: impl Stream<Item = Result<Bytes, Status>> + Send,
    sender: mpsc::Sender<Option<Bytes>>,
) -> Result<(), ReceiveError> {
    let mut chunks = pin!(chunks);
    loop {
        let chunk = tokio::select! {
            chunk = chunks.next() => chunk.transpose().map_err(ReceiveError::Source)?,
            () = sender.closed() => return Ok(()),
        };
        let is_end = chunk.is_none();
        let sent = timeout(DISK_DEADLINE, sender.send(chunk)).await.map_err(io::Error::from)?;
        if is_end || sent.is_err() {
            return Ok(());
        }
    }
}
