//! Reads and writes the frames of streams, and charges their buffers to the budget.
//!
//! tonic's codec cannot do this: it reserves an announced message before a handler sees it, and keeps two buffers for each call that are as
//! large as its largest messages. Here each frame has a buffer of its own.

use super::budget::{Charge, Meter, charged};
use futures::StreamExt;
use http_body::Body as _;
use parking_lot::Mutex;
use prost::Message;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use swarm_proto::stream::{Bytes, Frame, ResponseFrames, Stream};
use swarm_proto::v1::StreamFrame;
use swarm_proto::v1::streams_server::{Streams, StreamsServer};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;
use tonic::{Extensions, Status};

const STREAMING_PATHS: [&str; 2] = ["/swarm.v1.Streams/OpenStream", "/swarm.v1.Streams/AttachStream"];
/// gRPC precedes each message with a byte that says whether it is compressed, and with its length.
const HEADER_BYTES: usize = 5;
/// The size limit of a frame that no account pays for. A ticket fits.
const MAX_UNCHARGED_BYTES: usize = 1024;
/// A decoded `open` frame and its copies take at most this multiple of its size. An empty string grows from 2 bytes to 24.
pub(super) const OPEN_GROWTH: usize = 40;

/// Serves `Streams`. The handlers of `T` get their stream from [`take_stream`], and their own frames are ignored.
pub struct MeteredStreams<T> {
    handlers: StreamsServer<T>,
    /// The largest frame that is received.
    max_bytes: usize,
}

/// Carries the stream in the request's extensions, which must be `Clone` and `Sync`.
#[derive(Clone)]
struct AcceptedStream(Arc<Mutex<Option<(Stream, Meter)>>>);

pub(super) fn take_stream(extensions: &Extensions) -> Result<(Stream, Meter), Status> {
    let accepted = extensions.get::<AcceptedStream>().and_then(|accepted| accepted.0.lock().take());
    accepted.ok_or_else(|| Status::internal("the call has no stream"))
}

impl<T: Streams> MeteredStreams<T> {
    pub fn new(handlers: T, max_bytes: usize) -> Self {
        Self { handlers: StreamsServer::new(handlers).max_decoding_message_size(max_bytes), max_bytes }
    }
}

impl<T> Clone for MeteredStreams<T> {
    fn clone(&self) -> Self {
        Self { handlers: self.handlers.clone(), max_bytes: self.max_bytes }
    }
}

impl<T> NamedService for MeteredStreams<T> {
    const NAME: &'static str = StreamsServer::<T>::NAME;
}

impl<T: Streams> Service<http::Request<Body>> for MeteredStreams<T> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if !STREAMING_PATHS.contains(&request.uri().path()) {
            return self.handlers.call(request);
        }
        let ((mut parts, body), meter) = (request.into_parts(), Meter::default());
        let (stream, frames) = Stream::accept(read_frames(body, &meter, self.max_bytes));
        parts.extensions.insert(AcceptedStream(Arc::new(Mutex::new(Some((stream, meter.clone()))))));
        let handled = self.handlers.call(http::Request::from_parts(parts, Body::empty()));
        Box::pin(async move {
            let response = handled.await?;
            // Only an error has its status in the headers.
            if response.headers().contains_key("grpc-status") {
                return Ok(response);
            }
            Ok(response.map(|_| Body::new(FrameWriter { frames: Some(frames), meter })))
        })
    }
}

fn read_frames(body: Body, meter: &Meter, max_bytes: usize) -> ResponseFrames {
    let reader = FrameReader {
        body,
        unread: Bytes::new(),
        meter: meter.clone(),
        max_bytes,
        charge_between_frames: None,
    };
    meter.watch_window(futures::stream::try_unfold(reader, FrameReader::next_frame).boxed())
}

struct FrameReader {
    body: Body,
    unread: Bytes,
    /// Pays for `unread`, which has left the window, and for what decoding has copied out of the last frame.
    charge_between_frames: Option<Charge>,
    meter: Meter,
    max_bytes: usize,
}

