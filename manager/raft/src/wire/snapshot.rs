//! Sends and receives a snapshot as a header and pieces of at most 1 MiB.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use openraft::raft::SnapshotResponse;
use serde::{Deserialize, Serialize};
use swarm_proto::v1::SnapshotChunk;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::{Status, Streaming};

use super::connection::PeerConnection;
use super::envelope::{Envelope, decode, encode};
use crate::timing::Timing;
use crate::types::{Snapshot, SnapshotMeta, Types, Vote};

/// Limit for a snapshot, because it is held in memory while it arrives. The same as for a backup.
const MAX_BYTES: u64 = 1 << 30;
const MIB: usize = 1024 * 1024;
/// A piece is small enough to cross a distant, lossy link within `PIECE_DEADLINE`.
const PIECE_BYTES: usize = 32 * 1024;
/// Longest wait for the next piece.
const PIECE_DEADLINE: Duration = Duration::from_secs(10);
/// Limit for sending and installing a snapshot, plus one second per MiB.
const DEADLINE: Duration = Duration::from_secs(20);

/// The first message, before the pieces.
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotHeader {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub bytes: u64,
}

/// Returns the time limit for a snapshot of this size, once that has passed. The limit grows when the round trip to a new
/// member has been measured.
pub async fn wait_until_overdue(bytes: usize, timing: &watch::Receiver<Timing>) -> Duration {
    let begun = Instant::now();
    loop {
        let limit =
            DEADLINE + Duration::from_secs((bytes / MIB) as u64) + timing.borrow().transfer_time(bytes);
        if begun.elapsed() >= limit {
            return limit;
        }
        sleep_until(begun + limit).await;
    }
}

pub async fn send(
    connection: &PeerConnection,
    vote: Envelope<Vote>,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<Types>, Status> {
    let bytes = snapshot.snapshot.len() as u64;
    let header = SnapshotHeader { vote: vote.body, meta: snapshot.meta, bytes };
    let header = encode(&Envelope::new(vote.from, vote.to, header))?;
    let first = futures::stream::iter([SnapshotChunk { header, piece: Vec::new() }]);
    let pieces = futures::stream::iter(pieces(snapshot.snapshot));
    let mut client = connection.client().await.map_err(Status::unavailable)?;
    let response = client.install_snapshot(first.chain(pieces)).await?;
    connection.record_answer();
    decode(&response.into_inner().payload)
}

fn pieces(mut rest: Bytes) -> impl Iterator<Item = SnapshotChunk> {
    std::iter::from_fn(move || {
        let piece = rest.split_to(rest.len().min(PIECE_BYTES)).to_vec();
        (!piece.is_empty()).then(|| SnapshotChunk { header: Vec::new(), piece })
    })
}

/// Joins the pieces. Fails unless they have exactly `bytes` bytes.
pub async fn collect(bytes: u64, chunks: &mut Streaming<SnapshotChunk>) -> Result<Bytes, Status> {
    if bytes > MAX_BYTES {
        return Err(Status::resource_exhausted(format!(
            "the snapshot is {bytes} bytes, more than the limit of {MAX_BYTES}"
        )));
    }
    let mut snapshot = BytesMut::new();
    while let Some(chunk) = next_chunk(chunks).await? {
        if chunk.piece.len() > MIB || (snapshot.len() + chunk.piece.len()) as u64 > bytes {
            return Err(Status::invalid_argument("the snapshot is longer than its declared size"));
        }
        snapshot.extend_from_slice(&chunk.piece);
    }
    if snapshot.len() as u64 != bytes {
        return Err(Status::aborted(format!("the snapshot ended after {} of {bytes} bytes", snapshot.len())));
    }
    Ok(snapshot.freeze())
}

pub async fn next_chunk(chunks: &mut Streaming<SnapshotChunk>) -> Result<Option<SnapshotChunk>, Status> {
    tokio::time::timeout(PIECE_DEADLINE, chunks.message()).await.map_err(|_| {
        Status::deadline_exceeded(format!("no snapshot chunk arrived within {PIECE_DEADLINE:?}"))
    })?
}
