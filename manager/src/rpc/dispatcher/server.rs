//! Serves the dispatcher's calls, with little memory for each session.
//!
//! tonic keeps a buffer for each stream that is as large as the largest message ever sent on it. For a session, that is the complete
//! assignment, which names thousands of nodes in a large cluster. Here each message has a buffer of its own, which is freed once it is
//! sent.

use super::DispatcherService;
use http_body::Frame;
use prost::Message;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use swarm_proto::v1::dispatcher_server::{Dispatcher, DispatcherServer};
use swarm_proto::v1::{ManagerMessage, WorkerMessage};
use tonic::body::Body;
use tonic::codec::BufferSettings;
use tonic::codegen::{BoxFuture, Bytes, Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

const SESSION: &str = "/swarm.v1.Dispatcher/Session";
/// Most messages of a worker are heartbeats of a few bytes.
const RECEIVE_BUFFER: usize = 512;
/// gRPC precedes each message with a byte that says whether it is compressed, and with its length.
const HEADER_BYTES: usize = 5;

type SessionStream = <DispatcherService as Dispatcher>::SessionStream;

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
            let settings = BufferSettings::new(RECEIVE_BUFFER, RECEIVE_BUFFER);
            let decoder = ProstCodec::<ManagerMessage, WorkerMessage>::raw_decoder(settings);
            let request = request.map(|body| Streaming::new_request(decoder, body, None, Some(max_bytes)));
            Ok(match service.session(Request::from_http(request)).await {
                Ok(messages) => {
                    let body = SessionBody { messages: Some(messages.into_inner()) };
                    let mut response = http::Response::new(Body::new(body));
                    response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
                    response
                }
                Err(status) => status.into_http(),
            })
        })
    }
}

/// The messages of a session, and then its status.
struct SessionBody {
    /// `None` after the status.
    messages: Option<SessionStream>,
}

impl http_body::Body for SessionBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(messages) = &mut self.messages else { return Poll::Ready(None) };
        let status = match ready!(futures::Stream::poll_next(Pin::new(messages), context)) {
            Some(Ok(message)) => return Poll::Ready(Some(encode(&message).map(Frame::data))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        self.messages = None;
        let mut trailers = http::HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

fn encode(message: &ManagerMessage) -> Result<Bytes, Status> {
    let length = message.encoded_len();
    let announced = u32::try_from(length).map_err(|_| Status::out_of_range("the message is too large"))?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + length);
    bytes.push(0); // Not compressed.
    bytes.extend(announced.to_be_bytes());
    message.encode(&mut bytes).map_err(|e| Status::internal(e.to_string()))?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_proto::v1::manager_message::Message as Content;
    use swarm_proto::v1::{Heartbeat, Welcome};

    #[test]
    fn message_is_preceded_by_its_length_and_needs_no_larger_buffer() {
        for content in [
            Content::Heartbeat(Heartbeat { now_ms: 7, interval_ms: 1_500 }),
            Content::Welcome(Welcome { manager: "m".repeat(300_000), ..Welcome::default() }),
        ] {
            let message = ManagerMessage { message: Some(content) };
            let bytes = encode(&message).unwrap();
            let (header, body) = bytes.split_at(HEADER_BYTES);
            assert_eq!(header[0], 0);
            assert_eq!(header[1..], u32::try_from(body.len()).unwrap().to_be_bytes());
            assert_eq!(ManagerMessage::decode(body).unwrap(), message);
            let buffer = Vec::from(bytes.clone());
            assert_eq!(buffer.capacity(), buffer.len());
        }
    }
}
