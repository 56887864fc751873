//! Serves `swarmctl` on the local socket.

mod audit;
mod call_tasks;
mod forwarder;
mod info;
mod listener;
mod networks;
mod service;
pub mod socket;
mod streams;

use crate::daemon::Daemon;
pub use call_tasks::{CallTasks, STOP_DEADLINE};
use std::sync::Arc;
use swarm_proto::v1::local_server::LocalServer;
use swarm_proto::{MAX_MESSAGE_BYTES, MAX_WHOLE_BYTES};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

/// The services of the local socket.
pub fn calls(daemon: &Arc<Daemon>) -> CallTasks {
    let local = LocalServer::new(service::LocalService(daemon.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_WHOLE_BYTES);
    let forwarder = forwarder::ControlForwarder(daemon.clone());
    let streams =
        swarm_manager::MeteredStreams::new(streams::LocalStreams(daemon.clone()), MAX_MESSAGE_BYTES);
    CallTasks::new(Routes::new(local).add_service(forwarder).add_service(streams))
}

/// Answers calls until `stop` is canceled. `socket`: the task that binds the socket.
pub async fn serve(socket: JoinHandle<UnixListener>, calls: CallTasks, stop: CancellationToken) {
    let Some(Ok(socket)) = stop.run_until_cancelled(socket).await else { return };
    let callers = listener::accept_connections(socket, listener::LIMITS);
    // A caller that comes through ssh uploads one window per round trip.
    let server = swarm_identity::local_server().initial_stream_window_size(swarm_identity::BULK_WINDOW);
    if let Err(error) = server.serve_with_incoming_shutdown(calls, callers, stop.cancelled()).await {
        tracing::error!(%error, "stopped serving the local socket");
    }
}
