//! Sends a volume as an archive.

use super::local::LocalVolume;
use super::{QUEUED_CHUNKS, checksum_message};
use std::io;
use swarm_archive::{Changes, Holes, pack};
use swarm_proto::stream::StreamSender;
use swarm_proto::v1;
use tokio::sync::mpsc;
use tonic::Status;

/// Takes no lock, so that a stalled reader cannot keep a task from starting. The copy fails instead.
pub(super) async fn serve(
    volume: LocalVolume<'_>,
    request: v1::ExportVolume,
    manager: &StreamSender,
) -> Result<(), Status> {
    if volume.host.task_board.volume_locks.is_locked(volume.name) {
        return Err(volume.busy());
    }
    let found = volume.existing().await?;
    let (directory, owners) = (volume.open(&found).await?, volume.owners().await?);
    let changes = if request.live { Changes::Tolerate } else { Changes::Fail };
    if changes == Changes::Fail {
        volume.check_unused().await?;
    }
    manager.message(&v1::VolumeLabels { labels: found.labels.into_iter().collect() }).await?;
    let holes = if request.fill_holes { Holes::FillWithZeros } else { Holes::Keep };
    let (queue, mut chunks) = mpsc::channel::<Vec<u8>>(QUEUED_CHUNKS);
    let reading = volume.blocking("read", move || {
        let emit = |chunk| queue.blocking_send(chunk).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe));
        pack(&directory.data, &|kind, id| owners.of(kind).in_container(id), changes, holes, emit)
    });
    let sending = async {
        while let Some(chunk) = chunks.recv().await {
            manager.data(chunk.into()).await?;
        }
        Ok::<(), Status>(())
    };
    let (checksum, ()) = tokio::try_join!(reading, sending)?;
    if changes == Changes::Fail {
        volume.check_unused().await?;
    }
    manager.eof().await?;
    manager.message(&checksum_message(checksum)).await
}
