//! Serves this host's metrics over HTTP for Prometheus (`--metrics-addr`).
//!
//! The few lines of HTTP and of text format are written by hand: there are a few dozen values, one page and one kind of request. A
//! metrics registry and an HTTP framework would be more code to understand.

mod gather;
mod networks;
mod routes;
mod tasks;
mod text;

use crate::daemon::Daemon;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Cap, PendingConnections, bind_port_when_possible, counted_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Limits for open connections. Above a limit, a new connection replaces the oldest one that is waiting for its client.
const CONNECTIONS: Cap = Cap { total: 64, per_address: 16 };
/// Time to read a request and send the response.
const DEADLINE: Duration = Duration::from_secs(5);
const HEAD_BYTES: usize = 8 * 1024;

/// Answers requests until the task is aborted. If the address cannot be used yet, the daemon runs without metrics until it can.
pub async fn serve(addr: SocketAddr, daemon: Arc<Daemon>) {
    let listener = bind_port_when_possible(addr, "metrics").await;
    tracing::info!(addr = %listener.local_addr().unwrap_or(addr), "serving metrics");
    let page = || {
        let daemon = daemon.clone();
        async move { text::page(&gather::samples(&daemon).await) }
    };
    serve_page(listener, page).await;
}

async fn serve_page<P: Future<Output = String> + Send + 'static>(
    listener: TcpListener,
    page: impl Fn() -> P,
) {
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
                let render = page();
                tokio::spawn(async move {
                    let protected_render = async {
                        // While the metrics are collected, the slot is spared: no newer connection may take it.
                        slot.spare(true);
                        let body = render.await;
                        slot.spare(false);
                        body
                    };
                    // A client that disconnects or is too slow gets no response.
                    let response = tokio::time::timeout(DEADLINE, respond(stream, protected_render));
                    let _ = slot.ended.run_until_cancelled(response).await;
                });
            }
            Err(error) => {
                tokio::time::sleep(swarm_identity::pause_after(&error, failures)).await;
                failures = failures.saturating_add(1);
            }
        }
    }
}

async fn respond(mut stream: TcpStream, page: impl Future<Output = String>) -> std::io::Result<()> {
    let head = read_head(&mut stream).await?;
    let (status, body) = match request_kind(&head) {
        RequestKind::Metrics => ("200 OK", page.await),
        RequestKind::OtherPath => ("404 Not Found", "metrics are served at /metrics\n".to_owned()),
        RequestKind::OtherMethod => ("405 Method Not Allowed", "method not allowed; use GET\n".to_owned()),
        RequestKind::NotHttp => ("400 Bad Request", "malformed HTTP request\n".to_owned()),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        text::CONTENT_TYPE,
        body.len()
    );
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(body.as_bytes()).await?;
    stream.shutdown().await
}

/// Reads the request up to the empty line, at most `HEAD_BYTES`.
async fn read_head(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let mut head = Vec::new();
    while head.len() < HEAD_BYTES && !head.windows(4).any(|end| end == b"\r\n\r\n") {
        if stream.read_buf(&mut head).await? == 0 {
            break;
        }
    }
    Ok(head)
}

#[derive(Debug, PartialEq, Eq)]
enum RequestKind {
    Metrics,
    OtherPath,
    OtherMethod,
    NotHttp,
}

fn request_kind(head: &[u8]) -> RequestKind {
    let text = String::from_utf8_lossy(head);
    let Some((line, _)) = text.split_once("\r\n") else { return RequestKind::NotHttp };
    let words: Vec<&str> = line.split(' ').collect();
    match words.as_slice() {
        ["GET", target, version] if version.starts_with("HTTP/1.") => match target.split('?').next() {
            Some("/metrics") => RequestKind::Metrics,
            _ => RequestKind::OtherPath,
        },
        [_, _, version] if version.starts_with("HTTP/1.") => RequestKind::OtherMethod,
        _ => RequestKind::NotHttp,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_get_metrics_is_served() {
        for (head, expected) in [
            ("GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", RequestKind::Metrics),
            ("GET /metrics?x=1 HTTP/1.0\r\n\r\n", RequestKind::Metrics),
            ("GET / HTTP/1.1\r\n\r\n", RequestKind::OtherPath),
            ("GET /metricsx HTTP/1.1\r\n\r\n", RequestKind::OtherPath),
            ("POST /metrics HTTP/1.1\r\n\r\n", RequestKind::OtherMethod),
            ("PRI * HTTP/2.0\r\n\r\n", RequestKind::NotHttp),
            ("\u{16}\u{3}\u{1}", RequestKind::NotHttp),
            ("GET /metrics", RequestKind::NotHttp),
        ] {
            assert_eq!(request_kind(head.as_bytes()), expected, "{head:?}");
        }
    }

    /// A container can open such connections, and Prometheus must still get its response.
    #[tokio::test]
    async fn idle_connections_do_not_stop_the_metrics() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        tokio::spawn(serve_page(listener, || async { "swarmd_up 1".to_owned() }));
        let mut idle = Vec::new();
        for _ in 0..200 {
            idle.push(TcpStream::connect(addr).await.unwrap());
        }
        let mut scraper = TcpStream::connect(addr).await.unwrap();
        scraper.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        // Shorter than the deadline at which idle connections end by themselves.
        tokio::time::timeout(DEADLINE / 2, scraper.read_to_string(&mut answer)).await.unwrap().unwrap();
        assert!(answer.ends_with("swarmd_up 1"), "{answer}");
    }
}
