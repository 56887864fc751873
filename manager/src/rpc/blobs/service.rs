//! Serves `Blobs`. A worker gets only the images of its own tasks.

use super::hold::hold_here;
use super::send::Transfer;
use super::transfers::{KEEP_ALIVE, Running, spawn};
use crate::access::{ApiListener, Authorized, Caller, Method};
use crate::rpc::image_copies::missing_here;
use crate::rpc::{ManagerContext, calling_node};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use std::sync::Arc;
use swarm_model::{Blob, ClusterImage, Digest, ImageRef, Node, NodeId, Role};
use swarm_proto::v1;
use swarm_proto::v1::blobs_server::Blobs;
use swarm_state::State;
use tokio::sync::mpsc;
use tokio::time::interval;
use tokio_stream::wrappers::{IntervalStream, ReceiverStream};
use tonic::{Request, Response, Status};

/// Running and waiting transfers count.
const MAX_TRANSFERS_PER_NODE: usize = 64;

type Messages<T> = BoxStream<'static, Result<T, Status>>;

pub struct BlobsService {
    pub ctx: Arc<ManagerContext>,
}

#[tonic::async_trait]
impl Blobs for BlobsService {
    type FetchBlobStream = Messages<v1::BlobChunk>;
    type HoldBlobsStream = Messages<v1::HoldProgress>;

    async fn describe_image(
        &self,
        request: Request<v1::DescribeImageRequest>,
    ) -> Result<Response<v1::ClusterImage>, Status> {
        let permit = self.admit(Method::DescribeImage, request).await?;
        let node = calling_node(&permit)?;
        let reference = swarm_proto::image_ref("reference", &permit.request().reference)?;
        let image = self.look_up(|state| description(state, node, &reference)).await?;
        let unknown = || Status::not_found(format!("no task on this node uses the image {reference}"));
        image.map(Response::new).ok_or_else(unknown)
    }

    async fn fetch_blob(
        &self,
        request: Request<v1::FetchBlobRequest>,
    ) -> Result<Response<Self::FetchBlobStream>, Status> {
        let permit = self.admit(Method::FetchBlob, request).await?;
        let (node, digest) =
            (calling_node(&permit)?, swarm_proto::digest("digest", &permit.request().digest)?);
        let lookup = self.look_up(|state| recipient(state, permit.caller(), digest)).await?;
        let unknown = || Status::not_found(format!("no task on this node uses an image with {digest}"));
        let is_to_manager = lookup.ok_or_else(unknown)? == Role::Manager;
        let reader = self.ctx.blobs.reader(digest)?;
        let node_queue = self.ctx.transfers.to_node.of(node);
        if Arc::strong_count(&node_queue) > MAX_TRANSFERS_PER_NODE {
            return Err(Status::unavailable("this node has too many transfers of images open"));
        }
        let (chunks, queued) = mpsc::channel(1);
        let transfer = Transfer { ctx: self.ctx.clone(), is_to_manager, node_queue, chunks };
        Ok(respond(ReceiverStream::new(queued), spawn(&self.ctx, transfer.run(reader))))
    }

    async fn hold_blobs(
        &self,
        request: Request<v1::HoldBlobsRequest>,
    ) -> Result<Response<Self::HoldBlobsStream>, Status> {
        let (permit, request) = self.admit(Method::HoldBlobs, request).await?.split();
        let blobs = request.blobs.into_iter().map(Blob::try_from).collect::<Result<Vec<_>, _>>()?;
        let held = spawn(&self.ctx, hold_here(self.ctx.clone(), blobs, permit.node())).shared();
        let ticks = IntervalStream::new(interval(KEEP_ALIVE)).take_until(held.clone());
        Ok(respond(ticks.map(|_| v1::HoldProgress {}), held.boxed()))
    }

    async fn list_missing_images(
        &self,
        request: Request<v1::ListMissingImagesRequest>,
    ) -> Result<Response<v1::ListMissingImagesResponse>, Status> {
        let permit = self.admit(Method::ListMissingImages, request).await?;
        self.ctx.linearizer.applied_here(permit.request().revision).await?;
        Ok(Response::new(missing_here(&self.ctx).await))
    }
}

impl BlobsService {
    async fn admit<R>(&self, method: Method, request: Request<R>) -> Result<Authorized<R>, Status> {
        Ok(self.ctx.access.admit(ApiListener::Tls, method, request).await?.permit)
    }

    /// Returns `None` only from current records, because another manager may have sent the task.
    async fn look_up<T>(&self, find: impl Fn(&State) -> Option<T>) -> Result<Option<T>, Status> {
        if let Some(found) = self.ctx.replica.read(&find) {
            return Ok(Some(found));
        }
        self.ctx.linearizer.barrier().await?;
        Ok(self.ctx.replica.read(&find))
    }
}

fn description(state: &State, node: NodeId, reference: &ImageRef) -> Option<v1::ClusterImage> {
    state.images_of_node(&node).find(|image| image.reference == *reference).map(v1::ClusterImage::from)
}

/// The role in which the caller may fetch the blob. A demoted manager keeps its copies complete until it has left Raft.
fn recipient(state: &State, caller: &Caller, digest: Digest) -> Option<Role> {
    let Caller::Node(caller) = caller else { return None };
    if caller.role == Role::Manager && state.node(&caller.node).is_some_and(Node::reads_log) {
        return Some(Role::Manager);
    }
    let mut blobs = state.images_of_node(&caller.node).flat_map(ClusterImage::blobs);
    blobs.any(|blob| blob.digest == digest).then_some(Role::Worker)
}

/// Sends the messages, and ends the call with the result of `work`.
fn respond<T: Send + 'static>(
    messages: impl Stream<Item = T> + Send + 'static,
    work: Running,
) -> Response<Messages<T>> {
    let failure = stream::once(work).filter_map(|result| std::future::ready(result.err().map(Err)));
    Response::new(messages.map(Ok).chain(failure).boxed())
}
