//! The socket for Docker's clients: answers the swarm's part of Docker's Engine API from the cluster, and passes everything else on to the
//! host's engine.
//!
//! `route` decides who answers. The modules beside it translate between Docker's objects and the cluster's, without any I/O.
//! The modules in `handlers` call the cluster and the engine.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::unreachable))]
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::string_slice))]

mod answer;
mod asked;
mod attachments;
mod authority;
mod body;
mod calls;
mod connection;
mod engine;
mod error;
mod events;
mod files;
mod filter;
mod handlers;
mod head;
mod logs;
#[cfg(test)]
mod mock;
mod moment;
mod networks;
mod nodes;
mod relay;
mod route;
mod service_networks;
mod services;
mod standing;
mod swarm;
mod tasks;
mod version;

pub use calls::LocalCalls;
pub use engine::is_same_file;

use connection::Connections;
use engine::HostEngine;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The most open connections. Each container in the foreground and each `docker events` keeps one.
const MAX_CONNECTIONS: usize = 4_096;
/// The pause after a connection could not be accepted.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub struct DockerApiConfig {
    /// The socket that is served.
    pub socket: PathBuf,
    /// The host's engine; `None` if it is not to be used.
    pub engine: Option<PathBuf>,
    /// The socket of our network plugin.
    pub plugin: PathBuf,
}

/// Serves the socket until `stop` is cancelled.
pub async fn serve(
    listener: UnixListener,
    config: DockerApiConfig,
    calls: LocalCalls,
    stop: CancellationToken,
) {
    let engine = Arc::new(HostEngine::new(config.engine, config.socket));
    let connections = Arc::new(Connections { calls, engine, plugin: config.plugin });
    let (slots, tasks) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), TaskTracker::new());
    while let Some(Ok(slot)) = stop.run_until_cancelled(slots.clone().acquire_owned()).await {
        let Some(accepted) = stop.run_until_cancelled(listener.accept()).await else { break };
        let client = match accepted {
            Ok((client, _)) => client,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection of a Docker client");
                tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
                continue;
            }
        };
        let (connections, stop) = (connections.clone(), stop.clone());
        tasks.spawn(async move {
            stop.run_until_cancelled(connections.serve(client)).await;
            drop(slot);
        });
    }
    tasks.close();
    tasks.wait().await;
}
