//! The read-only socket, for containers of services with the label `swarm.socket=read`.
//!
//! Its handlers get neither the engine nor the daemon's API, only the catalog. So a mistake in routing cannot grant more.

use crate::accept::accept;
use crate::arrivals::{Arrival, Arrivals};
use crate::calls::Calls;
use crate::catalog::Catalog;
use crate::engine::{EngineFacts, HostEngine};
use crate::error::ApiError;
use crate::handlers::Api;
use crate::request::discard_body;
use crate::response::{self, ApiResponse};
use crate::route::{Call, Route, route};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::json;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Bounds the load that a node's containers put on the managers. More clients wait in the socket's backlog.
const MAX_CLIENTS: usize = 32;
/// A connection has one request, and no response is endless.
const MAX_CONNECTION_TIME: Duration = Duration::from_secs(60);

/// Serves the socket until the future is dropped. `catalog_for` gets the process ID of each client, if the kernel reports it.
pub async fn serve_read_only(listener: UnixListener, catalog_for: impl Fn(Option<i32>) -> Catalog) {
    let engine = Arc::new(HostEngine::new(None, PathBuf::new()));
    let (slots, arrivals) = (Arc::new(Semaphore::new(MAX_CLIENTS)), Arc::<Arrivals>::default());
    while let Ok(slot) = slots.clone().acquire_owned().await {
        let client = accept(&listener).await;
        let pid = client.peer_cred().ok().and_then(|peer| peer.pid());
        let api = Arc::new(Api { calls: Calls::read_only(catalog_for(pid)), engine: engine.clone() });
        let serving = timeout(MAX_CONNECTION_TIME, serve_client(client, api, arrivals.add()));
        tokio::spawn(async move {
            let _ = serving.await;
            drop(slot);
        });
    }
}

async fn serve_client(client: UnixStream, api: Arc<Api>, arrival: Arrival) -> hyper::Result<()> {
    let service = service_fn(|request| {
        let responding = respond(api.clone(), request, &arrival);
        async move { Ok::<_, Infallible>(responding.await) }
    });
    http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .serve_connection(TokioIo::new(client), service)
        .await
}

async fn respond(api: Arc<Api>, request: Request<Incoming>, arrival: &Arrival) -> ApiResponse {
    let response = match route(request.method().as_str(), request.uri().path()) {
        Route::Ours(Call::Ping) => {
            response::with_type(StatusCode::OK, "text/plain; charset=utf-8", "OK".into())
        }
        // Clients check this before they list a swarm's objects.
        Route::Ours(Call::Info) => {
            response::ok(&json!({ "Swarm": { "LocalNodeState": "active", "ControlAvailable": true } }))
        }
        Route::Ours(
            Call::Version
            | Call::ListServices
            | Call::InspectService(_)
            | Call::ListTasks
            | Call::InspectTask(_)
            | Call::ListNodes
            | Call::InspectNode(_)
            | Call::ListNetworks
            | Call::InspectNetwork(_),
        ) => return api.answer(request, arrival).await,
        _ => {
            discard_body(request).await;
            response::error(&ApiError::new(
                StatusCode::FORBIDDEN,
                "this socket only lists services, tasks, nodes and networks (label swarm.socket=read)",
            ))
        }
    };
    response::with_server(response, &EngineFacts::default())
}
