//! Describes one request and its result, for the request log.

use http::header::HOST;
use http::{Method, request};
use std::net::{IpAddr, SocketAddrV4};
use std::time::Duration;
use swarm_http::Cause;

/// The client has left before the response. The number is nginx's.
pub const NO_RESPONSE: u16 = 499;
const MAX_HOST_BYTES: usize = 260;
const MAX_PATH_BYTES: usize = 256;

#[derive(Debug)]
pub struct Outcome {
    /// Behind a trusted proxy, the address that it reports.
    pub client: IpAddr,
    pub method: Method,
    /// A copy, because the head would keep the connection's buffer in use.
    host_and_path: String,
    host_bytes: usize,
    pub status: u16,
    pub duration: Duration,
    /// Until the head of the response, so a long download is not a slow response. `None` without a response.
    pub latency: Option<Duration>,
    /// Counts only the response's body.
    pub sent_bytes: u64,
    /// The last one that was tried.
    pub task: Option<SocketAddrV4>,
    pub cause: Option<Cause>,
}

impl Outcome {
    pub fn new(client: IpAddr, head: &request::Parts) -> Self {
        let field = || head.headers.get(HOST)?.to_str().ok();
        let authority = head.uri.authority().map(|authority| authority.as_str()).or_else(field);
        // A password can precede the `@`.
        let host = cut(authority.and_then(|text| text.rsplit('@').next()).unwrap_or(""), MAX_HOST_BYTES);
        Self {
            client,
            method: head.method.clone(),
            host_and_path: [host, cut(head.uri.path(), MAX_PATH_BYTES)].concat(),
            host_bytes: host.len(),
            status: NO_RESPONSE,
            duration: Duration::ZERO,
            latency: None,
            sent_bytes: 0,
            task: None,
            cause: Some(Cause::ClientLeft),
        }
    }

    /// As the client wrote it, with any port.
    pub fn host(&self) -> &str {
        self.host_and_path.get(..self.host_bytes).unwrap_or_default()
    }

    /// As the client wrote it, without the query.
    pub fn path(&self) -> &str {
        self.host_and_path.get(self.host_bytes..).unwrap_or_default()
    }
}

fn cut(text: &str, max_bytes: usize) -> &str {
    (0..=text.len().min(max_bytes)).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}
