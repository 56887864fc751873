//! Replaces a volume's contents with those of an archive, completely or not at all.

use super::local::{LocalVolume, Owners};
use super::staging::Staging;
use super::{QUEUED_CHUNKS, await_confirmation, checksum_message};
use crate::streams::engine::engine_status;
use prost::bytes::Buf;
use std::fs::Metadata;
use std::io::{self, BufRead, Read};
use std::os::unix::fs::{MetadataExt, fchown};
use std::sync::Arc;
use swarm_archive::{Checksum, checksum, unpack};
use swarm_proto::stream::{Bytes, Stream};
use swarm_proto::v1;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

const MIB: u64 = 1 << 20;

pub(super) async fn check_target(volume: LocalVolume<'_>, request: v1::CheckTarget) -> Result<(), Status> {
    let staging = prepare(volume, request.replace).await?;
    match volume.blocking("prepare", move || staging.directory.available_bytes()).await? {
        Some(available) if available < request.needed_bytes => Err(Status::failed_precondition(format!(
            "{} has {} MiB of free disk space for volumes, but needs {} MiB",
            volume.host.config.hostname,
            available / MIB,
            request.needed_bytes.div_ceil(MIB)
        ))),
        _ => Ok(()),
    }
}

pub(super) async fn serve(
    volume: LocalVolume<'_>,
    request: v1::UnpackVolume,
    stream: &mut Stream,
) -> Result<(), Status> {
    let v1::UnpackVolume { replace, labels } = request;
    let lock = volume.lock().await?;
    let (staging, owners) = (prepare(volume, replace).await?, Arc::new(volume.owners().await?));
    receive(volume, staging.clone(), owners.clone(), stream).await?;
    let checksum = sync_and_read_back(volume, staging.clone(), owners).await?;
    // The manager's confirmation records the volume as ours, so one that has appeared in the meantime must be noticed first.
    check_replaceable(volume, staging.clone(), replace).await?;
    stream.tx.message(&checksum_message(checksum)).await?;
    await_confirmation(stream).await?;
    let target =
        volume.open(&volume.docker.create_volume(volume.name, &labels).await.map_err(engine_status)?).await?;
    volume.check_unused().await?;
    let install = move || {
        let _lock = lock;
        staging.directory.install(&target, replace)
    };
    volume.blocking("replace", install).await
}

async fn prepare(volume: LocalVolume<'_>, replace: bool) -> Result<Arc<Staging>, Status> {
    let staging = Staging::create(volume).await?;
    if let Some(existing) = check_replaceable(volume, staging.clone(), replace).await? {
        // An archive may have no entry for its root.
        let staging = staging.clone();
        let inherit = move || {
            fchown(&staging.directory.data, Some(existing.uid()), Some(existing.gid()))?;
            staging.directory.data.set_permissions(existing.permissions())
        };
        volume.blocking("prepare", inherit).await?;
    }
    Ok(staging)
}

/// Returns the metadata of the volume's directory, if the volume exists.
async fn check_replaceable(
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    replace: bool,
) -> Result<Option<Metadata>, Status> {
    let Some(found) = volume.find().await? else { return Ok(None) };
    let existing = volume.open(&found).await?;
    volume.check_unused().await?;
    let inspect = move || {
        let metadata = existing.data.metadata()?;
        if metadata.dev() != staging.directory.data.metadata()?.dev() {
            return Err(io::Error::other("it is on another file system than the engine's other volumes"));
        }
        Ok((metadata, existing.is_empty()?))
    };
    let (metadata, is_empty) = volume.blocking("replace", inspect).await?;
    if is_empty || replace {
        Ok(Some(metadata))
    } else {
        Err(Status::already_exists(format!("{volume} already has files")))
    }
}

async fn receive(
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    owners: Arc<Owners>,
    stream: &mut Stream,
) -> Result<(), Status> {
    let (queue, chunks) = mpsc::channel(QUEUED_CHUNKS);
    let writing = volume.blocking("write", move || {
        let input = ChunkReader { chunks, current: Bytes::new() };
        unpack(input, &staging.directory.data, &|kind, id| owners.of(kind).on_host(id))
    });
    let receiving = async move {
        // If the queue is closed, `writing` has the reason.
        while let Some(chunk) = stream.rx.data().await?
            && queue.send(chunk).await.is_ok()
        {}
        Ok::<(), Status>(())
    };
    tokio::try_join!(writing, receiving).map(drop)
}

async fn sync_and_read_back(
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    owners: Arc<Owners>,
) -> Result<Checksum, Status> {
    let (written, canceled) = (staging.clone(), CancellationToken::new());
    let _cancel_on_drop = canceled.clone().drop_guard();
    // This reports each write error since the directory was opened.
    let syncing = volume.blocking("sync", move || Ok(rustix::fs::syncfs(&written.directory.data)?));
    let reading = volume.blocking("verify", move || {
        checksum(&staging.directory.data, &|kind, id| owners.of(kind).in_container(id), || {
            canceled.is_cancelled()
        })
    });
    tokio::try_join!(syncing, reading).map(|((), checksum)| checksum)
}

struct ChunkReader {
    chunks: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

impl BufRead for ChunkReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.is_empty()
            && let Some(chunk) = self.chunks.blocking_recv()
        {
            self.current = chunk;
        }
        Ok(&self.current)
    }

    fn consume(&mut self, length: usize) {
        self.current.advance(length);
    }
}
