//! Passes control API calls of the local socket to this host's manager, or to another one while this host's
//! cannot answer them yet. On a worker, each call fails with an error that names the managers.
//!
//! A call is passed on as an HTTP request, without decoding it, so this works for every method. For another
//! manager its metadata changes: it then says that this host's operator sent the call.

use crate::daemon::Daemon;
use crate::upkeep::lock::wait_until_sealed;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use swarm_manager::as_local_operator;
use swarm_proto::v1::control_server::SERVICE_NAME;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tower::{Service, ServiceExt};

type HttpResult = Result<http::Response<Body>, Infallible>;

const SET_LOCK: &str = "/swarm.v1.Control/SetLock";

#[derive(Clone)]
pub struct ControlForwarder(pub Arc<Daemon>);

impl NamedService for ControlForwarder {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for ControlForwarder {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = HttpResult> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let daemon = self.0.clone();
        Box::pin(async move { Ok(respond(&daemon, request).await.unwrap_or_else(Status::into_http)) })
    }
}

/// Looks up the manager for each call, because this host can be promoted or demoted at any time.
async fn respond(daemon: &Daemon, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
    let other_manager = daemon.manager_server()?.manager.other_manager_to_ask().await;
    if let Some(channel) = other_manager {
        return forward(channel, request).await;
    }
    let sets_lock = request.uri().path() == SET_LOCK;
    let local = daemon.manager_server()?.manager.local_control_server();
    let Ok(response) = local.oneshot(request).await;
    // A call that succeeded has its status in the trailers.
    let has_failed = response.headers().contains_key(Status::GRPC_STATUS);
    if sets_lock && !has_failed {
        wait_until_sealed(daemon).await?;
    }
    Ok(response)
}

async fn forward(channel: Channel, mut request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
    let metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
    *request.headers_mut() = as_local_operator(metadata)?.into_headers();
    let response = channel.oneshot(request).await;
    response.map_err(|e| {
        Status::unavailable(format!("the manager that this request was forwarded to stopped responding: {e}"))
    })
}
