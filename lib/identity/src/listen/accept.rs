//! Accepts connections, does their TLS handshakes and checks the client's certificate.

use super::conn::{Conn, ConnectedPeer, ConnectionState};
use super::deadline::ConnectionDeadline;
use super::limits::{Limits, counted_address};
use super::pending::PendingConnection;
use super::receive_limiter::{ReceiveLimiter, ReceiveRate};
use super::registry::Connections;
use super::turns::Turns;
use crate::credentials::Credentials;
use crate::peer::{CertificateHolder, PeerError};
use crate::tls::ALPN_TRANSFER;
use nix::errno::Errno;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use swarm_model::{ClusterId, doubled};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// A user's connection outlives the certificate by this time, in which the manager rejects its calls and says why.
const EXPIRED_USER_NOTICE: Duration = Duration::from_secs(5);

/// The state that all handshakes share.
pub(super) struct Handshaker {
    credentials: Credentials,
    pub(super) deadline: Duration,
    unauthenticated_lifetime: Duration,
    unauthenticated_rate: ReceiveRate,
    turns: Turns,
    pub(super) connections: Connections,
}

/// Connections after their handshake, waiting to be served. Members are all callers with a certificate: nodes and
/// users.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) members: mpsc::Sender<Conn>,
    pub(super) bulk: mpsc::Sender<Conn>,
    pub(super) transfers: mpsc::Sender<Conn>,
    pub(super) unauthenticated: mpsc::Sender<Conn>,
}

