//! Serves one connection of a client, from the handshake to the close.

mod admission;
mod download;
mod exchange;
mod hold;
mod http1;
mod http2;
mod report;
mod session;
mod socket;
mod watchdog;

pub use admission::{Admission, Slot};

use crate::activity::Activity;
use crate::limits::Limits;
use crate::routes::Routes;
use crate::tcp;
use crate::tls::{ALPN_HTTP2, Certificates, TlsAcceptor};
use session::Session;
use socket::ClientSocket;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_http::Client;
use swarm_model::Scheme;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::either::Either;

/// A connection fails if the client acknowledges nothing for this long.
const MAX_SILENCE: Duration = Duration::from_secs(90);
/// A client that speaks HTTP/2 without TLS begins with this.
const HTTP2_PREFACE: [u8; 4] = *b"PRI ";

/// The state that all connections read.
pub struct Shared {
    pub limits: Limits,
    pub routes: Routes,
    pub certificates: Arc<Certificates>,
    pub draining: AtomicBool,
    /// A permit for each HTTP/2 connection that may widen its windows.
    pub wide_windows: Semaphore,
}

impl Shared {
    fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }
}

pub struct Accepted {
    pub stream: TcpStream,
    pub address: IpAddr,
    /// `None` on the listener for plain HTTP.
    pub tls: Option<TlsAcceptor>,
}

type Transport = Either<ClientSocket, Box<tokio_rustls::server::TlsStream<ClientSocket>>>;

pub async fn serve(shared: Arc<Shared>, accepted: Accepted, activity: Arc<Activity>, _slot: Slot) {
    let Accepted { stream, address, tls } = accepted;
    let client = Client::new(address, if tls.is_some() { Scheme::Https } else { Scheme::Http });
    let socket = ClientSocket { stream, activity: activity.clone() };
    let handshake = Box::pin(timeout(shared.limits.handshake, handshake(socket, tls)));
    let Ok(Ok((transport, is_http2))) = handshake.await else { return };
    activity.expect_head();
    let server_name = match &transport {
        Either::Left(_) => None,
        Either::Right(tls) => tls.get_ref().1.server_name().map(|name| name.trim_end_matches('.').into()),
    };
    let (is_http10, tunnel) = Default::default();
    let session = Arc::new(Session { shared, activity, client, server_name, is_http10, tunnel });
    if is_http2 {
        Box::pin(http2::serve(&session, transport)).await;
    } else {
        Box::pin(http1::serve(&session, transport)).await;
    }
}

/// Also returns whether the client speaks HTTP/2.
async fn handshake(socket: ClientSocket, tls: Option<TlsAcceptor>) -> io::Result<(Transport, bool)> {
    tcp::configure(&socket.stream, MAX_SILENCE)?;
    let Some(acceptor) = tls else {
        let mut start = [0; HTTP2_PREFACE.len()];
        socket.stream.peek(&mut start).await?;
        return Ok((Either::Left(socket), start == HTTP2_PREFACE));
    };
    let stream = acceptor.accept(socket).await?;
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(ALPN_HTTP2);
    Ok((Either::Right(Box::new(stream)), is_http2))
}

/// Discards input until the client closes. Input for a closed socket causes a reset, which destroys the rest of the output.
async fn linger(mut transport: Transport) -> io::Result<u64> {
    transport.shutdown().await?;
    tokio::io::copy(&mut into_stream(transport), &mut tokio::io::sink()).await
}

fn into_stream(transport: Transport) -> TcpStream {
    match transport {
        Either::Left(socket) => socket.stream,
        Either::Right(tls) => tls.into_inner().0.stream,
    }
}
