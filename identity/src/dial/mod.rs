//! Dials managers. Every connection to a manager's port 2377 is made here.
//!
//! With TLS 1.3 the client finishes the handshake before the server has checked the client's certificate. A
//! rejection would then only show on the first RPC, with varying status codes. The dialer therefore waits for
//! the server's first bytes (its HTTP/2 settings) before it returns a channel. If a channel later fails to
//! reconnect, the `DialError` is in the source chain of the failed RPC's `Status`: see
//! `DialError::of_status`.

mod address;
pub mod admission;
mod classify;
mod connect;
mod error;

pub use address::{Address, AddressError};
pub use connect::{CONNECT_DEADLINE, probe};
pub use error::{DialError, DialErrorKind};

use crate::credentials::Credentials;
use crate::listen::{BULK_WINDOW, STREAM_WINDOW, client_endpoint};
use crate::tls;
use crate::user::UserIdentity;
use connect::{ClientMode, ExpectedPeer, open};
use futures::future::select_ok;
use futures::{FutureExt, TryFutureExt};
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_model::NodeId;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Uri};

/// A lost connection is noticed after the sum of these two times, even without requests.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Dials managers with this node's certificate. Channels reconnect by themselves, with the current
/// credentials.
#[derive(Debug, Clone)]
pub struct Dialler {
    credentials: Credentials,
}

impl Dialler {
    pub fn new(credentials: Credentials) -> Self {
        Self { credentials }
    }

    /// Connects to any manager of our cluster at `addr` (`HOST:PORT`, `1.2.3.4:PORT`, `[v6]:PORT`). Takes 5 s
    /// at most.
    pub async fn to_manager(&self, addr: &str) -> Result<Channel, DialError> {
        self.channel(addr.parse()?, ExpectedPeer::Manager).await
    }

    /// Like [`Self::to_manager`], with the small receive window that suits many streams.
    pub async fn to_manager_for_streams(&self, addr: &str) -> Result<Channel, DialError> {
        let mode = ClientMode::Member(self.credentials.clone());
        channel_to(DialTarget::new(addr.parse()?, mode, ExpectedPeer::Manager), STREAM_WINDOW).await
    }

    /// Connects to the manager `node` and no other. Takes 5 s at most.
    pub async fn to_node(&self, addr: impl Into<Address>, node: NodeId) -> Result<Channel, DialError> {
        self.channel(addr.into(), ExpectedPeer::Node(node)).await
    }

    /// Connects to any manager of our cluster without a certificate, because ours expired.
    pub async fn to_manager_without_certificate(&self, addr: &str) -> Result<Channel, DialError> {
        channel(
            addr.parse()?,
            ClientMode::WithoutCertificate(self.credentials.clone()),
            ExpectedPeer::Manager,
        )
        .await
    }

    async fn channel(&self, address: Address, expected_peer: ExpectedPeer) -> Result<Channel, DialError> {
        channel(address, ClientMode::Member(self.credentials.clone()), expected_peer).await
    }
}

impl UserIdentity {
    /// Connects to a manager of the user's cluster at `addr` (`HOST:PORT`). Takes 5 s at most.
    pub async fn channel(&self, addr: &str) -> Result<Channel, DialError> {
        self.channel_with_fallbacks(addr, &[]).await
    }

    /// Like [`Self::channel`]. If that connection is lost, the channel reconnects to `addr` or one of `fallbacks`, whichever
    /// responds first.
    pub async fn channel_with_fallbacks(
        &self,
        addr: &str,
        fallbacks: &[String],
    ) -> Result<Channel, DialError> {
        let config = tls::user(self).map_err(|e| DialError::Tls { why: e.to_string() })?;
        let mode = ClientMode::User { expires_ms: self.user().expires_ms, config: Arc::new(config) };
        let mut target = DialTarget::new(addr.parse()?, mode, ExpectedPeer::Manager);
        // An invalid address gets its error when it is dialed itself, and must not block the others.
        target.fallbacks =
            fallbacks.iter().filter(|other| *other != addr).flat_map(|other| other.parse()).collect();
        channel_to(target, BULK_WINDOW).await
    }
}

/// What a channel connects to, each time that it needs a connection.
struct DialTarget {
    address: Address,
    fallbacks: Vec<Address>,
    mode: ClientMode,
    expected_peer: ExpectedPeer,
    was_dialed: AtomicBool,
}

impl DialTarget {
    fn new(address: Address, mode: ClientMode, expected_peer: ExpectedPeer) -> Self {
        Self { address, fallbacks: Vec::new(), mode, expected_peer, was_dialed: AtomicBool::new(false) }
    }

    async fn connect(self: Arc<Self>) -> Result<TlsStream<TcpStream>, DialError> {
        if !self.was_dialed.swap(true, Ordering::Relaxed) || self.fallbacks.is_empty() {
            return open(&self.address, &self.mode, &self.expected_peer).await;
        }
        let addresses = std::iter::once(&self.address).chain(&self.fallbacks);
        let attempts = addresses.map(|address| Box::pin(open(address, &self.mode, &self.expected_peer)));
        select_ok(attempts).await.map(|(stream, _slower)| stream)
    }
}

async fn channel(
    address: Address,
    mode: ClientMode,
    expected_peer: ExpectedPeer,
) -> Result<Channel, DialError> {
    channel_to(DialTarget::new(address, mode, expected_peer), BULK_WINDOW).await
}

async fn channel_to(target: DialTarget, window: u32) -> Result<Channel, DialError> {
    let address = target.address.clone();
    let target = Arc::new(target);
    let connector = tower::service_fn(move |_: Uri| target.clone().connect().map_ok(TokioIo::new).boxed());
    // The connector knows the real address and the expected server.
    let endpoint = client_endpoint("http://manager.swarm")
        .initial_stream_window_size(window)
        .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    endpoint.connect_with_connector(connector).await.map_err(|error| match DialError::find(&error) {
        Some(found) => found.clone(),
        None => DialError::Protocol { addr: address.to_string(), why: error.to_string() },
    })
}
