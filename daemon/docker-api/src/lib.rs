//! The Docker API socket: serves the swarm endpoints of the Engine API from the cluster, and relays everything else to the
//! host's engine.
//!
//! `route` decides which of the two handles a request. The modules beside it translate between Docker's objects and the cluster's, without any I/O.
//! The modules in `handlers` call the cluster and the engine.
//!
//! Entry points:
//!
//! - `route.rs`, `handlers/`: the path of a request
//! - `remote/`: `docker exec`, `cp` and others across nodes
//! - `read_only.rs`: the read-only socket

mod accept;
mod arrivals;
mod attachments;
mod authority;
mod body;
mod calls;
mod catalog;
mod connection;
mod engine;
mod error;
mod event_format;
mod events;
mod filter;
mod handlers;
mod head;
mod json_array;
mod logs;
#[cfg(test)]
mod mock;
mod network_status;
mod networks;
mod node_role;
mod nodes;
mod read_only;
mod relay;
mod remote;
mod request;
mod response;
mod route;
mod scheduled_jobs;
mod secrets_and_configs;
mod service_networks;
mod services;
mod swarm;
mod tasks;
mod timestamp;
mod version;
mod wording;

pub use calls::LocalCalls;
pub use catalog::Catalog;
pub use engine::is_same_file;
pub use read_only::serve_read_only;
pub use remote::TaskAudit;

use accept::accept;
use arrivals::MAX_CONNECTIONS;
use connection::{Connections, reject};
use engine::HostEngine;
use error::ApiError;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::UnixListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

#[derive(Debug, Clone)]
pub struct DockerApiConfig {
    /// The socket that is served.
    pub socket: PathBuf,
    /// The host's engine; `None` if it is disabled.
    pub engine: Option<PathBuf>,
    /// The socket of our network plugin.
    pub plugin: PathBuf,
}

/// Serves the socket until `stop` is canceled.
pub async fn serve(
    listener: UnixListener,
    config: DockerApiConfig,
    calls: LocalCalls,
    audit: TaskAudit,
    stop: CancellationToken,
) {
    let engine = Arc::new(HostEngine::new(config.engine, config.socket));
    let connections = Arc::new(Connections::new(calls, engine, config.plugin, Some(audit)));
    let (slots, tasks) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), TaskTracker::new());
    while let Some(client) = stop.run_until_cancelled(accept(&listener)).await {
        let has_room = slots.available_permits() > 0 || connections.arrivals.evict_oldest();
        if !has_room {
            let full =
                format!("the Docker API socket has reached its limit of {MAX_CONNECTIONS} open connections");
            reject(client, &ApiError::unavailable(full)).await;
            continue;
        }
        let Some(Ok(slot)) = stop.run_until_cancelled(slots.clone().acquire_owned()).await else { break };
        let (arrival, connections, stop) = (connections.arrivals.add(), connections.clone(), stop.clone());
        tasks.spawn(async move {
            stop.run_until_cancelled(connections.serve(client, arrival)).await;
            drop(slot);
        });
    }
    tasks.close();
    tasks.wait().await;
}
