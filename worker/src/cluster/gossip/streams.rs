//! Gossip over TCP streams on port 7946. Each frame is preceded by its length. The number of streams is limited, in total and for each
//! address, and so is the time that a stream may take. A peer that is not a member gets no answer. The frames themselves are handled by
//! `LocalMember`.

use super::Liveness;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_gossip::frame::{MAX_DATAGRAM, MAX_STREAM_FRAME};
use swarm_gossip::{Exchange, Number};
use swarm_identity::{Cap, PendingConnections};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The maximum number of streams that others may have open here.
const MAX_ACCEPTED: usize = 32;
/// The maximum number of connections, also of unauthenticated clients. Above the limit, a new one replaces the oldest that has not
/// sent a valid frame yet. So unauthenticated clients can displace each other, but not members.
const MAX_CONNECTIONS: Cap = Cap { total: 256, per_address: 4 };
/// The maximum number of streams that are opened from here at a time. Further ones are left out, until gossip asks for
/// a stream again.
const MAX_OPENED: usize = 4;
/// The pause between two accepted connections, so that nobody can keep this host busy by connecting.
const ACCEPT_PAUSE: Duration = Duration::from_millis(1);
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
/// The longest wait for a whole frame.
const FRAME_DEADLINE: Duration = Duration::from_secs(3);
/// The longest time that a stream may stay open.
const DEADLINE: Duration = Duration::from_secs(10);
/// The maximum number of frames that may wait for the member.
pub(super) const MAX_WAITING: usize = 16;

/// A request of a stream to the member. If the answer is `None`, the stream is closed.
pub(super) enum StreamRequest {
    /// This host has opened the stream, and it is connected.
    Opened {
        with: Number,
        reply: oneshot::Sender<Option<StreamReply>>,
    },
    Frame {
        exchange: Option<Exchange>,
        frame: Vec<u8>,
        reply: oneshot::Sender<Option<StreamReply>>,
    },
}

/// The frames to send, and how the next frame is to be handled, if one is expected.
#[derive(Default)]
pub(super) struct StreamReply {
    pub frames: Vec<Vec<u8>>,
    pub next: Option<Exchange>,
}

#[derive(Clone)]
pub(super) struct Streams {
    requests: mpsc::Sender<StreamRequest>,
    opened: Arc<Semaphore>,
    stop: CancellationToken,
}

impl Streams {
    pub(super) fn new(requests: mpsc::Sender<StreamRequest>, stop: CancellationToken) -> Self {
        Self { requests, opened: Arc::new(Semaphore::new(MAX_OPENED)), stop }
    }

    /// Opens a stream, unless `MAX_OPENED` are open.
    pub(super) fn open(&self, with: Number, to: SocketAddr) {
        let Ok(permit) = self.opened.clone().try_acquire_owned() else { return };
        let streams = self.clone();
        tokio::spawn(async move {
            let _permit = permit;
            let exchanging = async {
                let mut stream = timeout(CONNECT_DEADLINE, TcpStream::connect(to)).await.ok()?.ok()?;
                let first = ask(&streams.requests, |reply| StreamRequest::Opened { with, reply }).await?;
                timeout(DEADLINE, streams.exchange_frames(&mut stream, first)).await.ok()
            };
            streams.stop.run_until_cancelled(exchanging).await;
        });
    }

    /// Accepts streams until the worker stops.
    pub(super) async fn accept(self, listener: TcpListener, liveness: Arc<Liveness>) {
        let connections = PendingConnections::new(MAX_CONNECTIONS);
        let accept_permits = Arc::new(Semaphore::new(MAX_ACCEPTED));
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.stop.cancelled() => return,
            };
            let Ok((mut stream, from)) = accepted else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if let Ok(payload) = swarm_netns::largest_payload(&stream) {
                liveness.contacts.note_announced(from.ip().to_canonical(), payload);
            }
            // Members may share a /64, so each address counts for itself.
            let Some(slot) = connections.try_enter(from.ip().to_canonical()) else { continue };
            let (streams, accept_permits) = (self.clone(), accept_permits.clone());
            tokio::spawn(async move {
                let reading = timeout(FRAME_DEADLINE, read(&mut stream, MAX_DATAGRAM));
                // Give up if the worker stops, a newer connection takes the slot, the deadline passes, or the read fails.
                let first_frame = streams.stop.run_until_cancelled(slot.ended.run_until_cancelled(reading));
                let Some(Some(Ok(Ok(frame)))) = first_frame.await else { return };
                let Some(turn) =
                    ask(&streams.requests, |reply| StreamRequest::Frame { exchange: None, frame, reply })
                        .await
                else {
                    return;
                };
                // The frame was valid, so the peer is a member. Newer connections no longer replace this one.
                slot.spare(true);
                let Ok(_permit) = accept_permits.try_acquire_owned() else { return };
                let exchanging = timeout(DEADLINE, streams.exchange_frames(&mut stream, turn));
                streams.stop.run_until_cancelled(exchanging).await;
            });
            sleep(ACCEPT_PAUSE).await;
        }
    }

    /// Sends and receives frames in turn until both sides have sent everything. Errors are ignored, because a later
    /// stream exchanges the same notifications.
    async fn exchange_frames(&self, stream: &mut TcpStream, mut turn: StreamReply) {
        let _ = stream.set_nodelay(true);
        while send(stream, &turn.frames).await.is_ok() {
            let Some(expected) = turn.next.take() else { break };
            let Ok(Ok(frame)) = timeout(FRAME_DEADLINE, read(stream, MAX_STREAM_FRAME)).await else { return };
            let exchange = Some(expected);
            match ask(&self.requests, |reply| StreamRequest::Frame { exchange, frame, reply }).await {
                Some(next) => turn = next,
                None => return,
            }
        }
        let _ = stream.shutdown().await;
    }
}

async fn ask(
    requests: &mpsc::Sender<StreamRequest>,
    request: impl FnOnce(oneshot::Sender<Option<StreamReply>>) -> StreamRequest,
) -> Option<StreamReply> {
    let (reply, answer) = oneshot::channel();
    requests.send(request(reply)).await.ok()?;
    answer.await.ok().flatten()
}

async fn send(stream: &mut TcpStream, frames: &[Vec<u8>]) -> io::Result<()> {
    for frame in frames {
        let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
        let write = async {
            stream.write_all(&length.to_be_bytes()).await?;
            stream.write_all(frame).await
        };
        timeout(FRAME_DEADLINE, write).await??;
    }
    Ok(())
}

async fn read(stream: &mut TcpStream, max_bytes: usize) -> io::Result<Vec<u8>> {
    let length = usize::try_from(stream.read_u32().await?).map_err(io::Error::other)?;
    if length > max_bytes {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; length];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}
