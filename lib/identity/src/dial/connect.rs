//! Opens one connection: name lookup, TCP, TLS and the server's first bytes, all within one deadline.

use super::address::{Address, Host};
use super::classify::DialContext;
use super::error::DialError;
use crate::credentials::Credentials;
use crate::names::{MANAGER_NAME, node_name};
use crate::tls;
use crate::token::CaDigest;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::NodeId;
use tokio::io::AsyncBufReadExt;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Longest time until a connection is usable.
pub const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// The maximum number of addresses of one hostname that are tried.
const MAX_ADDRESSES: usize = 8;

pub(super) enum ClientMode {
    Member(Credentials),
    /// For a node whose certificate expired.
    WithoutCertificate(Credentials),
    Joiner {
        digest: CaDigest,
        config: Arc<ClientConfig>,
    },
    User {
        expires_ms: u64,
        config: Arc<ClientConfig>,
    },
}

pub(super) enum ExpectedPeer {
    Manager,
    Node(NodeId),
}

/// Selects a connection's HTTP/2 windows, which are fixed once it is open.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Traffic {
    Requests,
    ManyStreams,
    /// Raft's messages. A ping may wait behind a snapshot, and Raft has deadlines of its own.
    Replication,
    /// One image or volume.
    Transfer,
}

/// The result of a TLS handshake that did not fail.
enum Handshake<S> {
    Accepted(S),
    NoHttp2,
}

/// Checks that something listens at `addr`: connects by TCP and closes the connection.
pub async fn probe(addr: &Address) -> Result<(), DialError> {
    connect_tcp(addr, Instant::now() + CONNECT_DEADLINE).await.map(drop)
}

pub(super) async fn open(
    address: &Address,
    mode: &ClientMode,
    expected_peer: &ExpectedPeer,
    traffic: Traffic,
) -> Result<TlsStream<TcpStream>, DialError> {
    let deadline = Instant::now() + CONNECT_DEADLINE;
    let mut config = client_config(mode)?;
    if traffic == Traffic::Transfer {
        Arc::make_mut(&mut config).alpn_protocols.insert(0, tls::ALPN_TRANSFER.to_vec());
    }
    let name = server_name(expected_peer)?;
    let tcp = connect_tcp(address, deadline).await?;
    let dial = DialContext { addr: address.to_string(), mode, expected_peer };
    let handshake = async {
        let mut stream = TlsConnector::from(config).connect(name, tcp).await?;
        let (_, session) = stream.get_ref();
        if !matches!(session.alpn_protocol(), Some(tls::ALPN | tls::ALPN_TRANSFER)) {
            return Ok(Handshake::NoHttp2);
        }
        // Only the server's first bytes show that it has accepted our certificate: see the documentation of `dial`.
        if stream.fill_buf().await?.is_empty() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
        }
        Ok(Handshake::Accepted(stream))
    };
    match timeout_at(deadline, handshake).await {
        Err(_) => Err(DialError::Silent { addr: dial.addr, after_ms: CONNECT_DEADLINE.as_millis() as u64 }),
        Ok(Err(error)) => Err(dial.classify(&error)),
        Ok(Ok(Handshake::NoHttp2)) => {
            Err(DialError::Protocol { addr: dial.addr, why: "it does not offer HTTP/2 (ALPN h2)".to_owned() })
        }
        Ok(Ok(Handshake::Accepted(stream))) => Ok(stream),
    }
}

/// Called for each connection, so that a channel reconnects with the current credentials.
fn client_config(mode: &ClientMode) -> Result<Arc<ClientConfig>, DialError> {
    match mode {
        ClientMode::Joiner { config, .. } => Ok(config.clone()),
        ClientMode::WithoutCertificate(credentials) => Ok(credentials.config_without_certificate()),
        ClientMode::Member(credentials) => {
            check_not_expired(credentials.validity().until_ms)?;
            Ok(credentials.member_config())
        }
        ClientMode::User { expires_ms, config } => {
            check_not_expired(*expires_ms)?;
            Ok(config.clone())
        }
    }
}

fn check_not_expired(until_ms: u64) -> Result<(), DialError> {
    let now_ms = swarm_os::now_ms();
    match now_ms.checked_sub(until_ms) {
        Some(since_ms) => Err(DialError::OwnExpired { since_s: since_ms / 1_000 }),
        None => Ok(()),
    }
}

fn server_name(expected_peer: &ExpectedPeer) -> Result<ServerName<'static>, DialError> {
    let name = match expected_peer {
        ExpectedPeer::Manager => MANAGER_NAME.to_owned(),
        ExpectedPeer::Node(node) => node_name(*node),
    };
    ServerName::try_from(name).map_err(|e| DialError::Tls { why: e.to_string() })
}

async fn connect_tcp(address: &Address, deadline: Instant) -> Result<TcpStream, DialError> {
    let addrs = resolve(address, deadline).await?;
    let mut last_failure = None;
    for (tried, addr) in addrs.iter().enumerate() {
        // An address that does not respond must leave time for the next ones.
        let left = deadline.saturating_duration_since(Instant::now());
        let share = left / u32::try_from(addrs.len() - tried).unwrap_or(1);
        match timeout_at(Instant::now() + share, TcpStream::connect(addr)).await {
            Ok(Ok(stream)) => {
                // Small requests are sent at once. If the kernel refuses the option, they are only slower.
                let _ = stream.set_nodelay(true);
                return Ok(stream);
            }
            Ok(Err(error)) => last_failure = Some((addr, describe_tcp_error(&error))),
            Err(_) => {
                let seconds = share.as_secs_f64().round().max(1.0);
                last_failure = Some((addr, format!("no response within {seconds} s")));
            }
        }
    }
    // `resolve` returns at least one address, so there is a failure.
    let (last_tried, why) = last_failure.map(|(addr, why)| (addr.to_string(), why)).unwrap_or_default();
    let given = address.to_string();
    // A hostname is shown with the IP address that was tried last.
    let addr = if last_tried == given { given } else { format!("{given} ({last_tried})") };
    Err(DialError::Unreachable { addr, why })
}

/// If the connection is refused, the host is up but nothing listens on the port. The host may be a worker.
fn describe_tcp_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            "nothing listens there; use the address of a running manager (port 2377 by default)".to_owned()
        }
        _ => error.to_string(),
    }
}

async fn resolve(address: &Address, deadline: Instant) -> Result<Vec<SocketAddr>, DialError> {
    let name = match &address.host {
        Host::Ip(ip) => return Ok(vec![SocketAddr::new(*ip, address.port)]),
        Host::Name(name) => name,
    };
    let failed = |why: String| DialError::NotResolvable { name: name.clone(), why };
    let found = match timeout_at(deadline, lookup_host((name.as_str(), address.port))).await {
        Err(_) => return Err(failed("the DNS lookup timed out".to_owned())),
        Ok(Err(error)) => return Err(failed(error.to_string())),
        Ok(Ok(found)) => found.take(MAX_ADDRESSES).collect::<Vec<_>>(),
    };
    if found.is_empty() { Err(failed("it has no address".to_owned())) } else { Ok(found) }
}
