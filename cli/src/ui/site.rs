//! Serves the page on 127.0.0.1: its files, and as streams of server-sent events the model (what the page knows of the
//! cluster) and the logs of services.

use super::gate::{Access, Gate, is_from_another_page};
use super::logs;
use crate::error::CliError;
use crate::live::SharedModel;
use crate::stdio::print;
use http::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY, SET_COOKIE,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body, Bytes, Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use swarm_identity::{Cap, PendingConnection, PendingConnections};
use tokio::net::{TcpListener, TcpStream};
use tokio_stream::wrappers::BroadcastStream;
use tokio_stream::{Stream, StreamExt};

/// A browser opens up to six connections. Above the limit, a new connection replaces the oldest that has sent no valid request.
const MAX_CONNECTIONS: usize = 64;
/// Silent connections are closed after this time.
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// Pause after a failed `accept`, for example without free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The smallest buffer size that hyper accepts. Requests of browsers are far smaller.
const MAX_REQUEST_BYTES: usize = 8192;

const HTML: &str = "text/html; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// Name, content type and content of each file.
const FILES: [(&str, &str, &str); 15] = [
    ("", HTML, include_str!("page/index.html")),
    ("style.css", "text/css; charset=utf-8", include_str!("page/style.css")),
    ("icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
    ("app.js", JAVASCRIPT, include_str!("page/app.js")),
    ("cluster.js", JAVASCRIPT, include_str!("page/cluster.js")),
    ("details.js", JAVASCRIPT, include_str!("page/details.js")),
    ("dom.js", JAVASCRIPT, include_str!("page/dom.js")),
    ("graph.js", JAVASCRIPT, include_str!("page/graph.js")),
    ("layout.js", JAVASCRIPT, include_str!("page/layout.js")),
    ("logs.js", JAVASCRIPT, include_str!("page/logs.js")),
    ("map.js", JAVASCRIPT, include_str!("page/map.js")),
    ("overview.js", JAVASCRIPT, include_str!("page/overview.js")),
    ("releases.js", JAVASCRIPT, include_str!("page/releases.js")),
    ("services.js", JAVASCRIPT, include_str!("page/services.js")),
    ("sites.js", JAVASCRIPT, include_str!("page/sites.js")),
];
const FORWARDING_PAGE: &str = "<!doctype html><meta http-equiv=refresh content='0; url=./'><link rel=icon href=icon.svg>\
                             <title>swarmctl</title><a href=./>Show the cluster</a>";
/// The browser requests the stream by this name, from the same directory as the files.
const LIVE: &str = "live";
/// The ID of a service follows this prefix.
const LOGS: &str = "logs/";

/// The browser loads only what is served here, and never turns strings into HTML or scripts.
const CONTENT_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
     form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
);
const SAFETY_HEADERS: [(HeaderName, HeaderValue); 6] = [
    (CONTENT_SECURITY_POLICY, CONTENT_POLICY),
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
    (HeaderName::from_static("cross-origin-opener-policy"), HeaderValue::from_static("same-origin")),
];

type PageResponse = Response<UnsyncBoxBody<Bytes, Infallible>>;

pub struct Site {
    listener: TcpListener,
    shared: Arc<Shared>,
}

struct Shared {
    address: SocketAddr,
    gate: Mutex<Gate>,
    model: Arc<SharedModel>,
}

impl Site {
    pub async fn bind(port: Option<u16>, model: Arc<SharedModel>) -> Result<Self, CliError> {
        let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(0)));
        let failed = |e: std::io::Error| CliError::Failed(format!("cannot listen on {wanted}: {e}"));
        let listener = TcpListener::bind(wanted).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener, shared: Arc::new(Shared { address, gate: Mutex::new(Gate::new()), model }) })
    }

    /// The one-time URL.
    pub fn address(&self) -> String {
        self.shared.url(&self.shared.gate.lock().unwrap_or_else(PoisonError::into_inner).path())
    }

    pub async fn serve(self) -> Infallible {
        // All callers are programs on this host, so they share one limit, and `()` stands for their address.
        let connections =
            PendingConnections::new(Cap { total: MAX_CONNECTIONS, per_address: MAX_CONNECTIONS });
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if let Some(slot) = connections.try_enter(()) {
                tokio::spawn(serve_connection(stream, self.shared.clone(), slot));
            }
        }
    }
}

