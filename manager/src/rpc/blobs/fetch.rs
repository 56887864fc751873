//! Fetches blobs from the other managers, on connections that carry nothing else.

use super::transfers::{reasons, stopping, unless_idle};
use crate::blobs::{Lease, ReceiveError};
use crate::peers::all_managers;
use crate::rpc::ManagerContext;
use crate::rpc::streams::Charge;
use futures::stream::try_unfold;
use prost::bytes::Bytes;
use std::sync::Arc;
use swarm_model::{Blob, Digest, ManagerPeer, NodeId};
use swarm_proto::v1;
use swarm_proto::v1::blobs_client::BlobsClient;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

/// Connects to each manager at most once. It does not ask a manager again that was unreachable or has stalled.
pub struct Fetcher {
    ctx: Arc<ManagerContext>,
    sources: Vec<Source>,
}

struct Source {
    peer: ManagerPeer,
    client: Option<Result<BlobsClient<Channel>, Status>>,
    /// Pays for the window of `client`, if that is a transfer connection.
    window: Option<Charge>,
}

impl Fetcher {
    /// The managers are asked in turn, beginning with `first`.
    pub fn new(ctx: &Arc<ManagerContext>, first: Option<NodeId>) -> Self {
        let status = ctx.raft.status();
        let mut peers = ctx.replica.read(|state| all_managers(&status, state));
        peers.retain(|peer| peer.node != ctx.peers.own_id());
        peers.sort_by_key(|peer| Some(peer.node) != first);
        Self {
            ctx: ctx.clone(),
            sources: peers.into_iter().map(|peer| Source { peer, client: None, window: None }).collect(),
        }
    }

    /// Pins a blob, and fetches it unless it is stored. A copy that far exceeds `blob.stored_size` stays only if no better one arrives.
    ///
    /// Fails with `NOT_FOUND` only if every manager has said that it has no sound copy.
    pub async fn fetch(&mut self, lease: &Lease, blob: Blob) -> Result<(), Status> {
        let download = self.ctx.transfers.downloads.of(blob.digest);
        let _only_download = download.acquire().await.map_err(|_| stopping())?;
        lease.keep(blob.digest);
        if self.ctx.blobs.has_fitting_copy(&blob) {
            return Ok(());
        }
        let fetched = self.ask_sources(lease, blob).await;
        if self.ctx.blobs.find(blob.digest).is_some() { Ok(()) } else { fetched }
    }

    async fn ask_sources(&mut self, lease: &Lease, blob: Blob) -> Result<(), Status> {
        self.ctx.blobs.check_room(blob.stored_size).await.map_err(|error| own_failure(&error))?;
        let mut failures = Vec::new();
        for source in &mut self.sources {
            let failure = match source.download(&self.ctx, lease, blob.digest).await {
                Ok(_) if self.ctx.blobs.has_fitting_copy(&blob) => return Ok(()),
                Ok(_) => continue,
                Err(ReceiveError::Source(status)) => status,
                Err(ReceiveError::Invalid(_)) => Status::data_loss("the manager's copy is damaged"),
                Err(error) => return Err(own_failure(&error)),
            };
            if !lacks_copy(&failure) {
                source.client = Some(Err(failure.clone()));
            }
            failures.push((source.peer.node, failure));
        }
        Err(if failures.iter().all(|(_, failure)| lacks_copy(failure)) {
            Status::not_found(format!("no manager has {}", blob.digest))
        } else {
            Status::unavailable(format!("cannot fetch {} ({})", blob.digest, reasons(&self.ctx, &failures)))
        })
    }
}

impl Source {
    async fn download(
        &mut self,
        ctx: &ManagerContext,
        lease: &Lease,
        digest: Digest,
    ) -> Result<Blob, ReceiveError> {
        let chunks = self.request(ctx, digest).await.map_err(ReceiveError::Source)?;
        lease.receive(digest, try_unfold(chunks, next_chunk)).await
    }

    async fn request(
        &mut self,
        ctx: &ManagerContext,
        digest: Digest,
    ) -> Result<Streaming<v1::BlobChunk>, Status> {
        let client = match self.client.take() {
            Some(client) => client,
            None => self.connect(ctx).await,
        };
        let mut client = self.client.insert(client).clone()?;
        let response =
            unless_idle(client.fetch_blob(v1::FetchBlobRequest { digest: digest.to_string() })).await?;
        Ok(response.into_inner())
    }

    async fn connect(&mut self, ctx: &ManagerContext) -> Result<BlobsClient<Channel>, Status> {
        let Some(window) = ctx.streams.reserve_transfer_window() else {
            return connect(ctx, &self.peer).await;
        };
        let dialed = ctx.peers.links.connect_for_transfer(self.peer.node, self.peer.addr).await;
        let channel = dialed.map_err(Status::unavailable)?;
        self.window = Some(window);
        Ok(BlobsClient::new(channel))
    }
}

pub async fn connect(ctx: &ManagerContext, peer: &ManagerPeer) -> Result<BlobsClient<Channel>, Status> {
    ctx.peers.links.connect(peer.node, peer.addr).await.map(BlobsClient::new).map_err(Status::unavailable)
}

async fn next_chunk(
    mut chunks: Streaming<v1::BlobChunk>,
) -> Result<Option<(Bytes, Streaming<v1::BlobChunk>)>, Status> {
    let chunk = unless_idle(chunks.message()).await?;
    Ok(chunk.map(|chunk| (chunk.data, chunks)))
}

fn lacks_copy(failure: &Status) -> bool {
    matches!(failure.code(), Code::NotFound | Code::DataLoss)
}

fn own_failure(error: &ReceiveError) -> Status {
    let is_full = matches!(error, ReceiveError::DiskFull { .. });
    Status::new(if is_full { Code::ResourceExhausted } else { Code::Unavailable }, error.to_string())
}
