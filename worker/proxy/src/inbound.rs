//! The body that a client or a task sends, in either version of HTTP.

use crate::broken_body::BrokenBody;
use crate::http2::Inbox;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::pin::Pin;
use std::task::{Context, Poll};

pub enum Inbound {
    Empty,
    Http1(Incoming),
    Http2(Inbox),
}

pub type NextFrame = Poll<Option<Result<Frame<Bytes>, BrokenBody>>>;

impl From<Option<Inbox>> for Inbound {
    fn from(inbox: Option<Inbox>) -> Self {
        inbox.map_or(Self::Empty, Self::Http2)
    }
}

impl Body for Inbound {
    type Data = Bytes;
    type Error = BrokenBody;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        match self.get_mut() {
            Self::Empty => Poll::Ready(None),
            Self::Http1(body) => Pin::new(body).poll_frame(cx).map_err(BrokenBody::from),
            Self::Http2(inbox) => inbox.poll_frame(cx).map(Result::transpose).map_err(BrokenBody::from),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2(inbox) => inbox.has_ended(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Empty => SizeHint::with_exact(0),
            Self::Http1(body) => body.size_hint(),
            Self::Http2(inbox) => inbox.remaining.map(SizeHint::with_exact).unwrap_or_default(),
        }
    }
}
