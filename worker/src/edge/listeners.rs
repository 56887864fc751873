//! Opens the proxy's listeners in the host's network namespace.

use nix::sys::socket::{setsockopt, sockopt};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use swarm_proxy::control::{Listeners, ProxySetup};
use tokio::net::TcpSocket;

/// Connections wait here while a crashed proxy is replaced. The kernel lowers this to `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

/// Shares the sockets of `current` whose ports are still wanted, so that they refuse no connection. The error is a sentence.
pub(super) fn open(setup: ProxySetup, current: Option<&Listeners>) -> Result<Listeners, String> {
    let on_port = |port: u16| share_or_listen(port, current).map_err(|error| describe(port, &error));
    Ok(Listeners { http: on_port(setup.http_port)?, https: on_port(setup.https_port)? })
}

fn share_or_listen(port: u16, current: Option<&Listeners>) -> io::Result<TcpListener> {
    let mut open = current.into_iter().flat_map(|both| [&both.http, &both.https]);
    if let Some(same) = open.find(|listener| listener.local_addr().is_ok_and(|at| at.port() == port)) {
        return same.try_clone();
    }
    match listen(Ipv6Addr::UNSPECIFIED.into(), port) {
        // The host has no IPv6.
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => listen(Ipv4Addr::UNSPECIFIED.into(), port),
        result => result,
    }
}

fn listen(ip: IpAddr, port: u16) -> io::Result<TcpListener> {
    let socket = if ip.is_ipv6() { TcpSocket::new_v6()? } else { TcpSocket::new_v4()? };
    if ip.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::new(ip, port))?;
    socket.listen(BACKLOG)?.into_std()
}

fn describe(port: u16, error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::AddrInUse {
        format!("another program listens on TCP port {port}")
    } else {
        format!("cannot listen on TCP port {port}: {error}")
    }
}
