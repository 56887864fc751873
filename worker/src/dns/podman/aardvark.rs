//! Forwards queries to aardvark-dns from inside a container, because the source address selects the container's `--dns` servers.

use crate::dns::message::{ClientQuery, Transport, failure};
use crate::dns::pool::QuerySocket;
use crate::dns::upstream::exchange;
use nix::sys::socket::{setsockopt, sockopt::Mark};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use swarm_netns::NetNs;
use swarm_overlay::engine_dns::OWN_QUERY_MARK;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::sync::Semaphore;

/// Queries at a time. Each has a socket of its own, so further queries wait.
const MAX_QUERIES: usize = 128;
/// aardvark-dns gives its servers five seconds in total, and then does not respond.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(6);
/// Our UDP queries come from the ports above this one, which the kernel does not assign to programs. Connection tracking remembers that
/// a flow was not redirected, so a program that got the same port later would reach aardvark-dns too.
const FIRST_SOURCE_PORT: u16 = 0xf000;
/// How many random source ports are tried.
const BIND_ATTEMPTS: usize = 16;

pub(crate) struct AardvarkClient {
    netns: NetNs,
    free_slots: Semaphore,
}

impl AardvarkClient {
    pub(crate) const PORT: u16 = 53;

    pub(crate) fn new(netns: NetNs) -> Self {
        Self { netns, free_slots: Semaphore::new(MAX_QUERIES) }
    }

    /// Returns the response of the server at `ip`, or SERVFAIL.
    pub(in crate::dns) async fn ask(&self, ip: IpAddr, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        let asking = self.exchange(SocketAddr::new(ip, Self::PORT), query);
        match tokio::time::timeout(RESPONSE_DEADLINE, asking).await {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(_)) | Err(_) => failure(query.bytes),
        }
    }

    async fn exchange(&self, server: SocketAddr, query: ClientQuery<'_>) -> io::Result<Vec<u8>> {
        let _slot = self.free_slots.acquire().await.map_err(io::Error::other)?;
        // Before release 1.12, aardvark-dns accepts no TCP connections.
        if query.transport == Transport::Tcp
            && let Ok(stream) = self.open(move || tcp(server)).await?.connect(server).await
        {
            return exchange(stream, query.bytes).await;
        }
        QuerySocket::new(self.open(move || udp(server)).await?).ask(query.bytes).await
    }

    async fn open<S: Send + 'static>(
        &self,
        open: impl FnOnce() -> io::Result<S> + Send + 'static,
    ) -> io::Result<S> {
        self.netns.run_async(open).await.map_err(io::Error::other)?
    }
}

fn tcp(server: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if server.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    setsockopt(&socket, Mark, &OWN_QUERY_MARK)?;
    Ok(socket)
}

fn udp(server: SocketAddr) -> io::Result<UdpSocket> {
    let any = if server.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    let random_source = || {
        let port = FIRST_SOURCE_PORT | u16::from_be_bytes(swarm_identity::random::bytes());
        SocketAddr::new(any, port)
    };
    let sources: [SocketAddr; BIND_ATTEMPTS] = std::array::from_fn(|_| random_source());
    let socket = std::net::UdpSocket::bind(sources.as_slice())?;
    setsockopt(&socket, Mark, &OWN_QUERY_MARK)?;
    socket.connect(server)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}