/// Why a connection is closed without being served.
#[derive(Debug, thiserror::Error)]
enum AcceptError {
    #[error("the handshake timed out")]
    Slow,
    /// Nodes connect like this to find out whether the port is open.
    #[error("the client disconnected without sending anything")]
    Left,
    #[error("the handshake failed: {0}")]
    Handshake(#[from] io::Error),
    #[error("the certificate has no valid identity: {0}")]
    Subject(#[from] PeerError),
    #[error("the certificate is for cluster {0}")]
    Cluster(ClusterId),
    #[error("evicted by a newer handshake")]
    Displaced,
    #[error("too many connections are open")]
    Full,
    #[error("the server has stopped")]
    Closed,
}

impl Handshaker {
    pub(super) fn new(credentials: Credentials, limits: Limits) -> Self {
        let connections = Connections::new(&limits);
        let Limits { handshake_deadline: deadline, unauthenticated_lifetime, unauthenticated_rate, .. } =
            limits;
        Self {
            credentials,
            deadline,
            unauthenticated_lifetime,
            unauthenticated_rate,
            turns: Turns::new(),
            connections,
        }
    }

    async fn handshake(
        &self,
        (tcp, addr): (TcpStream, SocketAddr),
        is_spared: &AtomicBool,
    ) -> Result<Conn, AcceptError> {
        // Small responses are sent at once. If the kernel refuses the option, they are only slower.
        let _ = tcp.set_nodelay(true);
        let acceptor = TlsAcceptor::from(self.credentials.server_config());
        let handshake = async {
            match tcp.peek(&mut [0]).await {
                Ok(0) | Err(_) => Err(AcceptError::Left),
                Ok(_) => Ok(self.turns.run(is_spared, acceptor.accept(tcp)).await?),
            }
        };
        let io = timeout(self.deadline, handshake).await.map_err(|_| AcceptError::Slow)??;
        let holder = self.certificate_holder(&io)?;
        let connection_limiter =
            if holder.is_some() { &self.connections.members } else { &self.connections.unauthenticated };
        let permit = connection_limiter.enter(addr.ip()).ok_or(AcceptError::Full)?;
        let remaining_lifetime = self.remaining_lifetime(holder.as_ref());
        let receive_limiter =
            holder.is_none().then(|| ReceiveLimiter::new(self.unauthenticated_rate, Instant::now()));
        let is_transfer = holder.is_some() && io.get_ref().1.alpn_protocol() == Some(ALPN_TRANSFER);
        let (peer, user) = match holder {
            None => (None, None),
            Some(CertificateHolder::Node(peer)) => (Some(peer), None),
            Some(CertificateHolder::User(user)) => (None, Some(user)),
        };
        let registered = self
            .connections
            .register(peer.as_ref().map(|p| p.node), user.as_ref().map(|u| u.user))
            .ok_or(AcceptError::Full)?;
        let state = ConnectionState {
            registered,
            _permit: permit,
            deadline: ConnectionDeadline::new(self.deadline, Some(remaining_lifetime)),
            receive_limiter,
        };
        Ok(Conn::new(io, ConnectedPeer { addr, peer, user, is_transfer }, state))
    }

    /// How long a connection may stay open: until the client's certificate expires, or a fixed time if it has none.
    fn remaining_lifetime(&self, holder: Option<&CertificateHolder>) -> Duration {
        let Some(holder) = holder else { return self.unauthenticated_lifetime };
        let notice = match holder {
            CertificateHolder::User(_) => EXPIRED_USER_NOTICE,
            CertificateHolder::Node(_) => Duration::ZERO,
        };
        let until = Duration::from_millis(holder.expires_ms()) + notice;
        until.saturating_sub(swarm_os::since_epoch())
    }

    /// Reads the client's certificate, if it sent one. The handshake has checked that our CA issued it.
    fn certificate_holder(
        &self,
        io: &TlsStream<TcpStream>,
    ) -> Result<Option<CertificateHolder>, AcceptError> {
        let (_, session) = io.get_ref();
        let Some(leaf) = session.peer_certificates().and_then(|chain| chain.first()) else {
            return Ok(None);
        };
        let holder = CertificateHolder::from_der(leaf)?;
        if holder.cluster() != self.credentials.peer().cluster {
            return Err(AcceptError::Cluster(holder.cluster()));
        }
        Ok(Some(holder))
    }

    async fn accept_and_queue(
        &self,
        accepted: (TcpStream, SocketAddr),
        is_spared: &AtomicBool,
        queues: &Queues,
    ) -> Result<(), AcceptError> {
        let conn = self.handshake(accepted, is_spared).await?;
        let queue = if conn.caller().is_unauthenticated() {
            &queues.unauthenticated
        } else if conn.caller().is_transfer {
            &queues.transfers
        } else if conn.is_bulk() {
            &queues.bulk
        } else {
            &queues.members
        };
        match timeout(self.deadline, queue.send(conn)).await {
            Err(_) => Err(AcceptError::Full),
            Ok(Err(_)) => Err(AcceptError::Closed),
            Ok(Ok(())) => Ok(()),
        }
    }
}

/// Runs until the connections are no longer served.
pub(super) async fn accept(tcp: TcpListener, handshaker: Arc<Handshaker>, queues: Queues) {
    let mut failures = 0;
    loop {
        let accepted = tokio::select! {
            () = queues.members.closed() => return,
            accepted = tcp.accept() => accepted,
        };
        match accepted {
            Ok((stream, addr)) => {
                failures = 0;
                let slot = handshaker.connections.handshakes.enter(counted_address(addr.ip()));
                spawn_handshake(handshaker.clone(), (stream, addr), slot, queues.clone());
            }
            Err(error) => {
                let pause = pause_after(&error, failures);
                failures = failures.saturating_add(1);
                tracing::warn!(%error, ?pause, "could not accept a connection");
                tokio::time::sleep(pause).await;
            }
        }
    }
}

fn spawn_handshake(
    handshaker: Arc<Handshaker>,
    (stream, addr): (TcpStream, SocketAddr),
    slot: PendingConnection<IpAddr>,
    queues: Queues,
) {
    tokio::spawn(async move {
        // `Turns::run` sets `is_spared` while the handshake waits for CPU time. That delay is not the client's fault, so it is evicted last.
        let accepting = handshaker.accept_and_queue((stream, addr), &slot.is_spared, &queues);
        let result = slot.ended.run_until_cancelled(accepting).await;
        let result = result.unwrap_or(Err(AcceptError::Displaced));
        if !matches!(result, Err(AcceptError::Left)) {
            handshaker.connections.count_handshake(result.is_ok());
        }
        if let Err(why) = result {
            tracing::debug!(%addr, %why, "rejected a connection");
        }
    });
}

/// How long to wait after a failed accept. Errors of a single connection need no pause. If the process or the
/// host has run out of a resource, accept fails again at once, and without a pause the loop would use the
/// whole CPU.
pub fn pause_after(error: &io::Error, failures: u32) -> Duration {
    const OUT_OF_RESOURCES: [Errno; 4] = [Errno::EMFILE, Errno::ENFILE, Errno::ENOBUFS, Errno::ENOMEM];
    const FIRST_PAUSE: Duration = Duration::from_millis(10);
    const MAX_PAUSE: Duration = Duration::from_millis(500);
    let errno = error.raw_os_error().map(Errno::from_raw);
    let concerns_one_connection = errno.is_some_and(|errno| !OUT_OF_RESOURCES.contains(&errno));
    if concerns_one_connection {
        return Duration::ZERO;
    }
    doubled(FIRST_PAUSE, failures, MAX_PAUSE)
}

#[cfg(test)]
#[path = "accept_tests.rs"]
mod tests;
