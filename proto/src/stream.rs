//! One end of a byte stream (`streams.proto`), for clients, managers and nodes.
//!
//! A sender waits while its peer does not read, so the slowest participant sets the pace. Only an `end` frame completes a stream, and only
//! an `eof` frame completes its input: every other way to stop is an error for the receiver.

use crate::v1::streams_client::StreamsClient;
use crate::v1::{StreamEnd, StreamEof, StreamFrame, StreamOpen, StreamOpened};
use futures::stream::{BoxStream, Peekable, StreamExt};
use prost::Message as _;
use prost::bytes::{BufMut, BytesMut};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Once;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status, Streaming};

pub use crate::v1::stream_frame::Kind as Frame;
pub use crate::v1::stream_open::Operation;
pub use prost::bytes::Bytes;

/// The size limit of a frame of bulk data.
pub const CHUNK_BYTES: usize = 256 * 1024;
/// The size of the frames of a TCP connection that is not a bulk stream. A stalled stream holds several frames at each hop.
pub const SMALL_CHUNK_BYTES: usize = 64 * 1024;
/// Smaller frames are padded on a connection. The receiver's HTTP/2 library keeps about 256 bytes for each unread frame, which flow control
/// does not count, and closes the whole connection if there are too many.
const MIN_FRAME_BYTES: usize = 1024;
/// The number of frames that a sender can queue.
pub const QUEUED_FRAMES: usize = 2;

/// The frames that a server sends.
pub type ResponseFrames = BoxStream<'static, Result<StreamFrame, Status>>;
/// The frames that a client sends.
pub type RequestFrames = ReceiverStream<StreamFrame>;

/// Dropping both halves cancels the operation.
pub struct Stream {
    pub tx: StreamSender,
    pub rx: StreamReceiver,
}

impl Stream {
    /// Opens a stream through a manager.
    pub async fn open(
        channel: tonic::transport::Channel,
        open: StreamOpen,
    ) -> Result<(StreamOpened, Self), Status> {
        let call = |frames| async move { StreamsClient::new(channel).open_stream(frames).await };
        Self::call(Frame::Open(open), call).await?.opened().await
    }

    /// The client's end of a call that begins with the frame `first`.
    pub async fn call<F>(first: Frame, call: impl FnOnce(RequestFrames) -> F) -> Result<Self, Status>
    where
        F: Future<Output = Result<Response<Streaming<StreamFrame>>, Status>>,
    {
        let (mut tx, outgoing) = queue();
        // A manager accepts only a small ticket.
        tx.send(first).await?;
        tx.is_padded = true;
        Ok(Self::new(tx, call(outgoing).await?.into_inner().boxed()))
    }

    /// Reads the manager's response to `open`.
    pub async fn opened(mut self) -> Result<(StreamOpened, Self), Status> {
        match self.rx.next().await? {
            Frame::Opened(opened) => Ok((opened, self)),
            _ => Err(unexpected_frame()),
        }
    }

    /// The server's end of a call, and the call's response.
    pub fn accept(incoming: ResponseFrames) -> (Self, ResponseFrames) {
        let (mut tx, outgoing) = queue();
        tx.is_padded = true;
        (Self::new(tx, incoming), outgoing.map(Ok).boxed())
    }

    /// Both ends of a stream inside one process.
    pub fn pair() -> (Self, Self) {
        Self::pair_through(|frames| frames)
    }

    /// Like [`Self::pair`]. The frames that the first end receives pass through `adapt`.
    pub fn pair_through(adapt: impl FnOnce(ResponseFrames) -> ResponseFrames) -> (Self, Self) {
        let ((left, from_left), (right, from_right)) = (queue(), queue());
        (Self::new(left, adapt(from_right.map(Ok).boxed())), Self::new(right, from_left.map(Ok).boxed()))
    }

    fn new(tx: StreamSender, frames: ResponseFrames) -> Self {
        let frames = Box::pin(frames.peekable());
        Self { rx: StreamReceiver { frames, held: vec![Box::new(tx.clone())], is_broken: false }, tx }
    }

    /// Keeps `guard` until the receiving half is dropped.
    pub fn hold(&mut self, guard: impl Send + 'static) {
        self.rx.held.push(Box::new(guard));
    }

