//! Probes whether a host is alive by connecting to a TCP port. Its kernel responds, whatever the program behind the port does.

use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// TCP itself would repeat a lost packet only after a second.
const ATTEMPTS: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostResponse {
    /// If the program is frozen, the connection stays in its accept queue. A full queue makes the host silent.
    Accepted,
    /// Nothing listens on the port.
    Reset,
    /// An ICMP error arrived. It may be from a firewall or router on the way, so it says nothing about the host.
    Rejected,
    /// There is no route, or one that leads nowhere (`blackhole`, `prohibit`).
    NoRoute,
    Silent,
}

impl HostResponse {
    pub fn is_alive(self) -> bool {
        matches!(self, Self::Accepted | Self::Reset)
    }
}

/// Takes the whole `deadline` unless the host is alive, so that a brief routing error counts no more than a brief silence.
pub async fn probe_host(from: Option<IpAddr>, to: SocketAddr, deadline: Duration) -> HostResponse {
    connect_to_host(from, to, deadline).await.0
}

/// Like [`probe_host`], and also returns the connection if one was accepted.
pub async fn connect_to_host(
    from: Option<IpAddr>,
    to: SocketAddr,
    deadline: Duration,
) -> (HostResponse, Option<TcpStream>) {
    let end = Instant::now() + deadline;
    let mut attempts = JoinSet::new();
    for number in 0..ATTEMPTS {
        attempts.spawn(connect_after(deadline * number / (ATTEMPTS + 1), from, to));
    }
    let mut response = HostResponse::Silent;
    while let Ok(Some(Ok(result))) = timeout_at(end, attempts.join_next()).await {
        match result {
            Ok(Some(stream)) => return (HostResponse::Accepted, Some(stream)),
            Ok(None) => return (HostResponse::Reset, None),
            Err(error) => response = classify(&error),
        }
    }
    sleep_until(end).await;
    (response, None)
}

/// `None` if the host has reset the connection.
async fn connect_after(
    delay: Duration,
    from: Option<IpAddr>,
    to: SocketAddr,
) -> io::Result<Option<TcpStream>> {
    sleep(delay).await;
    let socket = socket_with_error_queue(to)?;
    if let Some(from) = from {
        socket.bind(SocketAddr::new(from, 0))?;
    }
    // A failed `connect` closes its descriptor.
    let duplicate = socket.as_fd().try_clone_to_owned()?;
    match socket.connect(to).await {
        // Closing with a reset leaves no state on this host.
        Ok(stream) => stream.set_zero_linger().map(|()| Some(stream)),
        Err(e) if e.kind() == ErrorKind::ConnectionRefused && !has_icmp_error(&duplicate) => Ok(None),
        Err(e) => Err(e),
    }
}

fn classify(error: &io::Error) -> HostResponse {
    match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable => HostResponse::Rejected,
        ErrorKind::NetworkUnreachable | ErrorKind::InvalidInput | ErrorKind::PermissionDenied => {
            HostResponse::NoRoute
        }
        _ => HostResponse::Silent,
    }
}

fn socket_with_error_queue(addr: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    match addr {
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?,
        SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?,
    }
    Ok(socket)
}

fn has_icmp_error(socket: &impl AsRawFd) -> bool {
    recv(socket.as_raw_fd(), &mut [0], MsgFlags::MSG_ERRQUEUE).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn host_responds_without_a_daemon_and_with_a_frozen_one() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let addr = socket.local_addr().unwrap();
        let deadline = Duration::from_secs(30);
        assert_eq!(probe_host(None, addr, deadline).await, HostResponse::Reset);
        let _never_accepts = socket.listen(1).unwrap();
        assert_eq!(probe_host(Some(addr.ip()), addr, deadline).await, HostResponse::Accepted);
    }
}
