//! Streams an image from the managers into the engine. Memory does not depend on the image's size.

use super::source::{BlobSource, FetchError, Undelivered};
use prost::bytes::Bytes;
use std::io::{self, Write};
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::client::container_call::Upload;
use swarm_engine::transport::DockerError;
use swarm_images::LoadArchive;
use swarm_model::{Blob, ClusterImage, MAX_IMAGE_CONFIG_BYTES};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The pieces of the archive that wait for the engine. The inflater writes up to 32 KiB at a time.
const QUEUED_PIECES: usize = 16;
/// The engine says nothing while it unpacks layers.
const ENGINE_SILENCE: Duration = Duration::from_secs(3600);
/// The engine reads the whole archive before it unpacks layers, so this long a pause is a stall.
const ENGINE_READ_PAUSE: Duration = Duration::from_secs(600);
const READ_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Engine(#[from] DockerError),
    #[error(transparent)]
    Cluster(#[from] Undelivered),
}

/// Loads the image without its lowest `omitted` layers.
pub(super) async fn transfer(
    docker: &DockerClient,
    source: &mut BlobSource,
    image: &ClusterImage,
    omitted: usize,
) -> Result<(), LoadError> {
    let size = image.config.size.min(MAX_IMAGE_CONFIG_BYTES as u64);
    let config = source.read(Blob { size, ..image.config }).await?;
    let archive =
        LoadArchive::new(image, &config).map_err(|e| Undelivered::Lasting(format!("it is invalid: {e}")))?;
    // Each repetition has one manager less to ask for some layer.
    loop {
        let (pieces, queued) = mpsc::channel(QUEUED_PIECES);
        let sink = ArchiveSink(pieces);
        let failure = tokio::select! {
            loaded = docker.load_image(Upload(queued)) => return loaded.map_err(LoadError::Engine),
            failure = write_until_failure(source, &archive, omitted, &sink) => failure,
            stall = sink.until_unread_for(ENGINE_READ_PAUSE) => return Err(stall.into()),
        };
        match failure {
            FetchError::Interrupted => {}
            FetchError::Unavailable(why) => return Err(LoadError::Cluster(why)),
            FetchError::SinkClosed => {
                let cause = "the engine did not finish loading the image";
                return Err(DockerError::Stalled { cause, silence: ENGINE_SILENCE }.into());
            }
        }
    }
}

/// Gives the engine time to respond once it has the whole archive, or has closed the request.
async fn write_until_failure(
    source: &mut BlobSource,
    archive: &LoadArchive<'_>,
    omitted: usize,
    sink: &ArchiveSink,
) -> FetchError {
    match write(source, archive, omitted, sink).await {
        Ok(()) | Err(FetchError::SinkClosed) => {
            sleep(ENGINE_SILENCE).await;
            FetchError::SinkClosed
        }
        Err(failure) => failure,
    }
}

async fn write(
    source: &mut BlobSource,
    archive: &LoadArchive<'_>,
    omitted: usize,
    sink: &ArchiveSink,
) -> Result<(), FetchError> {
    for layer in archive.layers(omitted) {
        sink.send(Some(LoadArchive::header(&layer).into())).await?;
        source.fetch(layer, sink.clone()).await?;
        sink.send(Some(LoadArchive::padding(layer.size).into())).await?;
    }
    sink.send(Some(archive.end().into())).await?;
    sink.send(None).await
}

/// Feeds the body of the engine's request.
#[derive(Clone)]
struct ArchiveSink(mpsc::Sender<Option<Bytes>>);

impl ArchiveSink {
    /// `None` completes the archive.
    async fn send(&self, piece: Option<Bytes>) -> Result<(), FetchError> {
        self.0.send(piece).await.map_err(|_| FetchError::SinkClosed)
    }

    /// Returns once the queue has stayed full for this long.
    async fn until_unread_for(&self, silence: Duration) -> DockerError {
        while timeout(silence, self.0.reserve()).await.is_ok() {
            sleep(READ_CHECK_INTERVAL).await;
        }
        DockerError::Stalled { cause: "the engine did not read the image", silence }
    }
}

impl Write for ArchiveSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Some(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
#[tokio::test]
async fn only_a_full_queue_counts_as_a_stall_of_the_engine() {
    let (pieces, _unread) = mpsc::channel(1);
    let sink = ArchiveSink(pieces);
    assert!(timeout(Duration::from_millis(20), sink.until_unread_for(Duration::ZERO)).await.is_err());
    sink.0.try_send(None).unwrap();
    assert!(sink.until_unread_for(Duration::ZERO).await.is_pull_failure());
}
