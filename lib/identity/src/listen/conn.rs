//! One accepted connection, as the HTTP/2 server uses it.

use super::deadline::ConnectionDeadline;
use super::limits::ConnectionPermit;
use super::receive_limiter::ReceiveLimiter;
use super::registry::RegisteredConnection;
use crate::names::MANAGER_NAME;
use crate::peer::{Peer, UserPeer};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::Connected;

/// The other side of a connection. Handlers get it by `request.extensions().get::<ConnectedPeer>()`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectedPeer {
    pub addr: SocketAddr,
    /// The calling node. `None` for users and unauthenticated clients.
    pub peer: Option<Peer>,
    /// The calling user.
    pub user: Option<UserPeer>,
    /// A node or user has asked for a transfer connection, whose streams have the [`super::TRANSFER_WINDOW`].
    pub is_transfer: bool,
}

impl ConnectedPeer {
    /// Returns whether the caller showed no certificate.
    pub fn is_unauthenticated(&self) -> bool {
        self.peer.is_none() && self.user.is_none()
    }
}

/// A connection after its handshake. Reading fails after this side has closed the connection, or when its
/// deadline has passed. The deadline is the expiry of a member's certificate, and the end of
/// `Limits::unauthenticated_lifetime` for unauthenticated clients. A caller that does not begin to speak HTTP/2 has a shorter
/// deadline.
pub struct Conn {
    io: TlsStream<TcpStream>,
    caller: ConnectedPeer,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
    state: ConnectionState,
    /// Runs while a caller has to wait because it sent too much.
    pause: Option<Pin<Box<Sleep>>>,
}

/// The state of an open connection.
pub(super) struct ConnectionState {
    pub(super) registered: RegisteredConnection,
    pub(super) _permit: ConnectionPermit,
    pub(super) deadline: ConnectionDeadline,
    /// `None` if the caller can send any amount.
    pub(super) receive_limiter: Option<ReceiveLimiter>,
}

impl Conn {
    pub(super) fn new(io: TlsStream<TcpStream>, caller: ConnectedPeer, state: ConnectionState) -> Self {
        let cut = Box::pin(state.registered.cut.child_token().cancelled_owned());
        Self { io, caller, cut, state, pause: None }
    }

    pub fn caller(&self) -> &ConnectedPeer {
        &self.caller
    }

    /// True if a node has dialed this manager by its node ID, as it does for Raft and for bulk streams. Such a connection gets a
    /// larger flow control window. HTTP/2 fixes the window before the first request, so only the handshake can select it.
    pub(super) fn is_bulk(&self) -> bool {
        let (_, session) = self.io.get_ref();
        self.caller.peer.is_some() && session.server_name().is_some_and(|name| name != MANAGER_NAME)
    }

    /// Fails if this side has closed the connection or its deadline has passed. Either wakes the task.
    fn check_open(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if Future::poll(self.cut.as_mut(), cx).is_ready() {
            return Err(aborted("the connection was closed locally"));
        }
        if self.state.deadline.poll_expired(cx).is_ready() {
            return Err(aborted("the connection reached its time limit"));
        }
        Ok(())
    }

    /// HTTP/2 stops reading while it cannot send a control frame. A blocked write must therefore fail too, or
    /// a caller that does not read would keep its connection.
    fn check_blocked<T>(&mut self, cx: &mut Context<'_>, write: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if write.is_pending() {
            self.check_open(cx)?;
        }
        write
    }

    /// Ready when more bytes may be read. While nothing is read, TCP makes the caller wait.
    fn poll_may_read(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(limiter) = &mut self.state.receive_limiter else { return Poll::Ready(()) };
        while !limiter.allows_read(Instant::now()) {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep_until(limiter.next_check())));
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }

    fn count_received(&mut self, bytes: usize) {
        self.state.deadline.count_received(bytes);
        if let Some(limiter) = &mut self.state.receive_limiter {
            limiter.record_read(bytes);
        }
    }
}

impl Connected for Conn {
    type ConnectInfo = ConnectedPeer;

    fn connect_info(&self) -> ConnectedPeer {
        self.caller.clone()
    }
}

fn aborted(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, why)
}

impl AsyncRead for Conn {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        ready!(self.poll_may_read(cx));
        let before = buf.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        self.count_received(buf.filled().len().saturating_sub(before));
        read
    }
}

impl AsyncWrite for Conn {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let write = Pin::new(&mut self.io).poll_write(cx, buf);
        self.check_blocked(cx, write)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write = Pin::new(&mut self.io).poll_write_vectored(cx, bufs);
        self.check_blocked(cx, write)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let write = Pin::new(&mut self.io).poll_flush(cx);
        self.check_blocked(cx, write)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let write = Pin::new(&mut self.io).poll_shutdown(cx);
        self.check_blocked(cx, write)
    }
}
