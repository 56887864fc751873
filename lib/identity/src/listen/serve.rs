//! Serves members and unauthenticated clients on one port, with separate limits.
//!
//! Unauthenticated clients can send any number of HTTP/2 frames, and reading them takes time. Their connections are
//! therefore served by a separate thread, so that members' sessions and Raft never wait for them.

use super::server::{UNAUTHENTICATED_BYTES, bulk_server, server, transfer_server, unauthenticated_server};
use super::unauthenticated_service::{RequestBounds, UnauthenticatedService};
use super::{ConnectionQueue, Listener};
use std::io;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

/// The services for each kind of caller.
pub struct Served {
    pub members: Routes,
    /// The same methods as for members. Their limit for the size of messages can be [`UNAUTHENTICATED_BYTES`],
    /// because larger requests are rejected anyway.
    pub unauthenticated: Routes,
}

#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("cannot start the thread for unauthenticated clients: {0}")]
    Thread(#[from] io::Error),
    #[error("{0}")]
    Server(#[from] tonic::transport::Error),
}

/// Accepts and serves connections until `stop` is canceled.
///
/// # Errors
/// The host cannot start a thread, or the server fails.
pub async fn serve(listener: Listener, served: Served, stop: CancellationToken) -> Result<(), ServeError> {
    let ended = stop.child_token();
    let guard = ended.clone().drop_guard();
    let bounds =
        RequestBounds { max_bytes: UNAUTHENTICATED_BYTES, complete_within: listener.handshaker.deadline };
    let incoming = listener.incoming();
    let service = UnauthenticatedService::new(served.unauthenticated.prepare(), Handle::current(), bounds);
    serve_unauthenticated(service, incoming.unauthenticated, ended)?;
    let bulk = bulk_server().add_routes(served.members.clone());
    let transfers = transfer_server().add_routes(served.members.clone());
    let members = server().add_routes(served.members);
    tokio::try_join!(
        members.serve_with_incoming_shutdown(incoming.members, stop.cancelled()),
        bulk.serve_with_incoming_shutdown(incoming.bulk, stop.cancelled()),
        transfers.serve_with_incoming_shutdown(incoming.transfers, stop.cancelled()),
    )?;
    drop(guard);
    Ok(())
}

/// Starts the thread for unauthenticated clients. Canceling `ended` closes their connections without waiting for requests.
fn serve_unauthenticated(
    service: UnauthenticatedService,
    unauthenticated: ConnectionQueue,
    ended: CancellationToken,
) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let work = move || {
        let served = unauthenticated_server().serve_with_incoming(service, unauthenticated);
        if let Some(Err(error)) = runtime.block_on(ended.run_until_cancelled(served)) {
            tracing::error!(%error, "stopped serving unauthenticated clients");
        }
        runtime.shutdown_background();
    };
    std::thread::Builder::new().name("unauthenticated".to_owned()).spawn(work).map(drop)
}
