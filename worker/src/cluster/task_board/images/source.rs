//! Fetches the record and the blobs of an image from the managers, and turns to the next manager when one fails.

use self::Undelivered::{Lasting, Temporary};
use crate::cluster::dial::Dial;
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use swarm_images::{BlobError, Inflater};
use swarm_model::{Blob, ClusterImage, Digest, ImageRef};
use swarm_proto::v1::blobs_client::BlobsClient;
use swarm_proto::v1::{BlobChunk, DescribeImageRequest, FetchBlobRequest};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

/// A manager sends empty chunks while a transfer is queued, so this long a silence is a stall.
const MANAGER_SILENCE: Duration = Duration::from_secs(20);
/// The chunks between the network and the thread that inflates them.
const QUEUED_CHUNKS: usize = 4;
/// Further sources get ordinary connections, because a slow engine lets each window fill up.
const MAX_TRANSFER_WINDOWS: usize = 4;

static TRANSFER_WINDOWS: Semaphore = Semaphore::const_new(MAX_TRANSFER_WINDOWS);

/// Why one manager, or each of them, has not delivered something.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undelivered {
    /// A manager that may have it was unreachable, busy or silent.
    #[error("{0}")]
    Temporary(String),
    /// There is no valid copy.
    #[error("{0}")]
    Lasting(String),
}

impl From<Status> for Undelivered {
    fn from(status: Status) -> Self {
        let why = status.message().to_owned();
        match status.code() {
            Code::Unimplemented => Self::Lasting("it runs an older release".into()),
            Code::NotFound | Code::DataLoss | Code::InvalidArgument => Self::Lasting(why),
            // A broken connection has one of several codes.
            _ => Self::Temporary(why),
        }
    }
}

pub(super) enum FetchError {
    /// A manager has failed after the sink got a part of the blob. Another attempt does not ask that manager for that blob.
    Interrupted,
    /// The text has the reason of each manager.
    Unavailable(Undelivered),
    SinkClosed,
}

/// It dials its own connections, so that no transfer delays the node's session. Dropping it closes them.
pub(crate) struct BlobSource {
    dial: Arc<dyn Dial>,
    /// In the order to try them. A manager that fails moves to the end.
    addresses: VecDeque<String>,
    connections: BTreeMap<String, Channel>,
    /// One is enough for all connections, because blobs are fetched one at a time.
    transfer_window: Option<SemaphorePermit<'static>>,
    /// Why a manager has not delivered a blob, or the record (`None`).
    failures: BTreeMap<Option<Digest>, BTreeMap<String, Undelivered>>,
    pub(super) silence: Duration,
}

impl BlobSource {
    pub(crate) fn new(dial: Arc<dyn Dial>, addresses: impl IntoIterator<Item = String>) -> Self {
        let addresses = addresses.into_iter().collect();
        Self {
            dial,
            addresses,
            connections: BTreeMap::new(),
            transfer_window: TRANSFER_WINDOWS.try_acquire().ok(),
            failures: BTreeMap::new(),
            silence: MANAGER_SILENCE,
        }
    }

    /// The error has the reason of each manager.
    pub(crate) async fn describe(&mut self, reference: &ImageRef) -> Result<ClusterImage, Undelivered> {
        loop {
            let addr = self.next_manager(None)?;
            match self.describe_at(&addr, reference).await {
                Ok(image) => return Ok(image),
                Err(why) => self.note_failure(addr, None, why),
            }
        }
    }

    async fn describe_at(&mut self, addr: &str, reference: &ImageRef) -> Result<ClusterImage, Undelivered> {
        let mut manager = self.connect(addr).await?;
        let request = DescribeImageRequest { reference: reference.to_string() };
        let described = unless_silent(self.silence, manager.describe_image(request)).await?.into_inner();
        let image = ClusterImage::try_from(described).map_err(|e| Lasting(e.to_string()))?;
        if image.reference == *reference {
            Ok(image)
        } else {
            Err(Lasting("it described another image".into()))
        }
    }

    /// Returns the uncompressed blob. The caller limits its size.
    pub(crate) async fn read(&mut self, blob: Blob) -> Result<Vec<u8>, Undelivered> {
        loop {
            match self.fetch(blob, Vec::new()).await {
                Ok(bytes) => return Ok(bytes),
                Err(FetchError::Interrupted) => {}
                Err(FetchError::Unavailable(why)) => return Err(why),
                Err(FetchError::SinkClosed) => return Err(Lasting("cannot inflate it".into())),
            }
        }
    }

