//! Passes the body of a request on to a task, and records how it ended.

use crate::activity::{Activity, Busy};
use crate::broken_body::BrokenBody;
use crate::inbound::{Inbound, NextFrame};
use bytes::Bytes;
use http_body::{Body, SizeHint};
use http_body_util::BodyExt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use swarm_http::{BodyLength, Cause, Rejection, filter_request_trailers};
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep, timeout};

/// It is unset while the body is still arriving. An error is the client's fault.
pub type UploadEnd = Arc<OnceLock<Result<(), Cause>>>;

/// The default is an empty body.
#[derive(Default)]
pub struct Upload(Option<Box<Stream>>);

struct Stream {
    body: Inbound,
    end: UploadEnd,
    patience: Option<Duration>,
    /// It runs while the task waits for the client.
    stall: Option<Pin<Box<Sleep>>>,
    /// The rest of an unwanted body is read for this long.
    linger: Duration,
    busy: Busy,
}

impl Upload {
    pub fn new(body: Inbound, activity: &Arc<Activity>, linger: Duration) -> Self {
        if body.is_end_stream() {
            return Self(None);
        }
        let busy = activity.begin_upload();
        Self(Some(Box::new(Stream {
            body,
            end: UploadEnd::default(),
            patience: None,
            stall: None,
            linger,
            busy,
        })))
    }

    /// `None` for an empty body.
    pub fn end(&self) -> Option<UploadEnd> {
        self.0.as_ref().map(|stream| stream.end.clone())
    }

    pub fn length(&self) -> BodyLength {
        match self.size_hint().exact() {
            _ if self.is_end_stream() => BodyLength::Empty,
            Some(_) => BodyLength::Known,
            None => BodyLength::Unknown,
        }
    }

    /// The body fails if the client pauses for longer than `patience`.
    pub fn set_patience(&mut self, patience: Option<Duration>) {
        if let Some(stream) = &mut self.0 {
            stream.patience = patience;
        }
    }
}

impl Stream {
    fn finish(&self, result: Result<(), Cause>) {
        if self.end.set(result).is_ok() && result.is_ok() {
            self.busy.note_whole_body();
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> NextFrame {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.stall = None;
            return Poll::Ready(frame);
        }
        let Some(patience) = self.patience else { return Poll::Pending };
        ready!(self.stall.get_or_insert_with(|| Box::pin(sleep(patience))).as_mut().poll(cx));
        Poll::Ready(Some(Err(BrokenBody::Stalled)))
    }
}

impl Drop for Stream {
    /// h2 would reset the stream right behind an early response, and curl would then lose that response.
    fn drop(&mut self) {
        if matches!(self.body, Inbound::Http2(_))
            && self.end.get().is_none()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(discard(std::mem::replace(&mut self.body, Inbound::Empty), self.linger));
        }
    }
}

async fn discard(mut body: Inbound, limit: Duration) {
    let _ = timeout(limit, async { while let Some(Ok(_)) = body.frame().await {} }).await;
}

impl Body for Upload {
    type Data = Bytes;
    type Error = BrokenBody;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let Some(stream) = &mut self.0 else { return Poll::Ready(None) };
        let mut next = ready!(stream.poll_next(cx));
        if let Some(Ok(frame)) = &mut next
            && let Some(trailers) = frame.trailers_mut()
        {
            filter_request_trailers(trailers);
        }
        match &next {
            Some(Ok(frame)) if frame.is_data() && !stream.body.is_end_stream() => {}
            Some(Err(BrokenBody::Malformed)) => stream.finish(Err(Cause::Rejected(Rejection::InvalidBody))),
            Some(Err(BrokenBody::Stalled)) => stream.finish(Err(Cause::Rejected(Rejection::StalledBody))),
            Some(Err(BrokenBody::Closed | BrokenBody::Reset(_))) => stream.finish(Err(Cause::ClientLeft)),
            _ => stream.finish(Ok(())),
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|stream| stream.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |stream| stream.body.size_hint())
    }
}
