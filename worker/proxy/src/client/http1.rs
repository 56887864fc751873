//! Serves a client that speaks HTTP/1.

use super::download::Download;
use super::exchange::Exchange;
use super::session::Session;
use super::watchdog::Watchdog;
use super::{Transport, into_stream, linger};
use crate::activity::Activity;
use crate::filtered::{Filtered, InputFilter};
use crate::inbound::Inbound;
use crate::{options, tcp};
use futures::FutureExt;
use http::{Request, Response, Version};
use hyper::body::Incoming;
use hyper::server::conn::http1::{Connection, Parts};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use swarm_http::RequestLineFilter;
use tokio::time::timeout;

pub async fn serve(session: &Arc<Session>, transport: Transport) {
    let filter = HeadFilter { activity: session.activity.clone(), progress: 0, line: Default::default() };
    let io = TokioIo::new(Filtered::new(transport, filter));
    let mut connection =
        options::http1_with_client().serve_connection(io, service_fn(|request| respond(session, request)));
    let watchdog = Watchdog::new(&session.shared, &session.activity, false);
    let ended = watchdog.run(&mut connection, Connection::graceful_shutdown).await;
    let Parts { io, read_buf, .. } = connection.into_parts();
    let Filtered { inner: transport, unread, .. } = io.into_inner();
    let early = [read_buf, unread].concat();
    let tunnel = session.tunnel.lock().take();
    // hyper has responded to a head that it could not parse.
    let has_responded = ended.is_some_and(|result| result.err().is_none_or(|error| error.is_parse()));
    match tunnel {
        Some(tunnel) if has_responded => Box::pin(tunnel.run(transport, early)).await,
        None if has_responded => drop(timeout(session.shared.limits.linger, linger(transport)).await),
        // An HTTP/1.0 client would take an orderly close for the end of the response.
        _ if session.is_http10.load(Ordering::Relaxed) => drop(tcp::reset_on_close(&into_stream(transport))),
        _ => {}
    }
}

fn respond(
    session: &Arc<Session>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<Download>, Infallible>> + use<> {
    let (head, body) = request.into_parts();
    if head.version == Version::HTTP_10 {
        session.is_http10.store(true, Ordering::Relaxed);
    }
    Exchange::new(session.clone(), head, Inbound::Http1(body)).respond().map(Ok)
}

/// Filters the first line that arrives between two requests. Only hyper follows the framing, so there are no two opinions about it.
struct HeadFilter {
    activity: Arc<Activity>,
    /// The connection's progress when `line` began.
    progress: u32,
    line: RequestLineFilter,
}

impl InputFilter for HeadFilter {
    fn filter(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        if !self.activity.is_between_messages() {
            return None;
        }
        let progress = self.activity.progress();
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.line = RequestLineFilter::default();
        }
        self.line.filter(input)
    }
}
