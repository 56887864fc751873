//! Passes the body of a response on to a client.

use crate::activity::Busy;
use crate::task::Lease;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use hyper::body::Incoming;
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

type Failure = Box<dyn Error + Send + Sync>;
type NextFrame = Poll<Option<Result<Frame<Bytes>, Failure>>>;

pub enum Source {
    Proxy(Full<Bytes>),
    Task(Relay),
}

pub struct Relay {
    body: Incoming,
    lease: Option<Lease>,
    is_http2: bool,
    has_ended: bool,
    failure: Option<Failure>,
}

impl Relay {
    pub fn new(body: Incoming, lease: Lease, is_http2: bool) -> Self {
        Self { body, lease: Some(lease), is_http2, has_ended: false, failure: None }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> NextFrame {
        if let Some(failure) = self.failure.take() {
            return Poll::Ready(Some(Err(failure)));
        }
        let next = match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            // hyper reports a reset with NO_ERROR as the end of the body.
            None if self.is_http2 && !self.body.is_end_stream() => {
                Err("the task has reset the stream".into())
            }
            next => next.transpose().map_err(Failure::from),
        };
        match next {
            Ok(frame) => {
                self.has_ended = frame.as_ref().is_none_or(Frame::is_trailers);
                Poll::Ready(frame.map(Ok))
            }
            Err(failure) => {
                // hyper discards its buffer at an error. One more round lets it send the part that did arrive.
                (self.failure, self.lease) = (Some(failure), None);
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.take().filter(|_| self.has_ended || self.body.is_end_stream()) {
            lease.release();
        }
    }
}

pub struct Download {
    source: Source,
    busy: Busy,
}

impl Download {
    pub fn new(source: Source, mut busy: Busy) -> Self {
        busy.wait_for_client();
        Self { source, busy }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = Failure;

    /// hyper asks for a frame only when the client has room for it.
    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let next = match &mut self.source {
            Source::Proxy(text) => Pin::new(text).poll_frame(cx).map_err(|never| match never {}),
            Source::Task(relay) => relay.poll_next(cx),
        };
        if next.is_ready() {
            self.busy.wait_for_client();
        } else {
            self.busy.stop_waiting();
        }
        next
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Proxy(text) => text.is_end_stream(),
            Source::Task(relay) => relay.failure.is_none() && relay.body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Proxy(text) => text.size_hint(),
            Source::Task(relay) => relay.body.size_hint(),
        }
    }
}
