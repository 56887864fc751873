//! The streams of the fake daemon. Every service has the same log.

use crate::daemon::Daemon;
use crate::images;
use swarm_engine::log::Channel;
use swarm_logs::batch::Line;
use swarm_logs::timestamp::Timestamp;
use swarm_proto::stream::{Frame, Operation, ResponseFrames, Stream};
use swarm_proto::v1::streams_server::Streams;
use swarm_proto::v1::{self, StreamFrame, log_message};
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Streams for Daemon {
    type OpenStreamStream = ResponseFrames;
    type AttachStreamStream = ResponseFrames;

    async fn open_stream(
        &self,
        request: Request<Streaming<StreamFrame>>,
    ) -> Result<Response<ResponseFrames>, Status> {
        let (mut stream, frames) = Stream::accept(Box::pin(request.into_inner()));
        let first = stream.rx.next().await?;
        if let Frame::Open(v1::StreamOpen { operation: Some(Operation::PushImage(push)), .. }) = first {
            tokio::spawn(images::serve_push(self.clone(), stream, push));
        } else {
            tokio::spawn(send_log(stream, self.log()?));
        }
        Ok(Response::new(frames))
    }

    async fn attach_stream(
        &self,
        _: Request<Streaming<StreamFrame>>,
    ) -> Result<Response<ResponseFrames>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn await_stream_end(
        &self,
        _: Request<v1::StreamTicket>,
    ) -> Result<Response<v1::AwaitStreamEndResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}

/// Keeps the stream open until the client closes it.
async fn send_log(mut stream: Stream, log: String) -> Result<(), Status> {
    let source = v1::LogSource { container: "3fa2".into(), ..Default::default() };
    let mut batch = v1::LogBatch { sources: vec![source], lines: Vec::new(), is_live: true };
    for text in log.split_inclusive('\n') {
        Line { source: 0, channel: Channel::Stdout, time: Timestamp::EPOCH, text: text.as_bytes() }
            .append_to(&mut batch.lines);
    }
    stream.tx.send(Frame::Opened(v1::StreamOpened::default())).await?;
    stream.tx.message(&v1::LogMessage { kind: Some(log_message::Kind::Batch(batch)) }).await?;
    while stream.rx.next().await.is_ok() {}
    Ok(())
}
