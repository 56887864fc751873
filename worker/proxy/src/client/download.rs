//! Passes the body of a response on to a client.

use super::report::Report;
use crate::activity::Busy;
use crate::broken_body::BrokenBody;
use crate::inbound::{Inbound, NextFrame};
use crate::task::Lease;
use crate::upload::UploadEnd;
use bytes::Bytes;
use http_body::{Body, SizeHint};
use http_body_util::Full;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use swarm_http::Cause;

pub enum Source {
    Proxy(Full<Bytes>),
    Task(Relay),
}

pub struct Relay {
    body: Inbound,
    lease: Option<Lease>,
    has_ended: bool,
    failure: Option<BrokenBody>,
    upload_end: Option<UploadEnd>,
}

impl Relay {
    pub fn new(body: Inbound, lease: Lease, upload_end: Option<UploadEnd>) -> Self {
        Self { body, lease: Some(lease), has_ended: false, failure: None, upload_end }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> NextFrame {
        if let Some(failure) = self.failure {
            return Poll::Ready(Some(Err(failure)));
        }
        match ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose() {
            Ok(frame) => {
                self.has_ended = frame.as_ref().is_none_or(|frame| frame.is_trailers());
                Poll::Ready(frame.map(Ok))
            }
            Err(failure) => {
                // hyper discards its buffer at an error. One more round lets it send the part that did arrive.
                self.failure = Some(failure);
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }

    /// Returns the cause if the response is incomplete.
    fn finish(&mut self) -> Option<Cause> {
        let lease = self.lease.take()?;
        if self.failure.is_some() {
            // A failed upload takes the response with it.
            let fault_of_client = self.upload_end.as_ref().and_then(|end| end.get()?.err());
            return Some(fault_of_client.unwrap_or_else(|| lease.request.task.explain(Cause::Truncated)));
        }
        if self.has_ended || self.body.is_end_stream() || self.body.size_hint().exact() == Some(0) {
            lease.release();
            return None;
        }
        Some(Cause::ClientLeft)
    }
}

pub struct Download {
    source: Source,
    report: Report,
    busy: Busy,
}

impl Download {
    pub fn new(source: Source, report: Report, mut busy: Busy) -> Self {
        busy.wait_for_client();
        Self { source, report, busy }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        if let Source::Task(relay) = &mut self.source {
            self.report.outcome.cause = self.report.outcome.cause.or(relay.finish());
        }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = BrokenBody;

    /// The connection asks for a frame only when the client has room for it.
    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let next = match &mut self.source {
            Source::Proxy(text) => Pin::new(text).poll_frame(cx).map_err(|never| match never {}),
            Source::Task(relay) => relay.poll_next(cx),
        };
        if let Poll::Ready(Some(Ok(frame))) = &next {
            self.report.outcome.sent_bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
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
