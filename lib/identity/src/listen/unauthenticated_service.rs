//! Limits the requests of unauthenticated clients in size and time, and passes them to the members' runtime.

use http_body::{Frame, SizeHint};
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Service, ServiceExt};

/// The service for unauthenticated clients. Their frames are read on a separate thread. Requests are handled on `runtime`,
/// because they may start tasks that members' requests use too, such as the connection to the leader.
#[derive(Clone)]
pub(super) struct UnauthenticatedService {
    routes: Routes,
    runtime: Handle,
    bounds: RequestBounds,
}

/// Limits of one request.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestBounds {
    pub(super) max_bytes: usize,
    /// The longest time from the request's headers to its last byte.
    pub(super) complete_within: Duration,
}

impl UnauthenticatedService {
    pub(super) fn new(routes: Routes, runtime: Handle, bounds: RequestBounds) -> Self {
        Self { routes, runtime, bounds }
    }
}

impl Service<http::Request<Body>> for UnauthenticatedService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let bounds = self.bounds;
        let request = request.map(|body| Body::new(BoundedBody::new(body, bounds)));
        // The handler is aborted when the stream of the request ends.
        let handler = AbortOnDropHandle::new(self.runtime.spawn(self.routes.clone().oneshot(request)));
        Box::pin(async move {
            // The task fails if the handler panics or the runtime stops.
            handler.await.unwrap_or_else(|_| Ok(unavailable()))
        })
    }
}

/// The server is stopping, or a handler has panicked.
fn unavailable() -> http::Response<Body> {
    Status::unavailable("this manager is temporarily unavailable; try again").into_http()
}

/// A request body that fails if it is too long or takes too long.
struct BoundedBody {
    body: Body,
    left: usize,
    bounds: RequestBounds,
    until: Pin<Box<Sleep>>,
}

impl BoundedBody {
    fn new(body: Body, bounds: RequestBounds) -> Self {
        let until = Box::pin(sleep_until(Instant::now() + bounds.complete_within));
        Self { body, left: bounds.max_bytes, bounds, until }
    }

    fn too_long(&self) -> Status {
        let limit = self.bounds.max_bytes;
        Status::resource_exhausted(format!("a request without a certificate may have at most {limit} bytes"))
    }

    fn timed_out(&self) -> Status {
        let within = self.bounds.complete_within;
        let message = format!("a request without a certificate must be complete within {within:?}");
        Status::deadline_exceeded(message)
    }
}

impl http_body::Body for BoundedBody {
    type Data = bytes::Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        if self.until.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Some(Err(self.timed_out())));
        }
        let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else { return Poll::Ready(None) };
        let frame = frame?;
        let bytes = frame.data_ref().map_or(0, bytes::Bytes::len);
        let Some(left) = self.left.checked_sub(bytes) else {
            return Poll::Ready(Some(Err(self.too_long())));
        };
        self.left = left;
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
