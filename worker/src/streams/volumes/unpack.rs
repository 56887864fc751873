//! Replaces a volume's contents with those of an archive, completely or not at all.

use super::local::{LocalVolume, Owners};
use super::space::Space;
use super::staging::Staging;
use super::{QUEUED_CHUNKS, await_confirmation, checksum_message};
use crate::service_tasks::note_replaced_volume;
use crate::streams::engine::engine_status;
use prost::bytes::Buf;
use std::fs::Metadata;
use std::io::{self, BufRead, Read};
use std::os::unix::fs::{MetadataExt, fchown};
use std::sync::Arc;
use swarm_archive::{Checksum, Contents, ForeignMetadata, TreeVersion, unpack, verify};
use swarm_proto::stream::{Bytes, Stream};
use swarm_proto::v1;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

pub(super) async fn check_target(
    volume: LocalVolume<'_>,
    request: v1::CheckTarget,
    reserve_bytes: u64,
) -> Result<(), Status> {
    let staging = prepare(volume, request.replace).await?;
    let space = Space::of(volume, &staging.directory.data, reserve_bytes).await?;
    volume.blocking("store", move || space.check_fits(request.needed_bytes)).await
}

pub(super) async fn serve(
    volume: LocalVolume<'_>,
    request: v1::UnpackVolume,
    reserve_bytes: u64,
    stream: &mut Stream,
) -> Result<(), Status> {
    let v1::UnpackVolume { replace, labels } = request;
    let lock = volume.lock().await?;
    let staging = prepare(volume, replace).await?;
    let filled = fill(volume, staging.clone(), reserve_bytes, stream).await;
    let (checksum, version) = match filled {
        Ok(filled) => filled,
        Err(failure) => return Err(staging.explain(volume, failure).await),
    };
    // The manager's confirmation records the volume as ours, so one that has appeared in the meantime must be noticed first.
    check_replaceable(volume, staging.clone(), replace).await?;
    staging.check_exists(volume).await?;
    stream.tx.message(&checksum).await?;
    await_confirmation(stream).await?;
    check_unchanged(volume, staging.clone(), version).await?;
    let target =
        volume.open(&volume.docker.create_volume(volume.name, &labels).await.map_err(engine_status)?).await?;
    volume.check_unused().await?;
    // Last, because a prune can begin during any of the other checks.
    staging.check_exists(volume).await?;
    let held = lock.clone();
    let install = move || {
        let _lock = held;
        staging.directory.install(&target, replace)
    };
    volume.blocking("replace", install).await?;
    note_replaced_volume(volume.host, volume.docker, volume.name).await;
    Ok(())
}

/// Unpacks the archive into the staging volume, and verifies the files.
async fn fill(
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    reserve_bytes: u64,
    stream: &mut Stream,
) -> Result<(v1::VolumeChecksum, TreeVersion), Status> {
    let owners = Arc::new(volume.owners().await?);
    let space = Space::of(volume, &staging.directory.data, reserve_bytes).await?;
    let (contents, foreign) = receive(volume, staging.clone(), owners.clone(), space, stream).await?;
    let (checksum, version) = sync_and_verify(volume, staging, owners, contents).await?;
    Ok((v1::VolumeChecksum { warnings: foreign.warnings(), ..checksum_message(checksum) }, version))
}

async fn check_unchanged(
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    version: TreeVersion,
) -> Result<(), Status> {
    let verified = staging.clone();
    let checked = volume.blocking("verify", move || version.check_unchanged(&verified.directory.data)).await;
    match checked {
        Ok(()) => Ok(()),
        Err(failure) => Err(staging.explain(volume, failure).await),
    }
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
    let inspect = move || Ok((existing.data.metadata()?, staging.is_target_empty(&existing)?));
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
    space: Space,
    stream: &mut Stream,
) -> Result<(Contents, ForeignMetadata), Status> {
    let (queue, chunks) = mpsc::channel(QUEUED_CHUNKS);
    let writing = volume.blocking("write", move || {
        let input = ChunkReader { chunks, current: Bytes::new(), space };
        unpack(input, &staging.directory.data, &|kind, id| owners.of(kind).on_host(id))
    });
    let receiving = async move {
        // If the queue is closed, `writing` has the reason.
        while let Some(chunk) = stream.rx.data().await?
            && queue.send(chunk).await.is_ok()
        {}
        Ok::<(), Status>(())
    };
    tokio::try_join!(writing, receiving).map(|(unpacked, ())| unpacked)
}

async fn sync_and_verify(
    volume: LocalVolume<'_>,
    staging: Arc<Staging>,
    owners: Arc<Owners>,
    expected: Contents,
) -> Result<(Checksum, TreeVersion), Status> {
    let (written, canceled) = (staging.clone(), CancellationToken::new());
    let _cancel_on_drop = canceled.clone().drop_guard();
    // This reports each write error since the directory was opened.
    let syncing = volume.blocking("sync", move || Ok(rustix::fs::syncfs(&written.directory.data)?));
    let reading = volume.blocking("verify", move || {
        verify(&staging.directory.data, &|kind, id| owners.of(kind).in_container(id), &expected, || {
            canceled.is_cancelled()
        })
    });
    tokio::try_join!(syncing, reading).map(|((), verified)| verified)
}

struct ChunkReader {
    chunks: mpsc::Receiver<Bytes>,
    current: Bytes,
    /// Checked before each chunk.
    space: Space,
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
            self.space.check_reserve()?;
            self.current = chunk;
        }
        Ok(&self.current)
    }

    fn consume(&mut self, length: usize) {
        self.current.advance(length);
    }
}