async fn serve_connection(stream: TcpStream, shared: Arc<Shared>, slot: PendingConnection<()>) {
    let service = service_fn(|request: Request<Incoming>| {
        let (response, is_permitted) = shared.handle(&request);
        // A connection with a permitted request is not closed to make space for a new one.
        slot.spare(is_permitted);
        async move { Ok::<_, Infallible>(response) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_DEADLINE).max_buf_size(MAX_REQUEST_BYTES);
    // Fails if the browser closes the connection, which is not an error.
    let serving = http.serve_connection(TokioIo::new(stream), service);
    let _ = slot.ended.run_until_cancelled(serving).await;
}

impl Shared {
    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// The response, and whether the caller is permitted to use the page.
    fn handle<B>(&self, request: &Request<B>) -> (PageResponse, bool) {
        let mut gate = self.gate.lock().unwrap_or_else(PoisonError::into_inner);
        let access = gate.authorize(request.method(), request.uri(), request.headers());
        let is_permitted = !matches!(access, Access::Refused(..));
        let mut response = match access {
            Access::Admitted { cookie } => {
                // The next one-time URL is only a convenience, so a failure to print it is ignored.
                let _ = print(&format!("Opened. For another browser:\n    {}\n", self.url(&gate.path())));
                let mut response = go_to_page(&gate, request.headers());
                if let Ok(cookie) = HeaderValue::try_from(cookie) {
                    response.headers_mut().insert(SET_COOKIE, cookie);
                }
                response
            }
            Access::Known => go_to_page(&gate, request.headers()),
            Access::Permitted(path) => self.route(&path),
            Access::Refused(status, reason) => text(status, reason),
        };
        response.headers_mut().extend(SAFETY_HEADERS);
        (response, is_permitted)
    }

    fn route(&self, path: &str) -> PageResponse {
        match path.strip_prefix(LOGS) {
            Some(service) => event_stream(logs::follow(self.model.clone(), service.to_owned())),
            None if path == LIVE => self.live(),
            None => file(path),
        }
    }

    /// Sends the whole model, and then each change.
    fn live(&self) -> PageResponse {
        let (snapshot, patches) = self.model.subscribe();
        // Ends if the page was too slow and has missed a patch. The browser connects again, and gets the whole model.
        let patches = BroadcastStream::new(patches).map_while(Result::ok);
        event_stream(tokio_stream::once(snapshot).chain(patches))
    }
}

/// Each message must be one line.
fn event_stream<T: Display + 'static>(messages: impl Stream<Item = T> + Send + 'static) -> PageResponse {
    let frame = |json: T| Ok::<_, Infallible>(Frame::data(Bytes::from(format!("data: {json}\n\n"))));
    new_response(StatusCode::OK, "text/event-stream", StreamBody::new(messages.map(frame)))
}

fn file(path: &str) -> PageResponse {
    match FILES.iter().find(|(name, ..)| *name == path) {
        Some((_, kind, content)) => new_response(StatusCode::OK, kind, Full::<Bytes>::from(*content)),
        None => text(StatusCode::NOT_FOUND, "Not found."),
    }
}

/// Sends the browser to the page. If a link on another site led here, the browser would mark a redirected request as cross-site too, and
/// the gate would reject it. So such a browser gets a document of ours instead of a redirect, and that document forwards it.
fn go_to_page(gate: &Gate, headers: &HeaderMap) -> PageResponse {
    if is_from_another_page(headers) {
        return new_response(StatusCode::OK, HTML, Full::<Bytes>::from(FORWARDING_PAGE));
    }
    let mut response = text(StatusCode::SEE_OTHER, "");
    if let Ok(path) = HeaderValue::try_from(gate.base_path()) {
        response.headers_mut().insert(LOCATION, path);
    }
    response
}

fn text(status: StatusCode, reason: &'static str) -> PageResponse {
    let mut response = new_response(status, "text/plain; charset=utf-8", Full::<Bytes>::from(reason));
    if status == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    }
    response
}

fn new_response(
    status: StatusCode,
    kind: &'static str,
    body: impl Body<Data = Bytes, Error = Infallible> + Send + 'static,
) -> PageResponse {
    let mut response = Response::new(body.boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
