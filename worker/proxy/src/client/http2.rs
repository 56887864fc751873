//! Serves a client that speaks HTTP/2.

use super::exchange::Exchange;
use super::session::Session;
use super::watchdog::Watchdog;
use super::{Transport, linger};
use crate::filtered::Filtered;
use crate::http2::{Input, send_body};
use crate::limits::{FIRST_WINDOWS, MEDIUM_WINDOWS, WIDE_WINDOWS};
use crate::options;
use bytes::Bytes;
use futures::future::{Either, select};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::header::{DATE, EXPECT};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body::Body;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::UNIX_EPOCH;
use swarm_http::FrameFilter;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

pub async fn serve(session: &Arc<Session>, mut transport: Transport) {
    if serve_streams(session, &mut transport).await.is_some() {
        // The client sends window updates for as long as it reads the responses from the kernel's buffers.
        let _ = timeout(session.shared.limits.stall, linger(transport)).await;
    }
}

/// `None` if the connection has failed.
async fn serve_streams(session: &Arc<Session>, transport: &mut Transport) -> Option<()> {
    let input = Input::new(FrameFilter::for_client());
    let handshake = options::http2_with_client().handshake(Filtered::new(transport, input.clone()));
    let streams = timeout(session.shared.limits.head, handshake).await.ok()?.ok()?;
    let mut connection =
        Connection { session, streams, input, stream_window: FIRST_WINDOWS.stream, wide_windows: None };
    let watchdog = Watchdog::new(&session.shared, &session.activity, true);
    watchdog.run(&mut connection, Connection::close).await?.ok()
}

struct Connection<'a> {
    session: &'a Arc<Session>,
    streams: h2::server::Connection<Filtered<&'a mut Transport, Input>, Bytes>,
    input: Input,
    stream_window: u32,
    /// A window cannot be taken back, so the connection keeps the permit.
    wide_windows: Option<SemaphorePermit<'a>>,
}

impl Future for Connection<'_> {
    type Output = Result<(), h2::Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = self.poll_requests(cx);
        let largest_upload = self.input.end_round();
        if largest_upload >= u64::from(FIRST_WINDOWS.stream / 2) && self.wide_windows.is_none() {
            self.widen_windows(cx);
        }
        polled
    }
}

impl Connection<'_> {
    fn close(mut self: Pin<&mut Self>) {
        self.streams.graceful_shutdown();
    }

    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        while let Some((request, responder)) = ready!(self.streams.poll_accept(cx)?) {
            self.start(request, responder, cx);
        }
        Poll::Ready(Ok(()))
    }

    fn start(&self, request: Request<RecvStream>, mut responder: SendResponse<Bytes>, cx: &mut Context<'_>) {
        // A request that is already cancelled costs no task anything.
        if responder.poll_reset(cx).is_ready() {
            return;
        }
        let (mut head, stream) = request.into_parts();
        let Some(uri) = self.input.resolve(head.uri) else {
            return responder.send_reset(Reason::PROTOCOL_ERROR);
        };
        head.uri = uri;
        let body = self.input.open(&head.headers, stream);
        if body.is_some() {
            invite_body(&head.headers, &mut responder);
        }
        tokio::spawn(respond(Exchange::new(self.session.clone(), head, body.into()), responder));
    }

    fn widen_windows(&mut self, cx: &Context<'_>) {
        let permit = self.session.shared.wide_windows.try_acquire().ok();
        let windows = if permit.is_some() { WIDE_WINDOWS } else { MEDIUM_WINDOWS };
        // A change fails until the client has acknowledged the previous settings.
        if windows.stream > self.stream_window && self.streams.set_initial_window_size(windows.stream).is_ok()
        {
            self.streams.set_target_window_size(windows.connection);
            self.stream_window = windows.stream;
            self.wide_windows = permit;
            cx.waker().wake_by_ref();
        }
    }
}

fn invite_body(headers: &HeaderMap, responder: &mut SendResponse<Bytes>) {
    if headers.get(EXPECT).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        let mut invitation = Response::new(());
        *invitation.status_mut() = StatusCode::CONTINUE;
        let _ = responder.send_informational(invitation);
    }
}

async fn respond(exchange: Box<Exchange>, mut responder: SendResponse<Bytes>) {
    let (mut head, body) =
        match select(pin!(exchange.respond()), poll_fn(|cx| responder.poll_reset(cx))).await {
            Either::Left((response, _)) => response.into_parts(),
            Either::Right(_) => return,
        };
    if !head.headers.contains_key(DATE)
        && let Ok(now) = httpdate::fmt_http_date(UNIX_EPOCH + swarm_os::since_epoch()).try_into()
    {
        head.headers.insert(DATE, now);
    }
    let is_empty = body.is_end_stream();
    match responder.send_response(Response::from_parts(head, ()), is_empty) {
        Ok(_) if is_empty => {}
        Ok(stream) => send_body(body, stream).await,
        Err(_) => responder.send_reset(Reason::INTERNAL_ERROR),
    }
}
