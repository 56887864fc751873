//! Forwards queries to aardvark-dns from inside a container, because the source address selects the container's `--dns` servers.

use crate::dns::inside_client::{InsideClient, client_sockets};
use crate::dns::message::{ClientQuery, failure};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Queries at a time. Further queries wait, so that all answers fit into the socket's buffer.
const MAX_QUERIES: usize = 128;
/// aardvark-dns gives its servers five seconds in total, and then does not respond.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(6);
/// Our UDP queries come from the ports above this one, which the kernel does not assign to programs. Connection tracking remembers that
/// a flow was not redirected, so a program that got the same port later would reach aardvark-dns too.
const FIRST_SOURCE_PORT: u16 = 0xf000;
/// How many random source ports are tried.
const BIND_ATTEMPTS: usize = 16;

pub(crate) struct AardvarkClient {
    client: InsideClient,
    free_slots: Semaphore,
}

impl AardvarkClient {
    pub(crate) const PORT: u16 = 53;

    /// Opens the sockets for [`Self::new`]. Must run inside the namespace.
    pub(crate) fn open(server: IpAddr) -> io::Result<[OwnedFd; 2]> {
        let any =
            if server.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
        let sources: [SocketAddr; BIND_ATTEMPTS] =
            std::array::from_fn(|_| SocketAddr::new(any, random_source_port()));
        client_sockets(UdpSocket::bind(sources.as_slice())?, SocketAddr::new(server, Self::PORT))
    }

    pub(crate) fn new(sockets: [OwnedFd; 2], server: IpAddr) -> Self {
        Self {
            client: InsideClient::new(sockets, SocketAddr::new(server, Self::PORT)),
            free_slots: Semaphore::new(MAX_QUERIES),
        }
    }

    /// Returns the server's response, or SERVFAIL.
    pub(in crate::dns) async fn ask(&self, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        match tokio::time::timeout(RESPONSE_DEADLINE, self.exchange(query)).await {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(_)) | Err(_) => failure(query.bytes),
        }
    }

    async fn exchange(&self, query: ClientQuery<'_>) -> io::Result<Vec<u8>> {
        let _slot = self.free_slots.acquire().await.map_err(io::Error::other)?;
        self.client.ask(query).await
    }
}

fn random_source_port() -> u16 {
    FIRST_SOURCE_PORT | u16::from_be_bytes(swarm_identity::random::bytes())
}