    /// Carries a TCP connection until both directions have ended. Any other end resets the connection, so that its peer does not take
    /// truncated data for complete.
    pub async fn carry_tcp(&mut self, mut socket: TcpStream) -> Result<(), Status> {
        let failed = |e: std::io::Error| Status::aborted(e.to_string());
        socket.set_nodelay(true).and_then(|()| socket.set_zero_linger()).map_err(failed)?;
        let (reader, mut writer) = socket.split();
        let all_sent = Notify::new();
        let send = async { self.tx.copy_from(reader).await.map(|()| all_sent.notify_one()) };
        let receive = async {
            while let Some(data) = self.rx.data().await? {
                // A peer that has stopped reading may still have sent a response, so this does not end the other direction.
                if let Err(e) = writer.write_all(&data).await {
                    return Ok(Err(e));
                }
            }
            let closed = writer.shutdown().await;
            // The stream can still fail. The other end then discards its input, so sending does not notice.
            tokio::select! {
                biased;
                () = all_sent.notified() => Ok::<_, Status>(closed),
                frame = self.rx.next() => Err(frame.err().unwrap_or_else(unexpected_frame)),
            }
        };
        let ((), written) = tokio::try_join!(send, receive)?;
        written.map_err(failed)?;
        #[allow(deprecated, reason = "only a linger time blocks, and this turns lingering off")]
        let restored = socket.set_linger(None);
        restored.map_err(failed)
    }

    /// Sends the result, and discards input until the peer has dropped its end. Closing first could reset the call before the result is read.
    pub async fn finish(self, result: Result<StreamEnd, Status>) {
        let Self { tx, mut rx } = self;
        let discard = async { while let Some(Ok(_)) = rx.frames.next().await {} };
        let send = async {
            tx.end(result).await;
            std::future::pending::<()>().await;
        };
        // The result is queued even if the input has already failed.
        tokio::select! { biased; () = send => {}, () = discard => {} }
    }
}

/// Once bulk data flows, makes glibc reuse the buffers of frames instead of returning each to the kernel, which costs a page fault per 4 KiB.
/// It keeps up to twice the size of the largest block that was freed (mallopt(3), "dynamic mmap threshold").
fn prepare_allocator_for(data: &Bytes) {
    const KEPT_BLOCK_BYTES: usize = 16 * CHUNK_BYTES;
    static ONCE: Once = Once::new();
    if data.len() >= CHUNK_BYTES {
        ONCE.call_once(|| drop(std::hint::black_box(Vec::<u8>::with_capacity(KEPT_BLOCK_BYTES))));
    }
}

fn queue() -> (StreamSender, RequestFrames) {
    let (sender, receiver) = mpsc::channel(QUEUED_FRAMES);
    (StreamSender { queue: sender, read_bytes: CHUNK_BYTES, is_padded: false }, ReceiverStream::new(receiver))
}

/// Sending fails once the peer has gone. The receiving half then has the reason.
#[derive(Clone)]
pub struct StreamSender {
    queue: mpsc::Sender<StreamFrame>,
    /// The most that [`Self::copy_from`] reads at once.
    read_bytes: usize,
    is_padded: bool,
}

impl StreamSender {
    /// Makes [`Self::copy_from`] send frames of at most [`SMALL_CHUNK_BYTES`].
    pub fn use_small_chunks(&mut self) {
        self.read_bytes = SMALL_CHUNK_BYTES;
    }

    /// The most that a sender should read from its source at once.
    pub fn read_bytes(&self) -> usize {
        self.read_bytes
    }

    pub async fn send(&self, frame: Frame) -> Result<(), Status> {
        let mut frame = StreamFrame { kind: Some(frame), padding: Bytes::new() };
        if self.is_padded {
            let missing = MIN_FRAME_BYTES.saturating_sub(frame.encoded_len());
            frame.padding = Bytes::from_static(&[0; MIN_FRAME_BYTES]).slice(..missing);
        }
        self.queue.send(frame).await.map_err(|_| broken())
    }

    /// Sends data of any length, in frames of at most [`CHUNK_BYTES`].
    pub async fn data(&self, mut data: Bytes) -> Result<(), Status> {
        prepare_allocator_for(&data);
        while !data.is_empty() {
            self.send(Frame::Data(data.split_to(data.len().min(CHUNK_BYTES)))).await?;
        }
        Ok(())
    }

    /// Sends a message as one `data` frame. It must be smaller than [`crate::MAX_MESSAGE_BYTES`].
    pub async fn message(&self, message: &impl prost::Message) -> Result<(), Status> {
        self.send(Frame::Data(message.encode_to_vec().into())).await
    }

    pub async fn eof(&self) -> Result<(), Status> {
        self.send(Frame::Eof(StreamEof {})).await
    }

    /// Sends everything that `source` has, and then `eof`.
    pub async fn copy_from(&self, mut source: impl AsyncRead + Unpin) -> Result<(), Status> {
        let mut buffer = BytesMut::new();
        loop {
            if buffer.capacity() < self.read_bytes / 4 {
                buffer.reserve(self.read_bytes);
            }
            match source.read_buf(&mut (&mut buffer).limit(self.read_bytes)).await {
                Ok(0) => return self.eof().await,
                Ok(_) => {}
                Err(e) => return Err(Status::aborted(e.to_string())),
            }
            self.send(Frame::Data(buffer.split().freeze())).await?;
        }
    }

