//! The bounds of the proxy's queues and waits.

use std::time::Duration;

/// This limit applies to requests and responses, in both versions of HTTP.
pub const MAX_HEAD_BYTES: u32 = 64 * 1024;
/// In an HTTP/1 head.
pub const MAX_FIELDS: usize = 1_000;
/// An HTTP/1 connection buffers this much in each direction. A head must fit.
pub const MAX_BUFFER_BYTES: usize = MAX_HEAD_BYTES as usize;
/// This limit applies to each HTTP/2 connection, with a client or a task.
pub const MAX_STREAMS: u32 = 128;
/// The bytes that wait for the peer of an HTTP/2 stream.
pub const STREAM_BUFFER_BYTES: usize = 32 * 1024;

/// The bytes that a peer may send ahead in HTTP/2. A stream gets only a part, so that a task that does not read stops no other upload.
pub struct Windows {
    pub stream: u32,
    pub connection: u32,
}

pub const FIRST_WINDOWS: Windows = Windows { stream: 256 << 10, connection: 960 << 10 };
/// For a client with a large upload, which advances by one window per round trip.
pub const WIDE_WINDOWS: Windows = Windows { stream: 2 << 20, connection: 7 << 20 };
/// For such a client while `Limits::max_wide_connections` others have the wide windows.
pub const MEDIUM_WINDOWS: Windows = Windows { stream: 768 << 10, ..FIRST_WINDOWS };

/// The bounds that tests shorten.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The client connections of all listeners count toward this limit.
    pub max_connections: usize,
    /// This many get `WIDE_WINDOWS`. The windows of a full proxy then add up to less than 1 MiB per connection.
    pub max_wide_connections: usize,
    /// In flight from one IPv4 address or IPv6 /64, unless that is a trusted proxy. One client must not take all connections to a task.
    pub max_client_requests: u32,
    /// A route holds at most this many requests while no task accepts them.
    pub max_held_requests: usize,
    /// Each connection checks its deadlines at this interval, so that a request needs no timer.
    pub tick: Duration,
    /// For the TLS handshake, or for the first byte without TLS.
    pub handshake: Duration,
    /// For the head of a request.
    pub head: Duration,
    /// Between requests. It is longer than the 60 seconds of common load balancers, so that they close first.
    pub idle: Duration,
    /// Replaces `idle` during a drain.
    pub drain_idle: Duration,
    /// For a client that stops sending a body or reading a response.
    pub stall: Duration,
    /// A closing connection discards input for this long, because a reset could destroy the response.
    pub linger: Duration,
    /// A request waits this long for a task.
    pub hold: Duration,
    /// For connecting to one task.
    pub connect: Duration,
    /// For an idle connection to a task. Some servers close theirs after two seconds.
    pub reuse: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_connections: 10_000,
            max_wide_connections: 100,
            max_client_requests: 5_000,
            max_held_requests: 4_096,
            tick: Duration::from_secs(1),
            handshake: Duration::from_secs(10),
            head: Duration::from_secs(20),
            idle: Duration::from_secs(75),
            drain_idle: Duration::from_secs(5),
            stall: Duration::from_secs(60),
            linger: Duration::from_secs(5),
            hold: Duration::from_secs(10),
            connect: Duration::from_secs(1),
            reuse: Duration::from_secs(1),
        }
    }
}
