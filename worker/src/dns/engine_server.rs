//! Forwards queries to the container engine's name server inside a container's namespace.

use super::engine;
use super::message::{Transport, failure, no_such_name};
use super::pool::QuerySocket;
use super::server::ADDRESS;
use super::upstream::exchange;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_kernel::has_foreign_links;
use swarm_netns::NetNs;
use tokio::sync::Semaphore;

/// Queries at a time. Docker before release 23 drops some if there are a hundred or more. So further queries wait here.
const MAX_QUERIES: usize = 96;
/// How long to wait for the engine's answer. The engine itself waits four seconds for each of up to three servers.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(13);

pub(crate) struct EngineServer {
    netns: NetNs,
    free_slots: Semaphore,
}

impl EngineServer {
    pub(super) fn new(netns: NetNs) -> Self {
        Self { netns, free_slots: Semaphore::new(MAX_QUERIES) }
    }

    /// Answers one query. `leads_outside` is true if one of our networks in the container leads to the external network.
    pub(super) async fn ask(
        &self,
        query: &[u8],
        transport: Transport,
        leads_outside: bool,
    ) -> Option<Vec<u8>> {
        let asking = async {
            let _slot = self.free_slots.acquire().await.map_err(io::Error::other)?;
            if leads_outside || self.is_on_engine_network().await? {
                self.exchange(query, transport).await.map(Some)
            } else {
                Ok::<_, io::Error>(no_such_name(query))
            }
        };
        match tokio::time::timeout(RESPONSE_DEADLINE, asking).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => failure(query),
        }
    }

    /// True if the container is also on a network of its engine.
    ///
    /// Engines forward names even for a container without external access (CVE-2024-29018). So the queries of a
    /// container that is only on our internal networks are not passed to its engine. If the container is also on a
    /// network of its engine, its queries are passed on, because the engine knows the names on that network, and
    /// whether it leads to the external network.
    async fn is_on_engine_network(&self) -> io::Result<bool> {
        let result = self.netns.run_async(has_foreign_links).await.map_err(io::Error::other)?;
        result.map_err(io::Error::other)
    }

    async fn exchange(&self, query: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
        let server = SocketAddr::from(ADDRESS);
        if transport == Transport::Tcp
            && let Ok(stream) = engine::tcp(&self.netns).await?.connect(server).await
            && let Ok(answer) = exchange(stream, query).await
        {
            return Ok(answer);
        }
        let socket = engine::udp(&self.netns).await?;
        socket.connect(server).await?;
        QuerySocket::new(socket).ask(query).await
    }
}
