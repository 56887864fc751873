//! Dials managers. Every connection to a manager's port 2377 is made here.
//!
//! With TLS 1.3 the client finishes the handshake before the server has checked the client's certificate. A
//! rejection would then only show on the first RPC, with varying status codes. The dialer therefore waits for
//! the server's first bytes (its HTTP/2 settings) before it returns a channel. If a channel later fails to
//! reconnect, the `DialError` is in the source chain of the failed RPC's `Status`: see
//! `DialError::find`.

mod address;
pub mod admission;
mod classify;
mod connect;
mod error;

pub use address::{Address, AddressError};
pub use connect::{CONNECT_DEADLINE, probe};
pub use error::{DialError, DialErrorKind};

use crate::credentials::Credentials;
use crate::listen::{BULK_WINDOW, STREAM_WINDOW, TRANSFER_PING_TIMEOUT, TRANSFER_WINDOW, client_endpoint};
use crate::tls;
use crate::user::UserIdentity;
use connect::{ClientMode, ExpectedPeer, Traffic, open};
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::NodeId;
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
        channel_for(addr.parse()?, mode, ExpectedPeer::Manager, Traffic::ManyStreams).await
    }

    /// Opens a connection for one image or volume, to the manager `node` or else to any.
    pub async fn for_transfer(&self, addr: Address, node: Option<NodeId>) -> Result<Channel, DialError> {
        let mode = ClientMode::Member(self.credentials.clone());
        channel_for(addr, mode, node.map_or(ExpectedPeer::Manager, ExpectedPeer::Node), Traffic::Transfer)
            .await
    }

    /// Connects to the manager `node` and no other. Takes 5 s at most.
    pub async fn to_node(&self, addr: impl Into<Address>, node: NodeId) -> Result<Channel, DialError> {
        self.channel(addr.into(), ExpectedPeer::Node(node)).await
    }

    /// Like [`Self::to_node`], for Raft.
    pub async fn for_replication(&self, addr: Address, node: NodeId) -> Result<Channel, DialError> {
        let mode = ClientMode::Member(self.credentials.clone());
        channel_for(addr, mode, ExpectedPeer::Node(node), Traffic::Replication).await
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
        channel(addr.parse()?, self.client_mode()?, ExpectedPeer::Manager).await
    }

    /// Like [`Self::channel`], for one image or volume.
    pub async fn transfer_channel(&self, addr: &str) -> Result<Channel, DialError> {
        channel_for(addr.parse()?, self.client_mode()?, ExpectedPeer::Manager, Traffic::Transfer).await
    }

    fn client_mode(&self) -> Result<ClientMode, DialError> {
        let config = tls::user(self).map_err(|e| DialError::Tls { why: e.to_string() })?;
        Ok(ClientMode::User { expires_ms: self.user().expires_ms, config: Arc::new(config) })
    }
}

async fn channel(
    address: Address,
    mode: ClientMode,
    expected_peer: ExpectedPeer,
) -> Result<Channel, DialError> {
    channel_for(address, mode, expected_peer, Traffic::Requests).await
}

async fn channel_for(
    address: Address,
    mode: ClientMode,
    expected_peer: ExpectedPeer,
    traffic: Traffic,
) -> Result<Channel, DialError> {
    let target = Arc::new((address, mode, expected_peer));
    let connector = {
        let target = target.clone();
        tower::service_fn(move |_: Uri| {
            let target = target.clone();
            async move {
                let (address, mode, expected_peer) = &*target;
                open(address, mode, expected_peer, traffic).await.map(TokioIo::new)
            }
        })
    };
    let (window, ping_timeout) = match traffic {
        Traffic::Requests => (BULK_WINDOW, KEEP_ALIVE_TIMEOUT),
        Traffic::ManyStreams => (STREAM_WINDOW, KEEP_ALIVE_TIMEOUT),
        Traffic::Replication => (BULK_WINDOW, TRANSFER_PING_TIMEOUT),
        Traffic::Transfer => (TRANSFER_WINDOW, TRANSFER_PING_TIMEOUT),
    };
    // The connector knows the real address and the expected server.
    let endpoint = client_endpoint("http://manager.swarm")
        .initial_stream_window_size(window)
        .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true);
    let (address, ..) = &*target;
    endpoint.connect_with_connector(connector).await.map_err(|error| match DialError::find(&error) {
        Some(found) => found.clone(),
        None => DialError::Protocol { addr: address.to_string(), why: error.to_string() },
    })
}
