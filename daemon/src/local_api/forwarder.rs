//! Passes control API calls of the local socket on to another manager while this host's manager cannot answer them yet.
//!
//! A call is forwarded as an HTTP request, without decoding it, so this works for every method. Only its metadata changes: it then
//! says that this host's operator sent the call.

use super::control::LocalControl;
use crate::daemon::Daemon;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use swarm_manager::as_local_operator;
use swarm_proto::v1::control_server::ControlServer;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tower::{Service, ServiceExt};

type HttpResult = Result<http::Response<Body>, Infallible>;

#[derive(Clone)]
pub struct ControlForwarder {
    pub daemon: Arc<Daemon>,
    pub local: ControlServer<LocalControl>,
}

impl NamedService for ControlForwarder {
    const NAME: &'static str = <ControlServer<LocalControl> as NamedService>::NAME;
}

impl Service<http::Request<Body>> for ControlForwarder {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = HttpResult> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { daemon, local } = self.clone();
        Box::pin(async move {
            let server = daemon.running().ok().and_then(|running| running.manager_server());
            let other_manager = match &server {
                Some(server) => server.manager.other_manager_to_ask().await,
                None => None,
            };
            match other_manager {
                Some(channel) => {
                    Ok(forward(channel, request).await.unwrap_or_else(|status| status.into_http()))
                }
                None => local.oneshot(request).await,
            }
        })
    }
}

async fn forward(channel: Channel, mut request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
    let metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
    *request.headers_mut() = as_local_operator(metadata)?.into_headers();
    let response = channel.oneshot(request).await;
    response.map_err(|e| {
        Status::unavailable(format!("the manager that this request was forwarded to stopped responding: {e}"))
    })
}
