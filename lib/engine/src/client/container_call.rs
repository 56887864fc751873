//! The requests about a container whose responses are passed on unparsed.

use super::{DockerClient, Version, checked_id};
use crate::log::LogQuery;
use crate::transport::{DockerError, Pieces, Transport};
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Bytes, Frame};
use hyper::http::response::Parts;
use hyper::{Method, Request, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Describes the file that an archive request names.
pub const PATH_STAT_HEADER: &str = "x-docker-container-path-stat";
/// The engine writes each log line separately. Its writes are collected up to this size, or for this time.
const BATCH_BYTES: usize = 128 << 10;
const BATCH_TIME: Duration = Duration::from_millis(10);

pub enum ContainerCall {
    Inspect { size: bool },
    Top { ps_args: String },
    Stats { stream: bool, one_shot: bool },
    Logs(LogQuery),
    StatPath(String),
    ReadArchive(String),
    WriteArchive { path: String, no_overwrite_dir_non_dir: bool, copy_uid_gid: bool, archive: Upload },
}

impl ContainerCall {
    /// The method, and the target below the container's path.
    fn request_line(&self) -> (Method, String) {
        let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        match self {
            Self::Inspect { size } => (Method::GET, format!("json?size={size}")),
            Self::Top { ps_args } => (Method::GET, format!("top?ps_args={}", encoded(ps_args))),
            Self::Stats { stream, one_shot } => {
                (Method::GET, format!("stats?stream={stream}&one-shot={one_shot}"))
            }
            Self::Logs(query) => (Method::GET, format!("logs?{query}")),
            Self::StatPath(path) => (Method::HEAD, format!("archive?path={}", encoded(path))),
            Self::ReadArchive(path) => (Method::GET, format!("archive?path={}", encoded(path))),
            Self::WriteArchive { path, no_overwrite_dir_non_dir, copy_uid_gid, .. } => {
                let flags =
                    format!("noOverwriteDirNonDir={no_overwrite_dir_non_dir}&copyUIDGID={copy_uid_gid}");
                (Method::PUT, format!("archive?path={}&{flags}", encoded(path)))
            }
        }
    }
}

/// A request body. Only `None` completes it: dropping the sender aborts the request.
pub struct Upload(pub mpsc::Receiver<Option<Bytes>>);

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(context).map(|received| match received {
            Some(data) => data.map(|data| Ok(Frame::data(data))),
            None => Some(Err(io::ErrorKind::UnexpectedEof.into())),
        })
    }
}

impl DockerClient {
    /// Returns the response whatever its status, in the format of the engine's API version that is nearest to `version`.
    pub async fn call_container(
        &self,
        id: &str,
        call: ContainerCall,
        version: Version,
    ) -> Result<CallResponse, DockerError> {
        let (method, target) = call.request_line();
        let path = self.nearest(version).path(&format!("/containers/{}/{target}", checked_id(id)?));
        let request = Request::builder().method(method).uri(&path).header(header::HOST, "docker");
        let request = match call {
            ContainerCall::WriteArchive { archive, .. } => request.body(UnsyncBoxBody::new(archive)),
            // With HTTP/1.1 each line would be a chunk, and hyper hands chunks from task to task one by one.
            ContainerCall::Logs(_) => request.version(hyper::Version::HTTP_10).body(UnsyncBoxBody::default()),
            _ => request.body(UnsyncBoxBody::default()),
        };
        let request = request.map_err(|_| DockerError::Invalid(path))?;
        let (head, body) = self.transport.while_alive(self.transport.exchange_pieces(request)).await?;
        Ok(CallResponse { head, body, transport: self.transport.clone(), batch: Vec::new() })
    }
}

pub struct CallResponse {
    head: Parts,
    body: Pieces,
    transport: Transport,
    batch: Vec<u8>,
}

impl CallResponse {
    pub fn status(&self) -> u16 {
        self.head.status.as_u16()
    }

    /// Empty if the header is missing.
    pub fn header(&self, name: &str) -> &str {
        self.head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Turns an error status into [`DockerError::Refused`].
    pub async fn require_success(mut self) -> Result<Self, DockerError> {
        if self.head.status.is_success() {
            return Ok(self);
        }
        let body = self.next().await?.unwrap_or_default();
        Err(DockerError::refused(self.head.status, &body))
    }

    /// The next part of the body; `None` at its end. Waits for as long as the engine responds to pings. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DockerError> {
        if self.batch.is_empty() {
            let Some(first) = self.transport.while_alive(self.body.next()).await? else {
                // Such a body ends with the connection, as it also does when the engine dies.
                if self.head.version == hyper::Version::HTTP_10 {
                    self.transport.request(Method::GET, "/_ping", String::new()).await?;
                }
                return Ok(None);
            };
            self.batch.extend_from_slice(&first);
        }
        timeout(BATCH_TIME, self.fill_batch()).await.unwrap_or(Ok(()))?;
        Ok(Some(std::mem::take(&mut self.batch).into()))
    }

    async fn fill_batch(&mut self) -> Result<(), DockerError> {
        while self.batch.len() < BATCH_BYTES
            && let Some(piece) = self.body.next().await?
        {
            self.batch.extend_from_slice(&piece);
        }
        Ok(())
    }
}

#[cfg(test)]
#[test]
fn path_in_a_container_cannot_change_the_request() {
    let (_, target) = ContainerCall::ReadArchive("/../a b&c=#\r\n".into()).request_line();
    assert_eq!(target, "archive?path=%2F%2E%2E%2Fa%20b%26c%3D%23%0D%0A");
}
