//! Serves one connection of a client, from the handshake to the close.

mod admission;
mod download;
mod session;
mod socket;
mod watchdog;

pub use admission::{Admission, Slot};

use crate::activity::Activity;
use crate::limits::{
    Limits, MAX_BUFFER_BYTES, MAX_HEAD_BYTES, MAX_STREAMS, STREAM_BUFFER_BYTES, STREAM_WINDOW_BYTES,
};
use crate::routes::Routes;
use crate::tcp;
use crate::tls::{ALPN_HTTP2, Certificates};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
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
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use watchdog::Watchdog;

/// A connection fails if the client acknowledges nothing for this long.
const MAX_SILENCE: Duration = Duration::from_secs(90);
/// The bytes that a client may send ahead on all streams of an HTTP/2 connection.
const CONNECTION_WINDOW_BYTES: u32 = 4 * STREAM_WINDOW_BYTES;
/// A client that speaks HTTP/2 without TLS begins with this.
const HTTP2_PREFACE: [u8; 4] = *b"PRI ";

/// The state that all connections read.
pub struct Shared {
    pub limits: Limits,
    pub routes: Routes,
    pub certificates: Arc<Certificates>,
    pub draining: AtomicBool,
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
        Box::pin(serve_http2(&session, transport)).await;
    } else {
        Box::pin(serve_http1(&session, transport)).await;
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

async fn serve_http2(session: &Arc<Session>, mut transport: Transport) {
    let mut connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEAD_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(STREAM_BUFFER_BYTES)
        // hyper moves each future several times before it spawns it.
        .serve_connection(
            TokioIo::new(&mut transport),
            service_fn(|request| Box::pin(session.respond(request))),
        );
    let watchdog = Watchdog::new(&session.shared, &session.activity, true);
    let ended = watchdog.run(&mut connection, http2::Connection::graceful_shutdown).await;
    drop(connection);
    if matches!(ended, Some(Ok(()))) {
        // The client sends window updates for as long as it reads the responses from the kernel's buffers.
        let _ = timeout(session.shared.limits.stall, linger(transport)).await;
    }
}

async fn serve_http1(session: &Arc<Session>, transport: Transport) {
    let mut connection = http1::Builder::new()
        .half_close(true)
        .header_read_timeout(None)
        .max_buf_size(MAX_BUFFER_BYTES)
        .max_header_size(MAX_HEAD_BYTES as usize)
        .serve_connection(TokioIo::new(transport), service_fn(|request| session.respond(request)));
    let watchdog = Watchdog::new(&session.shared, &session.activity, false);
    let ended = watchdog.run(&mut connection, http1::Connection::graceful_shutdown).await;
    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    let (transport, tunnel) = (io.into_inner(), session.tunnel.lock().take());
    // hyper has responded to a head that it could not parse.
    let has_responded = ended.is_some_and(|result| result.err().is_none_or(|error| error.is_parse()));
    match tunnel {
        Some(tunnel) if has_responded => Box::pin(tunnel.run(transport, read_buf)).await,
        None if has_responded => drop(timeout(session.shared.limits.linger, linger(transport)).await),
        // An HTTP/1.0 client would take an orderly close for the end of the response.
        _ if session.is_http10.load(Ordering::Relaxed) => drop(tcp::reset_on_close(&into_stream(transport))),
        _ => {}
    }
}

/// Discards input until the client closes. Input for a closed socket causes a reset, which destroys the rest of the output.
async fn linger(mut transport: Transport) -> io::Result<u64> {
    // hyper omits this after a request with an `Upgrade` field.
    transport.shutdown().await?;
    tokio::io::copy(&mut into_stream(transport), &mut tokio::io::sink()).await
}

fn into_stream(transport: Transport) -> TcpStream {
    match transport {
        Either::Left(socket) => socket.stream,
        Either::Right(tls) => tls.into_inner().0.stream,
    }
}
