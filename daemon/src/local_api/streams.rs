//! Serves streams on the local socket, through this host's manager.

use crate::daemon::Daemon;
use std::sync::Arc;
use swarm_proto::stream::ResponseFrames;
use swarm_proto::v1::streams_server::Streams;
use swarm_proto::v1::{self as pb};
use tonic::{Request, Response, Status, Streaming};

type Frames = Request<Streaming<pb::StreamFrame>>;

pub struct LocalStreams(pub Arc<Daemon>);

#[tonic::async_trait]
impl Streams for LocalStreams {
    type OpenStreamStream = ResponseFrames;
    type AttachStreamStream = ResponseFrames;

    async fn open_stream(&self, request: Frames) -> Result<Response<ResponseFrames>, Status> {
        self.0.streams()?.open_stream(request).await
    }

    async fn attach_stream(&self, request: Frames) -> Result<Response<ResponseFrames>, Status> {
        self.0.streams()?.attach_stream(request).await
    }

    async fn await_stream_end(
        &self,
        request: Request<pb::StreamTicket>,
    ) -> Result<Response<pb::AwaitStreamEndResponse>, Status> {
        self.0.streams()?.await_stream_end(request).await
    }
}
