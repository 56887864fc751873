//! Serves the dispatcher's calls, with little memory for each session.
//!
//! tonic keeps a buffer for each stream that is as large as the largest message ever sent on it. For a session, that is the complete
//! assignment, which names thousands of nodes in a large cluster. Here each message has a buffer of its own, which is freed once it is
//! sent. Sessions also share parts of their messages as bytes, which tonic could not send.

use super::DispatcherService;
use super::frames::SessionBody;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use swarm_proto::SmallBufferCodec;
use swarm_proto::v1::dispatcher_server::DispatcherServer;
use swarm_proto::v1::{ManagerMessage, WorkerMessage};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::{Request, Streaming};

const SESSION: &str = "/swarm.v1.Dispatcher/Session";

#[derive(Clone)]
pub struct SessionServer {
    service: Arc<DispatcherService>,
    other_calls: DispatcherServer<DispatcherService>,
    /// The largest message that is received.
    max_bytes: usize,
}

impl SessionServer {
    pub fn new(service: DispatcherService, max_bytes: usize) -> Self {
        let service = Arc::new(service);
        let other_calls = DispatcherServer::from_arc(service.clone()).max_decoding_message_size(max_bytes);
        Self { service, other_calls, max_bytes }
    }
}

impl NamedService for SessionServer {
    const NAME: &'static str = DispatcherServer::<DispatcherService>::NAME;
}

impl Service<http::Request<Body>> for SessionServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != SESSION {
            return self.other_calls.call(request);
        }
        let (service, max_bytes) = (self.service.clone(), self.max_bytes);
        Box::pin(async move {
            let decoder = SmallBufferCodec::<ManagerMessage, WorkerMessage>::default().decoder();
            let request = request.map(|body| Streaming::new_request(decoder, body, None, Some(max_bytes)));
            Ok(match service.open_session(Request::from_http(request)).await {
                Ok(messages) => {
                    let mut response = http::Response::new(Body::new(SessionBody::new(messages)));
                    response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
                    response
                }
                Err(status) => status.into_http(),
            })
        })
    }
}
