//! HTTP/2 limits of our servers and clients.

use std::time::Duration;
use tonic::transport::{Endpoint, Server};

/// Open streams on one connection. More are rejected, and well-behaved clients wait.
pub const MAX_STREAMS: u32 = 1_024;
/// Streams of a connection that the client canceled before they were handled. A client may cancel all its
/// requests if responses are slow. The default of 20 would then close the connection with all its other
/// streams.
pub const MAX_RESETS: usize = MAX_STREAMS as usize;
/// Streams of a connection that the server ended because of protocol errors.
pub const MAX_BROKEN_STREAMS: usize = 128;
/// Size of a request's headers: the method's path and some metadata.
pub const MAX_HEADER_BYTES: u32 = 16 * 1_024;
/// Bytes that a client can send on one stream before the server reads them.
pub const STREAM_WINDOW: u32 = 256 * 1_024;
/// The same for responses, and for requests on a bulk connection.
pub const BULK_WINDOW: u32 = 1 << 20;
/// The same in both directions of a transfer connection, which carries one image or volume. It exceeds the 4 MiB that Linux lets a TCP
/// sender have in flight by default, so TCP sets the pace.
pub const TRANSFER_WINDOW: u32 = 16 << 20;
/// Together, their windows are smaller than those of an ordinary connection.
const TRANSFER_STREAMS: u32 = 4;
/// On a slow link, a ping waits behind the data in flight.
pub(crate) const TRANSFER_PING_TIMEOUT: Duration = Duration::from_secs(35);
/// Holds the windows of all streams, so that those that nobody reads cannot stall the others.
const CONNECTION_WINDOW: u32 = BULK_WINDOW * MAX_STREAMS;
/// Large frames save system calls on bulk data.
const MAX_FRAME_BYTES: u32 = 512 * 1_024;
/// Open streams of an unauthenticated client, which needs only a few requests to get a certificate.
pub const UNAUTHENTICATED_STREAMS: u32 = 4;
/// Size of an unauthenticated client's request: a token, a signing request, an expired certificate, labels.
pub const UNAUTHENTICATED_BYTES: usize = 32 * 1_024;
/// Bytes an unauthenticated client can send before they are read. HTTP/2 allows no smaller window for a connection.
const UNAUTHENTICATED_WINDOW: u32 = 65_535;
const UNAUTHENTICATED_FRAME_BYTES: u32 = 16 * 1_024;
const UNAUTHENTICATED_RESETS: usize = 16;
const UNAUTHENTICATED_HEADER_BYTES: u32 = 8 * 1_024;
/// A lost or unresponsive peer is noticed after the sum of these two times.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A client with the flow control of our servers. `uri` only sets the header `:authority`.
pub fn client_endpoint(uri: &'static str) -> Endpoint {
    Endpoint::from_static(uri)
        .initial_stream_window_size(BULK_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME_BYTES)
}

/// A server for the local socket. It has no keepalive, because its clients may be stopped (Ctrl-Z) for any
/// time.
pub fn local_server() -> Server {
    Server::builder()
        .max_concurrent_streams(MAX_STREAMS)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME_BYTES)
        .http2_max_pending_accept_reset_streams(Some(MAX_RESETS))
        .http2_max_local_error_reset_streams(Some(MAX_BROKEN_STREAMS))
        .http2_max_header_list_size(MAX_HEADER_BYTES)
}

/// A server for members.
pub fn server() -> Server {
    local_server()
        .http2_keepalive_interval(Some(KEEP_ALIVE_EVERY))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
}

/// A server for the connections that [`super::Conn::is_bulk`] selects.
pub fn bulk_server() -> Server {
    server().initial_stream_window_size(BULK_WINDOW)
}

/// A server for the connections that [`super::ConnectedPeer::is_transfer`] selects.
pub fn transfer_server() -> Server {
    server()
        .max_concurrent_streams(TRANSFER_STREAMS)
        .initial_stream_window_size(TRANSFER_WINDOW)
        .initial_connection_window_size(TRANSFER_WINDOW * TRANSFER_STREAMS)
        .http2_keepalive_timeout(Some(TRANSFER_PING_TIMEOUT))
}

/// A server for unauthenticated clients.
pub fn unauthenticated_server() -> Server {
    server()
        .max_concurrent_streams(UNAUTHENTICATED_STREAMS)
        .max_frame_size(UNAUTHENTICATED_FRAME_BYTES)
        .initial_stream_window_size(UNAUTHENTICATED_WINDOW)
        .initial_connection_window_size(UNAUTHENTICATED_WINDOW)
        .http2_max_pending_accept_reset_streams(Some(UNAUTHENTICATED_RESETS))
        .http2_max_local_error_reset_streams(Some(UNAUTHENTICATED_RESETS))
        .http2_max_header_list_size(UNAUTHENTICATED_HEADER_BYTES)
}
