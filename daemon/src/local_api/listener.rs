//! Accepts connections on the local socket, limits their number, and closes those that send nothing.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use swarm_identity::{Cap, ConnectionDeadline, PendingConnection, PendingConnections, pause_after};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::{Connected, UdsConnectInfo};

/// Limits for connections to the local socket.
#[derive(Clone, Copy)]
pub struct ConnectionLimits {
    /// Open connections at one time. Each `swarmctl run` in the foreground keeps one open. Above the limit, a new connection replaces the
    /// oldest on which nothing was sent.
    max_connections: usize,
    /// Time in which a client must send the first bytes of HTTP/2 after it has connected.
    first_bytes_within: Duration,
}

pub const LIMITS: ConnectionLimits =
    ConnectionLimits { max_connections: 2_048, first_bytes_within: Duration::from_secs(5) };
/// The maximum number of connections that are accepted but not yet served.
const QUEUED: usize = 16;

/// A connection to the local socket.
pub struct LocalConnection {
    io: UnixStream,
    first_bytes_timeout: ConnectionDeadline,
    slot: PendingConnection<()>,
    /// Ready when a newer connection has taken the slot.
    replaced: Pin<Box<WaitForCancellationFutureOwned>>,
}

/// Returns the accepted connections as a stream. Accepting ends when the stream is dropped.
pub fn accept_connections(
    socket: UnixListener,
    limits: ConnectionLimits,
) -> ReceiverStream<io::Result<LocalConnection>> {
    let (connections, received) = mpsc::channel(QUEUED);
    tokio::spawn(accept(socket, limits, connections));
    ReceiverStream::new(received)
}

async fn accept(
    socket: UnixListener,
    limits: ConnectionLimits,
    connections: mpsc::Sender<io::Result<LocalConnection>>,
) {
    let cap = Cap { total: limits.max_connections, per_address: limits.max_connections };
    let slots = PendingConnections::new(cap);
    let mut failures = 0;
    loop {
        let accepted = tokio::select! {
            () = connections.closed() => return,
            accepted = socket.accept() => accepted,
        };
        match accepted {
            Ok((io, _)) => {
                failures = 0;
                let Some(slot) = slots.try_enter(()) else {
                    tracing::warn!(
                        most = limits.max_connections,
                        "closed a connection to the local socket: too many are open"
                    );
                    continue;
                };
                let first_bytes_timeout = ConnectionDeadline::new(limits.first_bytes_within, None);
                let replaced = Box::pin(slot.ended.clone().cancelled_owned());
                let _ =
                    connections.send(Ok(LocalConnection { io, first_bytes_timeout, slot, replaced })).await;
            }
            Err(error) => {
                let pause = pause_after(&error, failures);
                failures = failures.saturating_add(1);
                tracing::warn!(%error, ?pause, "could not accept a connection to the local socket");
                tokio::time::sleep(pause).await;
            }
        }
    }
}

impl Connected for LocalConnection {
    type ConnectInfo = UdsConnectInfo;

    fn connect_info(&self) -> UdsConnectInfo {
        self.io.connect_info()
    }
}

impl AsyncRead for LocalConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first_bytes_timeout.poll_expired(cx).is_ready() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client sent nothing")));
        }
        if !self.first_bytes_timeout.is_met() && self.replaced.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "evicted by a newer connection",
            )));
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        self.first_bytes_timeout.count_received(buf.filled().len().saturating_sub(before));
        if self.first_bytes_timeout.is_met() {
            // The client has sent its first bytes, so newer connections no longer replace this one.
            self.slot.spare(true);
        }
        read
    }
}

impl AsyncWrite for LocalConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[path = "listener_tests.rs"]
mod tests;
