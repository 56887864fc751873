//! Sends a blob to a node. Transfers take turns, so that slow readers cannot block the others.

use super::transfers::{KEEP_ALIVE, stopping};
use crate::blobs::BlobReader;
use crate::rpc::ManagerContext;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::v1::BlobChunk;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Status;

/// After this time, a transfer goes to the end of the queue.
const TURN: Duration = Duration::from_secs(10);
/// A transfer fails if its node reads nothing for this long. The node may have to wait for its engine.
const READER_DEADLINE: Duration = Duration::from_secs(120);

pub struct Transfer {
    pub ctx: Arc<ManagerContext>,
    pub is_to_manager: bool,
    pub node_queue: Arc<Semaphore>,
    pub chunks: mpsc::Sender<BlobChunk>,
}

impl Transfer {
    pub async fn run(self, mut reader: BlobReader) -> Result<(), Status> {
        let transfers = &self.ctx.transfers;
        let queue = if self.is_to_manager { &transfers.to_managers } else { &transfers.to_workers };
        loop {
            let turn = (self.wait_in(&self.node_queue).await?, self.wait_in(queue).await?);
            if self.send_until(&mut reader, Instant::now() + TURN).await? {
                return Ok(());
            }
            drop(turn);
            if timeout(READER_DEADLINE, self.chunks.reserve()).await.is_err() {
                return Err(Status::deadline_exceeded("the node has stopped reading"));
            }
        }
    }

    async fn wait_in<'q>(&self, queue: &'q Semaphore) -> Result<SemaphorePermit<'q>, Status> {
        let mut turn = pin!(queue.acquire());
        loop {
            tokio::select! {
                permit = &mut turn => return permit.map_err(|_| stopping()),
                () = self.chunks.closed() => return Err(Status::cancelled("the node has canceled the transfer")),
                () = sleep(KEEP_ALIVE) => {}
            }
            // A full channel already has a message for the node.
            let _ = self.chunks.try_send(BlobChunk::default());
        }
    }

    /// Returns true if the blob has ended.
    async fn send_until(&self, reader: &mut BlobReader, end: Instant) -> Result<bool, Status> {
        while Instant::now() < end {
            let Ok(room) = timeout_at(end, self.chunks.reserve()).await else { break };
            let Some(data) = reader.next_chunk().await? else { return Ok(true) };
            // A node hangs up as soon as it cannot inflate a chunk. The reading continues, because only the end reveals damage here.
            if let Ok(room) = room {
                room.send(BlobChunk { data });
            }
        }
        Ok(false)
    }
}
