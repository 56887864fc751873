//! Serves this host's metrics over HTTP for Prometheus (`--metrics-addr`).
//!
//! The text format is written by hand: for a few dozen values, a metrics registry would be more code.

mod gather;
mod networks;
mod routes;
mod tasks;
mod text;

use crate::daemon::Daemon;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Cap, PendingConnection, PendingConnections, bind_port_when_possible, counted_address};
use tokio::net::{TcpListener, TcpStream};

/// Limits for open connections. Above a limit, a new connection replaces the oldest one that is waiting for its client.
const CONNECTIONS: Cap = Cap { total: 64, per_address: 16 };
/// Time to read a request and send the response.
const DEADLINE: Duration = Duration::from_secs(5);
const HEAD_BYTES: usize = 8 * 1024;

/// Collects the metrics.
type Page = Arc<dyn Fn() -> BoxFuture<'static, String> + Send + Sync>;

/// Answers requests until the task is aborted. If the address cannot be used yet, the daemon runs without metrics until it can.
pub async fn serve(addr: SocketAddr, daemon: Arc<Daemon>) {
    let listener = bind_port_when_possible(addr, "metrics").await;
    tracing::info!(addr = %listener.local_addr().unwrap_or(addr), "serving metrics");
    serve_page(listener, Arc::new(move || Box::pin(render(daemon.clone())))).await;
}

async fn render(daemon: Arc<Daemon>) -> String {
    text::page(&gather::samples(&daemon).await)
}

async fn serve_page(listener: TcpListener, page: Page) {
    let connections = PendingConnections::new(CONNECTIONS);
    let mut failures = 0;
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                failures = 0;
                // At a limit, this connection replaces an older one, but none that is spared (see below). If only spared ones
                // could make room, this connection is closed.
                let Some(slot) = connections.try_enter(counted_address(from.ip())) else {
                    continue;
                };
                tokio::spawn(serve_connection(stream, slot, page.clone()));
            }
            Err(error) => {
                tokio::time::sleep(swarm_identity::pause_after(&error, failures)).await;
                failures = failures.saturating_add(1);
            }
        }
    }
}

/// Serves one request. A client that disconnects or is too slow gets no response.
async fn serve_connection(stream: TcpStream, slot: PendingConnection<IpAddr>, page: Page) {
    let service = service_fn(|request| respond(request, &slot, &page));
    let connection = http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let _ = slot.ended.run_until_cancelled(tokio::time::timeout(DEADLINE, connection)).await;
}

async fn respond(
    request: Request<Incoming>,
    slot: &PendingConnection<IpAddr>,
    page: &Page,
) -> Result<Response<String>, Infallible> {
    let (status, body) = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => {
            // While the metrics are collected, the slot is spared: no newer connection may take it.
            slot.spare(true);
            let body = page().await;
            slot.spare(false);
            (StatusCode::OK, body)
        }
        (&Method::GET, _) => (StatusCode::NOT_FOUND, "metrics are served at /metrics\n".to_owned()),
        _ => (StatusCode::METHOD_NOT_ALLOWED, "method not allowed; use GET\n".to_owned()),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(text::CONTENT_TYPE));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn start() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        tokio::spawn(serve_page(listener, Arc::new(|| Box::pin(async { "swarmd_up 1".to_owned() }))));
        addr
    }

    /// Closes its side after the request, as `nc -N` does.
    async fn send(addr: SocketAddr, request: &str) -> String {
        let mut scraper = TcpStream::connect(addr).await.unwrap();
        scraper.write_all(request.as_bytes()).await.unwrap();
        scraper.shutdown().await.unwrap();
        let mut response = String::new();
        scraper.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn only_get_metrics_is_served() {
        let addr = start().await;
        for (request, status) in [
            ("GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", Some("200")),
            ("GET /metrics?x=1 HTTP/1.0\r\n\r\n", Some("200")),
            ("GET / HTTP/1.1\r\n\r\n", Some("404")),
            ("GET /metricsx HTTP/1.1\r\n\r\n", Some("404")),
            ("POST /metrics HTTP/1.1\r\n\r\n", Some("405")),
            ("PRI * HTTP/2.0\r\n\r\n", Some("400")),
            ("\u{16}\u{3}\u{1}", Some("400")),
            ("GET /metrics", None),
        ] {
            let response = send(addr, request).await;
            assert_eq!(response.split(' ').nth(1), status, "{request:?}");
            assert_eq!(response.ends_with("swarmd_up 1"), status == Some("200"), "{response}");
        }
    }

    mod alone {
        use super::*;

        /// A container can open such connections, and Prometheus must still get its response.
        #[tokio::test]
        async fn idle_connections_do_not_stop_the_metrics() {
            let addr = start().await;
            let mut idle = Vec::new();
            for _ in 0..200 {
                idle.push(TcpStream::connect(addr).await.unwrap());
            }
            // Shorter than the deadline at which idle connections end by themselves.
            let scrape = tokio::time::timeout(DEADLINE / 2, send(addr, "GET /metrics HTTP/1.1\r\n\r\n"));
            let response = scrape.await.unwrap();
            assert!(response.ends_with("swarmd_up 1"), "{response}");
        }
    }
}
