//! Passes the body of a request on to a task, and records how it ended.

use crate::activity::Busy;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use swarm_http::{Rejection, filter_request_trailers};
use tokio::time::{Sleep, sleep};

/// It is unset while the body is still arriving. An error is the client's fault.
pub type UploadEnd = Arc<OnceLock<Result<(), Rejection>>>;

/// The default is an empty body.
#[derive(Default)]
pub struct Upload(Option<Box<Stream>>);

struct Stream {
    body: Incoming,
    is_http2: bool,
    end: UploadEnd,
    patience: Option<Duration>,
    /// It runs while the task waits for the client.
    stall: Option<Pin<Box<Sleep>>>,
    _busy: Busy,
}

impl Upload {
    /// The body fails if the client pauses for longer than `patience`.
    pub fn new(
        body: Incoming,
        is_http2: bool,
        end: UploadEnd,
        patience: Option<Duration>,
        busy: Busy,
    ) -> Self {
        Self(Some(Box::new(Stream { body, is_http2, end, patience, stall: None, _busy: busy })))
    }
}

impl Stream {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Rejection>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.stall = None;
            // hyper reports a reset with NO_ERROR as the end of the body.
            if frame.is_none() && self.is_http2 && !self.body.is_end_stream() {
                return Poll::Ready(Some(Err(Rejection::InvalidBody)));
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(|_| Rejection::InvalidBody)));
        }
        let Some(patience) = self.patience else { return Poll::Pending };
        ready!(self.stall.get_or_insert_with(|| Box::pin(sleep(patience))).as_mut().poll(cx));
        Poll::Ready(Some(Err(Rejection::StalledBody)))
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Some(stream) = &mut self.0 else { return Poll::Ready(None) };
        let mut next = ready!(stream.poll_next(cx));
        if let Some(Ok(frame)) = &mut next
            && let Some(trailers) = frame.trailers_mut()
        {
            filter_request_trailers(trailers);
        }
        let _ = match &next {
            Some(Ok(frame)) if frame.is_data() && !stream.body.is_end_stream() => Ok(()),
            Some(Err(rejection)) => stream.end.set(Err(*rejection)),
            _ => stream.end.set(Ok(())),
        };
        Poll::Ready(next.map(|frame| frame.map_err(|_| io::ErrorKind::UnexpectedEof.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|stream| stream.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |stream| stream.body.size_hint())
    }
}
