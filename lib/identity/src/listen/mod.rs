//! Accepts connections on a manager's TCP port 2377, and limits how many there are.
//!
//! Unauthenticated clients (those without a certificate) are accepted because joining nodes have no
//! certificate yet. All other clients are called members here: nodes and users. Their certificate must be issued by our
//! CA for our cluster. Each handshake runs in its own task with a deadline, so slow callers delay nobody.
//!
//! The manager decides what callers may do.

mod accept;
mod conn;
mod deadline;
mod limits;
mod pending;
mod port;
mod receive_limiter;
mod registry;
mod serve;
mod server;
mod turns;
mod unauthenticated_service;

pub use accept::pause_after;
pub use conn::{Conn, ConnectedPeer};
pub use deadline::ConnectionDeadline;
pub use limits::{Cap, Limits, counted_address};
pub use pending::{PendingConnection, PendingConnections};
pub use port::{bind_port, bind_port_when_possible};
pub use receive_limiter::ReceiveRate;
pub use registry::{Connections, OpenCounts};
pub use serve::{ServeError, Served, serve};
pub(crate) use server::TRANSFER_PING_TIMEOUT;
pub use server::{
    BULK_WINDOW, MAX_BROKEN_STREAMS, MAX_HEADER_BYTES, MAX_RESETS, MAX_STREAMS, STREAM_WINDOW,
    TRANSFER_WINDOW, UNAUTHENTICATED_BYTES, UNAUTHENTICATED_STREAMS, client_endpoint, local_server,
};

use crate::credentials::Credentials;
use accept::{Handshaker, Queues};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_util::task::AbortOnDropHandle;

/// The maximum number of accepted connections that wait to be served. Members and unauthenticated clients have separate queues.
const WAITING_CONNECTIONS: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error(
        "address {addr} is in use by another process; stop it, or choose another port with `--listen-addr`"
    )]
    InUse { addr: SocketAddr },
    #[error("{addr} is not an address of this host; choose one with `--listen-addr`")]
    NotLocal { addr: SocketAddr },
    #[error("not permitted to listen on {addr}: ports below 1024 need CAP_NET_BIND_SERVICE")]
    NotPermitted { addr: SocketAddr },
    #[error("could not listen on {addr}: {source}")]
    Other { addr: SocketAddr, source: io::Error },
}

/// A port that does not accept connections yet.
pub struct Listener {
    /// `None` if the port could not be bound yet. It is then bound as soon as possible.
    tcp: Option<TcpListener>,
    local: SocketAddr,
    handshaker: Arc<Handshaker>,
}

impl Listener {
    /// New connections always use the current credentials.
    pub async fn bind(
        addr: SocketAddr,
        credentials: Credentials,
        limits: Limits,
    ) -> Result<Self, ListenError> {
        let tcp = bind_port(addr).await.map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => ListenError::InUse { addr },
            io::ErrorKind::AddrNotAvailable => ListenError::NotLocal { addr },
            io::ErrorKind::PermissionDenied => ListenError::NotPermitted { addr },
            _ => ListenError::Other { addr, source },
        })?;
        let local = tcp.local_addr().map_err(|source| ListenError::Other { addr, source })?;
        Ok(Self { tcp: Some(tcp), local, handshaker: Arc::new(Handshaker::new(credentials, limits)) })
    }

    /// Like `bind`, but if the port cannot be bound, that is tried again while the listener is served.
    pub async fn bind_now_or_later(addr: SocketAddr, credentials: Credentials, limits: Limits) -> Self {
        match Self::bind(addr, credentials.clone(), limits).await {
            Ok(listener) => listener,
            Err(_) => {
                let handshaker = Arc::new(Handshaker::new(credentials, limits));
                Self { tcp: None, local: addr, handshaker }
            }
        }
    }

    pub fn is_bound(&self) -> bool {
        self.tcp.is_some()
    }

    /// The address in use. If port 0 was requested, this has the port that the kernel chose.
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Counts and closes connections. Can be used after the listener was consumed.
    pub fn connections(&self) -> Connections {
        self.handshaker.connections.clone()
    }

    /// Accepts connections on the current runtime until the stream of members is dropped. The servers must
    /// speak only HTTP/2 (tonic's default), because dialing nodes wait for the server's HTTP/2 settings.
    pub(super) fn incoming(self) -> Incoming {
        let (to_members, members) = mpsc::channel(WAITING_CONNECTIONS);
        let (to_unauthenticated, unauthenticated) = mpsc::channel(WAITING_CONNECTIONS);
        let (to_bulk, bulk) = mpsc::channel(WAITING_CONNECTIONS);
        let (to_transfers, transfers) = mpsc::channel(WAITING_CONNECTIONS);
        let queues = Queues {
            members: to_members,
            bulk: to_bulk,
            transfers: to_transfers,
            unauthenticated: to_unauthenticated,
        };
        let (bound, addr) = (self.tcp, self.local);
        let accepting = async move {
            let tcp = match bound {
                Some(tcp) => tcp,
                None => bind_port_when_possible(addr, "cluster management").await,
            };
            accept::accept(tcp, self.handshaker, queues).await;
        };
        let task = AbortOnDropHandle::new(tokio::spawn(accepting));
        Incoming {
            members: ConnectionQueue { received: members, _accepting: Some(task) },
            bulk: ConnectionQueue { received: bulk, _accepting: None },
            transfers: ConnectionQueue { received: transfers, _accepting: None },
            unauthenticated: ConnectionQueue { received: unauthenticated, _accepting: None },
        }
    }
}

/// Connections that finished their handshake.
pub(super) struct Incoming {
    pub(super) members: ConnectionQueue,
    pub(super) bulk: ConnectionQueue,
    pub(super) transfers: ConnectionQueue,
    pub(super) unauthenticated: ConnectionQueue,
}

/// Connections of members or of unauthenticated clients. Never yields an error.
pub(super) struct ConnectionQueue {
    received: mpsc::Receiver<Conn>,
    _accepting: Option<AbortOnDropHandle<()>>,
}

impl Stream for ConnectionQueue {
    type Item = io::Result<Conn>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.received.poll_recv(cx).map(|conn| conn.map(Ok))
    }
}
