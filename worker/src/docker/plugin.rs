//! Serves HTTP on the plugin's socket, and encodes errors as the engine expects them.

use super::call::{Call, CallError, parse_call};
use super::handler::PluginHandler;
use super::restarts::Restarts;
use super::{RECHECK, RETRY, plugin_socket};
use crate::context::WorkerContext;
use crate::served::SocketRole;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::future::IntoFuture;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::failure::NOT_YET;

/// The media type of the protocol. The engine itself may send none, or another one.
const MEDIA: &str = "application/vnd.docker.plugins.v1.2+json";
pub(super) const MAX_BYTES: usize = 1 << 20;
const MISSING_BODY: &str = "the engine repeated a request without its body, which happens when swarmd restarts during \
                            the request; start the container again";

/// Opens the socket and serves it until the worker stops. Then the standby serves it.
pub(super) async fn serve(host: &Arc<WorkerContext>, restarts: &Arc<Restarts>) -> io::Result<()> {
    let listener = plugin_socket::bind(&host.config.plugin_socket())?;
    host.served.sockets.put(SocketRole::Plugin, [listener.as_fd().try_clone_to_owned()?]);
    let routes = Router::new().fallback(answer).layer(DefaultBodyLimit::max(MAX_BYTES));
    let handler = PluginHandler::new(host.clone(), restarts.clone());
    let serving = axum::serve(listener, routes.with_state(handler)).into_future();
    let stop = host.tasks.stop.clone();
    host.tasks.spawn(async move {
        tokio::select! {
            _ = serving => {}
            () = stop.cancelled() => {}
        }
    });
    Ok(())
}

async fn answer(State(handler): State<Arc<PluginHandler>>, uri: Uri, body: Bytes) -> Response {
    let method = uri.path().trim_start_matches('/').to_owned();
    let call = match parse_call(&method, &body) {
        Ok(call) => call,
        Err(CallError::UnknownMethod) => return StatusCode::NOT_FOUND.into_response(),
        Err(CallError::MissingBody) => {
            return json_answer(&refused_for_now(&handler, &method, RETRY, MISSING_BODY));
        }
        Err(CallError::Invalid(why)) => return json_answer(&refused(&method, &why)),
    };
    tracing::debug!(%method, ?call, "request from the Docker engine");
    if let Call::Answer(value) = call {
        return json_answer(&value);
    }
    let result = handler.finish(call).await;
    json_answer(&result.unwrap_or_else(|e| {
        tracing::info!("rejected {method} request from the Docker engine: {e}");
        let why = e.to_string();
        if e.is_temporary() {
            refused_for_now(&handler, &method, RETRY, &why)
        } else if e.can_be_resolved() {
            refused_for_now(&handler, &method, RECHECK, &why)
        } else {
            refused(&method, &why)
        }
    }))
}

/// Refuses a call, and has containers with a restart policy started again later.
fn refused_for_now(handler: &PluginHandler, method: &str, retry_after: Duration, why: &str) -> Value {
    handler.note_refusal(retry_after);
    refused(method, &format!("{NOT_YET}: {why}"))
}

/// The two drivers' protocols have different names for the error.
pub(super) fn refused(method: &str, why: &str) -> Value {
    if method.starts_with("IpamDriver.") { json!({ "Error": why }) } else { json!({ "Err": why }) }
}

pub(super) fn json_answer(value: &Value) -> Response {
    ([(header::CONTENT_TYPE, MEDIA)], value.to_string()).into_response()
}