    /// Writes the uncompressed blob to the sink, which may block. The bytes are verified only when this returns the sink.
    pub(super) async fn fetch<W>(&mut self, blob: Blob, sink: W) -> Result<W, FetchError>
    where
        W: Write + Send + 'static,
    {
        let (addr, first, rest) = loop {
            let addr = self.next_manager(Some(blob.digest)).map_err(FetchError::Unavailable)?;
            match self.open(&addr, blob.digest).await {
                Ok((first, rest)) => break (addr, first, rest),
                Err(why) => self.note_failure(addr, Some(blob.digest), why),
            }
        };
        let (chunks, queued) = mpsc::channel(QUEUED_CHUNKS);
        let inflating = tokio::task::spawn_blocking(move || inflate(blob, queued, sink));
        let received = forward(first, rest, chunks, self.silence).await;
        let why = match (received, inflating.await) {
            (_, Err(_) | Ok(Err(BlobError::Sink(_)))) => return Err(FetchError::SinkClosed),
            (Err(why), _) => why,
            (Ok(()), Ok(Ok((size, sink)))) if size == blob.size => return Ok(sink),
            (Ok(()), Ok(Ok((size, _)))) => Lasting(format!("it sent {size} bytes instead of {}", blob.size)),
            (Ok(()), Ok(Err(e))) => Lasting(format!("its copy is damaged: {e}")),
        };
        self.note_failure(addr, Some(blob.digest), why);
        Err(FetchError::Interrupted)
    }

    /// Waits until the transfer has its turn, and returns its first data.
    async fn open(
        &mut self,
        addr: &str,
        digest: Digest,
    ) -> Result<(BlobChunk, Streaming<BlobChunk>), Undelivered> {
        let mut manager = self.connect(addr).await?;
        let request = FetchBlobRequest { digest: digest.to_string() };
        let mut chunks = unless_silent(self.silence, manager.fetch_blob(request)).await?.into_inner();
        loop {
            let chunk = unless_silent(self.silence, chunks.message()).await?;
            let chunk = chunk.ok_or_else(|| Temporary("it sent no data".into()))?;
            if !chunk.data.is_empty() {
                return Ok((chunk, chunks));
            }
        }
    }

    async fn connect(&mut self, addr: &str) -> Result<BlobsClient<Channel>, Undelivered> {
        let channel = match self.connections.get(addr).cloned() {
            Some(channel) => channel,
            None if self.transfer_window.is_some() => {
                self.dial.transfer(addr, None).await.map_err(Temporary)?
            }
            None => self.dial.manager(addr).await.map_err(Temporary)?,
        };
        self.connections.insert(addr.to_owned(), channel.clone());
        Ok(BlobsClient::new(channel))
    }

    fn next_manager(&mut self, wanted: Option<Digest>) -> Result<String, Undelivered> {
        let failures = self.failures.entry(wanted).or_default();
        if let Some(addr) = self.addresses.iter().find(|addr| !failures.contains_key(*addr)) {
            return Ok(addr.clone());
        }
        if failures.is_empty() {
            return Err(Temporary("this node knows no manager".into()));
        }
        let reasons: Vec<String> = failures.iter().map(|(addr, why)| format!("{addr}: {why}")).collect();
        let why = format!("no manager delivered it: {}", reasons.join("; "));
        let is_temporary = failures.values().any(|failure| matches!(failure, Temporary(_)));
        Err(if is_temporary { Temporary(why) } else { Lasting(why) })
    }

    fn note_failure(&mut self, addr: String, wanted: Option<Digest>, why: Undelivered) {
        tracing::debug!("cannot fetch a part of an image from the manager at {addr}: {why}");
        self.connections.remove(&addr);
        self.addresses.retain(|other| *other != addr);
        self.addresses.push_back(addr.clone());
        self.failures.entry(wanted).or_default().insert(addr, why);
    }
}

async fn unless_silent<T>(
    silence: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Undelivered> {
    let silent = |_| Temporary(format!("it sent nothing for {silence:?}"));
    Ok(timeout(silence, call).await.map_err(silent)??)
}

/// Also ends without an error if the receiver has given up.
async fn forward(
    first: BlobChunk,
    mut rest: Streaming<BlobChunk>,
    chunks: mpsc::Sender<BlobChunk>,
    silence: Duration,
) -> Result<(), Undelivered> {
    let mut next = Some(first);
    while let Some(chunk) = next {
        if chunks.send(chunk).await.is_err() {
            break;
        }
        next = unless_silent(silence, rest.message()).await?;
    }
    Ok(())
}

/// Blocks until the sender is dropped. Returns the uncompressed size.
fn inflate<W: Write>(
    blob: Blob,
    mut chunks: mpsc::Receiver<BlobChunk>,
    mut sink: W,
) -> Result<(u64, W), BlobError> {
    let mut inflater = Inflater::new(blob.digest, blob.size, &mut sink);
    while let Some(chunk) = chunks.blocking_recv() {
        inflater.push(&chunk.data)?;
    }
    let size = inflater.finish()?;
    Ok((size, sink))
}
