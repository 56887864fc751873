//! Forwards queries to the container engine's name server inside a container's namespace.

use super::inside_client::{InsideClient, client_sockets};
use super::message::{ClientQuery, failure, no_such_name};
use super::server::ADDRESS;
use parking_lot::Mutex;
use std::io;
use std::net::UdpSocket;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::LinkReader;
use swarm_overlay::engine_dns::OWN_QUERY_SOURCE;
use tokio::sync::Semaphore;

/// Queries at a time. Docker before release 23 drops some if there are a hundred or more. So further queries wait here.
const MAX_QUERIES: usize = 96;
/// How long to wait for the engine's answer. The engine itself waits four seconds for each of up to three servers.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(13);

pub(crate) struct EngineServer {
    client: InsideClient,
    links: Mutex<LinkReader>,
    free_slots: Semaphore,
}

impl EngineServer {
    /// Opens the sockets for [`Self::new`]. Must run inside the namespace.
    pub(super) fn open() -> io::Result<[OwnedFd; 3]> {
        let [udp, tcp] = client_sockets(UdpSocket::bind((OWN_QUERY_SOURCE, 0))?, ADDRESS.into())?;
        Ok([udp, tcp, LinkReader::open()?])
    }

    pub(crate) fn new([udp, tcp, links]: [OwnedFd; 3]) -> Self {
        Self {
            client: InsideClient::new([udp, tcp], ADDRESS.into()),
            links: Mutex::new(LinkReader::new(links)),
            free_slots: Semaphore::new(MAX_QUERIES),
        }
    }

    /// Answers one query. `leads_outside` is true if one of our networks in the container leads to the external network.
    pub(super) async fn ask(
        self: &Arc<Self>,
        query: ClientQuery<'_>,
        leads_outside: bool,
    ) -> Option<Vec<u8>> {
        match tokio::time::timeout(RESPONSE_DEADLINE, self.exchange(query, leads_outside)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => failure(query.bytes),
        }
    }

    async fn exchange(
        self: &Arc<Self>,
        query: ClientQuery<'_>,
        leads_outside: bool,
    ) -> io::Result<Option<Vec<u8>>> {
        let _slot = self.free_slots.acquire().await.map_err(io::Error::other)?;
        if leads_outside || self.clone().is_on_engine_network().await? {
            self.client.ask(query).await.map(Some)
        } else {
            Ok(no_such_name(query.bytes))
        }
    }

    /// True if the container is also on a network of its engine.
    ///
    /// Engines forward names even for a container without external access (CVE-2024-29018). So the queries of a
    /// container that is only on our internal networks are not passed to its engine. If the container is also on a
    /// network of its engine, its queries are passed on, because the engine knows the names on that network, and
    /// whether it leads to the external network.
    async fn is_on_engine_network(self: Arc<Self>) -> io::Result<bool> {
        // The kernel responds only when no other program changes a link.
        let result = tokio::task::spawn_blocking(move || self.links.lock().has_foreign_links()).await?;
        result.map_err(io::Error::other)
    }
}