    /// Sends the last frame, unless the peer has gone.
    pub async fn end(&self, result: Result<StreamEnd, Status>) {
        let end = result.unwrap_or_else(|status| StreamEnd {
            code: status.code().into(),
            error: status.message().to_owned(),
            ..StreamEnd::default()
        });
        let _ = self.send(Frame::End(end)).await;
    }

    /// Returns when no frame is queued, or the peer has gone.
    pub async fn drained(&self) {
        drop(self.queue.reserve_many(QUEUED_FRAMES).await);
    }

    /// Returns when the peer has gone.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }
}

/// Canceling a wait for the next frame loses nothing.
pub struct StreamReceiver {
    frames: Pin<Box<Peekable<ResponseFrames>>>,
    /// Includes a sender, so that the call stays open for a client that only reads.
    held: Vec<Box<dyn Send>>,
    is_broken: bool,
}

impl StreamReceiver {
    /// The next frame. A failed operation and a broken stream are errors, so [`Frame::End`] means success.
    pub async fn next(&mut self) -> Result<Frame, Status> {
        match self.frames.next().await {
            Some(Ok(StreamFrame { kind: Some(Frame::End(end)), .. })) if end.code != 0 => {
                Err(Status::new(Code::from(end.code), end.error))
            }
            Some(Ok(StreamFrame { kind: Some(Frame::Data(data)), .. })) => {
                prepare_allocator_for(&data);
                Ok(Frame::Data(data))
            }
            Some(Ok(frame)) => frame.kind.ok_or_else(unexpected_frame),
            // Only a transport error has a source.
            Some(Err(status)) if std::error::Error::source(&status).is_none() => Err(status),
            Some(Err(_)) | None => {
                self.is_broken = true;
                Err(broken())
            }
        }
    }

    /// Receives one frame, and keeps it for [`Self::next`].
    pub async fn read_ahead(&mut self) -> Infallible {
        let _ = self.frames.as_mut().peek().await;
        std::future::pending().await
    }

    /// True if [`Self::next`] has failed because the peer is gone, and not with an error that the peer sent.
    pub fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// The next `data` frame; `None` at `eof` or at a successful `end`.
    pub async fn data(&mut self) -> Result<Option<Bytes>, Status> {
        match self.next().await? {
            Frame::Data(data) => Ok(Some(data)),
            Frame::Eof(_) | Frame::End(_) => Ok(None),
            _ => Err(unexpected_frame()),
        }
    }

    /// Like [`Self::data`], for what [`StreamSender::message`] sends.
    pub async fn message<M: prost::Message + Default>(&mut self) -> Result<Option<M>, Status> {
        let decoded = self.data().await?.map(M::decode).transpose();
        decoded.map_err(|e| Status::internal(format!("the stream has an invalid message: {e}")))
    }
}

pub fn broken() -> Status {
    Status::unavailable("the stream broke off before it was complete")
}

pub fn unexpected_frame() -> Status {
    Status::invalid_argument("the stream has a frame that its operation does not allow here")
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn only_a_successful_end_completes_a_stream() {
        for (result, expected) in [
            (Some(Ok(StreamEnd::default())), Ok(None)),
            (Some(Err(Status::not_found("gone"))), Err(Code::NotFound)),
            (None, Err(Code::Unavailable)),
        ] {
            let (mut client, node) = Stream::pair();
            node.tx.data("a".into()).await.unwrap();
            if let Some(result) = result {
                node.tx.end(result).await;
            }
            drop(node);
            assert_eq!(client.rx.data().await.unwrap().unwrap(), "a");
            assert_eq!(client.rx.data().await.map_err(|status| status.code()), expected);
        }
    }

    #[tokio::test]
    async fn failure_after_eof_ends_a_forwarded_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut client, node) = Stream::pair();
        node.tx.eof().await.unwrap();
        node.tx.end(Err(Status::aborted("broken pipe"))).await;
        let carrying = client.carry_tcp(listener.accept().await.unwrap().0);
        let result = tokio::time::timeout(std::time::Duration::from_secs(60), carrying).await.unwrap();
        assert_eq!(result.unwrap_err().code(), Code::Aborted);
    }

    #[tokio::test]
    async fn only_small_frames_are_padded() {
        let (server, mut sent) = Stream::accept(futures::stream::empty().boxed());
        for (length, is_padded) in [(1, true), (MIN_FRAME_BYTES, false)] {
            server.tx.data(vec![7; length].into()).await.unwrap();
            let frame = sent.next().await.unwrap().unwrap();
            assert!(prost::Message::encoded_len(&frame) >= MIN_FRAME_BYTES);
            assert_eq!(frame.padding.is_empty(), !is_padded);
        }
    }

    /// I18
    #[tokio::test]
    async fn sender_waits_for_a_peer_that_does_not_read() {
        let (client, _node) = Stream::pair();
        let data = vec![0; CHUNK_BYTES * QUEUED_FRAMES + 1];
        assert!(client.tx.data(data.into()).now_or_never().is_none());
    }
}
