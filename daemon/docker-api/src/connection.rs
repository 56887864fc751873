//! Serves one connection: relays it to the engine, or handles its request.

use crate::arrivals::{Arrival, Arrivals, MAX_CONNECTIONS};
use crate::calls::{Calls, LocalCalls};
use crate::engine::HostEngine;
use crate::error::ApiError;
use crate::handlers::Api;
use crate::head::{Head, Opening, read};
use crate::relay::relay;
use crate::remote::{ExecTable, RemoteRequest, TaskAudit, describe_own_task_access};
use crate::response::raw_error;
use crate::route::{Route, route};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::io::{self, Cursor};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, join};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::transport::server::Connected;

/// The maximum number of relayed connections. Each foreground container holds one. The rest are reserved for cluster requests.
const MAX_RELAYED: usize = MAX_CONNECTIONS - 512;
/// An error fits into the socket's buffer, so writing it does not wait for the client.
const REJECT_WITHIN: Duration = Duration::from_secs(1);

pub struct Connections {
    pub arrivals: Arc<Arrivals>,
    calls: LocalCalls,
    engine: Arc<HostEngine>,
    plugin: PathBuf,
    relayed: Semaphore,
    execs: Arc<ExecTable>,
    audit: Option<TaskAudit>,
}

impl Connections {
    pub fn new(
        calls: LocalCalls,
        engine: Arc<HostEngine>,
        plugin: PathBuf,
        audit: Option<TaskAudit>,
    ) -> Self {
        Self {
            arrivals: Arc::default(),
            calls,
            engine,
            plugin,
            relayed: Semaphore::new(MAX_RELAYED),
            execs: Arc::default(),
            audit,
        }
    }

    pub async fn serve(&self, mut client: UnixStream, arrival: Arrival) {
        let result = match arrival.limit(read(&mut client, &arrival)).await {
            Ok(Some(Opening::Http2(bytes))) => {
                arrival.complete();
                let Ok(engine) = self.engine.connect().await else { return };
                self.relay(client, engine, &bytes, None).await
            }
            Ok(Some(Opening::Request(head))) => self.serve_request(client, head, arrival).await,
            Ok(None) => return,
            Err(error) => return reject(client, &error).await,
        };
        if let Err(error) = result {
            tracing::debug!(%error, "Docker client connection closed early");
        }
    }

    async fn serve_request(&self, client: UnixStream, head: Head, arrival: Arrival) -> io::Result<()> {
        let api = Arc::new(Api { calls: Calls::of(&self.calls, &client), engine: self.engine.clone() });
        // Boxed, so that other connections do not pay for the size of these futures.
        if let Some(request) = Box::pin(RemoteRequest::find(&api, &self.execs, &head)).await {
            let Some((client, _slot)) = self.reserve_relay(client).await else { return Ok(()) };
            return Box::pin(request.serve(client, head, &arrival)).await;
        }
        let route = route(&head.method, &head.target);
        if !matches!(route, Route::Ours(_)) {
            arrival.complete();
        }
        let _audit_record = Box::pin(self.audit_own_task(&api, &client, &head)).await;
        let upstream = match route {
            Route::Engine => self.engine.connect().await.ok(),
            // Only root may open the plugin's own socket.
            Route::Plugin if client.peer_cred()?.uid() == 0 => Some(UnixStream::connect(&self.plugin).await?),
            Route::Plugin | Route::Ours(_) => None,
        };
        match upstream {
            Some(upstream) => {
                self.relay(client, upstream, &head.closing(), self.engine.lowered_version()).await
            }
            None => Self::answer(api, client, head, arrival).await.map_err(io::Error::other),
        }
    }

    async fn audit_own_task(&self, api: &Api, client: &UnixStream, head: &Head) -> Option<Box<dyn Send>> {
        let audit = self.audit.as_ref()?;
        let mut request = tonic::Request::new(describe_own_task_access(api, head).await?);
        request.extensions_mut().insert(client.connect_info());
        audit(&request)
    }

    async fn relay(
        &self,
        client: UnixStream,
        upstream: UnixStream,
        already_read: &[u8],
        version: Option<String>,
    ) -> io::Result<()> {
        let Some((client, _slot)) = self.reserve_relay(client).await else { return Ok(()) };
        relay(client, upstream, already_read, version).await
    }

    /// Rejects the client if too many connections are relayed.
    async fn reserve_relay(&self, client: UnixStream) -> Option<(UnixStream, SemaphorePermit<'_>)> {
        if let Ok(slot) = self.relayed.try_acquire() {
            return Some((client, slot));
        }
        let full =
            format!("the Docker API socket has reached its limit of {MAX_RELAYED} connections to the engine");
        reject(client, &ApiError::unavailable(full)).await;
        None
    }

    async fn answer(api: Arc<Api>, client: UnixStream, head: Head, arrival: Arrival) -> hyper::Result<()> {
        let (reader, writer) = client.into_split();
        let io = TokioIo::new(join(Cursor::new(head.into_bytes()).chain(reader), writer));
        let service = service_fn(|request| {
            let answering = api.clone().answer(request, &arrival);
            async move { Ok::<_, Infallible>(answering.await) }
        });
        http1::Builder::new().keep_alive(false).serve_connection(io, service).await
    }
}

/// Sends the error and closes the connection.
pub async fn reject(mut client: UnixStream, error: &ApiError) {
    // The client may have disconnected already.
    let _ = tokio::time::timeout(REJECT_WITHIN, client.write_all(raw_error(error).as_bytes())).await;
}

#[cfg(test)]
mod tests;