impl FrameReader {
    async fn next_frame(mut self) -> Result<Option<(StreamFrame, Self)>, Status> {
        drop(self.charge_between_frames.take());
        let Some(header) = self.read(HEADER_BYTES).await else { return Ok(None) };
        let &[0, a, b, c, d] = header.as_slice() else {
            return Err(Status::unimplemented("a stream's frames cannot be compressed"));
        };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        let limit = if self.meter.is_started() { self.max_bytes } else { MAX_UNCHARGED_BYTES };
        if length > limit {
            return Err(Status::out_of_range(format!(
                "a frame has {length} bytes, and the limit is {limit}"
            )));
        }
        let charge = self.meter.charge(length)?;
        let Some(message) = self.read(length).await else { return Ok(None) };
        let frame = StreamFrame::decode(charged(message, charge))
            .map_err(|e| Status::internal(format!("the stream has an invalid frame: {e}")))?;
        let copied = match frame.kind {
            Some(Frame::Data(_) | Frame::Stderr(_)) => 0,
            Some(Frame::Open(_)) => frame.encoded_len() * OPEN_GROWTH,
            _ => length,
        };
        let held = copied + self.unread.len();
        if held > 0 {
            self.charge_between_frames = self.meter.charge(held)?;
        }
        Ok(Some((frame, self)))
    }

    /// `None` if the call ends or breaks first.
    async fn read(&mut self, length: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            if self.unread.is_empty() {
                let received =
                    std::future::poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
                self.unread = received?.ok()?.into_data().ok()?;
            }
            let count = self.unread.len().min(length - bytes.len());
            bytes.extend_from_slice(&self.unread.split_to(count));
        }
        Some(bytes)
    }
}

/// The frames of a response, and then its status.
struct FrameWriter {
    /// `None` after the status.
    frames: Option<ResponseFrames>,
    meter: Meter,
}

impl http_body::Body for FrameWriter {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Status>>> {
        let Some(frames) = &mut self.frames else { return Poll::Ready(None) };
        let status = match std::task::ready!(frames.poll_next_unpin(context)) {
            Some(Ok(frame)) => {
                let encoded = encode(&frame).map(|copy| self.meter.charge_copy(copy));
                return Poll::Ready(Some(encoded.map(http_body::Frame::data)));
            }
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        self.frames = None;
        let mut trailers = http::HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| http_body::Frame::trailers(trailers))))
    }
}

fn encode(frame: &StreamFrame) -> Result<Vec<u8>, Status> {
    let length = frame.encoded_len();
    let announced = u32::try_from(length).map_err(|_| Status::out_of_range("the frame is too large"))?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + length);
    bytes.push(0); // Not compressed.
    bytes.extend(announced.to_be_bytes());
    frame.encode(&mut bytes).map_err(|e| Status::internal(e.to_string()))?;
    Ok(bytes)
}

#[cfg(test)]
#[tokio::test]
async fn frame_is_charged_until_it_is_freed() {
    use super::budget::{Budget, Holder};
    const SHARE: usize = 8 << 20;
    let (account, meter) = (Budget::default().account(Holder::Other), Meter::default());
    meter.start(account.clone(), 0);
    let (sender, frames) = Stream::accept(futures::stream::empty().boxed());
    sender.tx.data(vec![7; 5000].into()).await.unwrap();
    drop(sender);
    let body = Body::new(FrameWriter { frames: Some(frames), meter: meter.clone() });
    let (mut receiver, _unused) = Stream::accept(read_frames(body, &meter, SHARE));
    let data = receiver.rx.data().await.unwrap().unwrap();
    assert!(receiver.rx.next().await.is_err() && receiver.rx.is_broken());
    assert!(data == vec![7_u8; 5000] && account.charge(SHARE).is_err());
    drop(data);
    assert!(account.charge(SHARE).is_ok());
}

#[cfg(test)]
#[tokio::test]
async fn copy_of_a_decoded_frame_is_charged() {
    use super::budget::{Budget, Holder};
    const SHARE: usize = 8 << 20;
    let (account, meter) = (Budget::default().account(Holder::Other), Meter::default());
    meter.start(account.clone(), 0);
    let (sender, frames) = Stream::accept(futures::stream::empty().boxed());
    sender.tx.end(Err(Status::aborted("x".repeat(5000)))).await;
    let body = Body::new(FrameWriter { frames: Some(frames), meter: Meter::default() });
    let mut received = read_frames(body, &meter, SHARE);
    assert!(received.next().await.unwrap().is_ok() && account.charge(SHARE).is_err());
    drop(received);
    assert!(account.charge(SHARE).is_ok());
}
