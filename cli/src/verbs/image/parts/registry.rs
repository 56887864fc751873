//! Receives one push on 127.0.0.1 (OCI distribution specification, "Pushing blobs"). It serves no content, and verifies none.

use super::{MAX_MANIFEST_BYTES, Manifest};
use crate::verbs::image::export::unlinked_file;
use futures::stream::{FuturesUnordered, StreamExt};
use http::header::{CONTENT_LENGTH, LOCATION, RANGE};
use http::response::Builder;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_images::sha256;
use swarm_model::{Digest, MAX_IMAGE_LAYERS};
use tokio::net::{TcpListener, TcpStream};

/// The engine remembers up to 50 repositories for each layer. A new port for each push would make it forget the user's registries.
const PREFERRED_PORT: u16 = 23770;
pub const REPOSITORY: &str = "swarmctl-push";
/// The engine uploads five layers at a time by default.
const MAX_CONNECTIONS: usize = 32;
/// For each layer and the config, and as many again for retries.
const MAX_UPLOADS: usize = 2 * (MAX_IMAGE_LAYERS + 1);
const DIGEST_HEADER: &str = "Docker-Content-Digest";

pub struct Registry {
    listener: TcpListener,
    address: SocketAddr,
    declared: Declared,
    state: Mutex<State>,
}

/// The blobs that the registry declares to have, so that the engine does not send them.
pub enum Declared {
    AllBut(Digest),
    Only(BTreeSet<Digest>),
}

#[derive(Default)]
pub struct Pushed {
    /// By the digests that their senders have named.
    pub blobs: BTreeMap<Digest, Arc<File>>,
    pub manifest: Option<Manifest>,
}

#[derive(Default)]
struct State {
    /// The index is the upload's ID.
    uploads: Vec<Arc<File>>,
    remaining_bytes: u64,
    last_pulled: Option<Digest>,
    pushed: Pushed,
}

impl Registry {
    pub async fn bind(declared: Declared, max_bytes: u64) -> io::Result<Self> {
        let addresses = [PREFERRED_PORT, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let listener = TcpListener::bind(addresses.as_slice()).await?;
        let state = Mutex::new(State { remaining_bytes: max_bytes, ..State::default() });
        Ok(Self { address: listener.local_addr()?, listener, declared, state })
    }

    pub fn repository(&self) -> String {
        format!("{}/{REPOSITORY}", self.address)
    }

    /// The digest in the latest request for a manifest.
    pub fn last_pulled(&self) -> Option<Digest> {
        self.state().last_pulled
    }

    /// Closes the port.
    pub fn finish(self) -> Pushed {
        std::mem::take(&mut self.state().pushed)
    }

    /// Returns when a request fails, because the engine would repeat it for a minute.
    pub async fn serve(&self) -> io::Result<Infallible> {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                    connections.push(self.serve_connection(accepted?.0));
                }
                Some(served) = connections.next() => served?,
            }
        }
    }

    async fn serve_connection(&self, stream: TcpStream) -> io::Result<()> {
        let service = service_fn(|request| self.respond(request));
        match http1::Builder::new().serve_connection(TokioIo::new(stream), service).await {
            Err(error) if error.is_user() => Err(io::Error::other(error)),
            // The engine's first connection fails, because it tries TLS.
            _ => Ok(()),
        }
    }

    async fn respond(&self, request: Request<Incoming>) -> io::Result<Response<Empty<Bytes>>> {
        self.route(request).await?.body(Empty::new()).map_err(io::Error::other)
    }

    async fn route(&self, request: Request<Incoming>) -> io::Result<Builder> {
        let (head, body) = request.into_parts();
        let segments = Vec::from_iter(head.uri.path().split('/').filter(|segment| !segment.is_empty()));
        match (head.method, segments.as_slice()) {
            (Method::GET, ["v2"]) => Ok(status(StatusCode::OK)),
            (Method::HEAD, ["v2", REPOSITORY, "blobs", digest]) => Ok(self.describe_blob(parse(digest)?)),
            (Method::POST, ["v2", REPOSITORY, "blobs", "uploads"]) => self.begin_upload(),
            (Method::PATCH, ["v2", REPOSITORY, "blobs", "uploads", id]) => {
                self.append(parse(id)?, body).await
            }
            (Method::PUT, ["v2", REPOSITORY, "blobs", "uploads", id]) => {
                let digest = head.uri.query().and_then(|query| query.strip_prefix("digest="));
                self.finish_upload(parse(id)?, parse(&digest.unwrap_or_default().replace("%3A", ":"))?)
            }
            (Method::PUT, ["v2", REPOSITORY, "manifests", _]) => self.receive_manifest(body).await,
            (_, ["v2", REPOSITORY, "manifests", digest]) => {
                self.state().last_pulled = digest.parse().ok();
                Ok(status(StatusCode::NOT_FOUND))
            }
            _ => Ok(status(StatusCode::NOT_FOUND)),
        }
    }

    /// The engine copies the size only into the manifest, where nothing reads it.
    fn describe_blob(&self, digest: Digest) -> Builder {
        let is_declared = match &self.declared {
            Declared::AllBut(other) => digest != *other,
            Declared::Only(digests) => digests.contains(&digest),
        };
        if !is_declared && !self.state().pushed.blobs.contains_key(&digest) {
            return status(StatusCode::NOT_FOUND);
        }
        status(StatusCode::OK).header(CONTENT_LENGTH, 1).header(DIGEST_HEADER, digest.to_string())
    }

    fn begin_upload(&self) -> io::Result<Builder> {
        let mut state = self.state();
        let id = state.uploads.len();
        if id >= MAX_UPLOADS {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        state.uploads.push(Arc::new(unlinked_file()?));
        Ok(upload_status(id, 0))
    }

    async fn append(&self, id: usize, body: Incoming) -> io::Result<Builder> {
        let file = self.upload(id)?;
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(io::Error::other)?;
            let mut state = self.state();
            let remaining = state.remaining_bytes.checked_sub(chunk.len() as u64);
            state.remaining_bytes = remaining.ok_or(io::ErrorKind::QuotaExceeded)?;
            (&*file).write_all(&chunk)?;
        }
        Ok(upload_status(id, file.metadata()?.len()))
    }

    fn finish_upload(&self, id: usize, digest: Digest) -> io::Result<Builder> {
        let file = self.upload(id)?;
        let blobs = &mut self.state().pushed.blobs;
        if blobs.len() >= MAX_UPLOADS {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        blobs.insert(digest, file);
        Ok(status(StatusCode::CREATED).header(DIGEST_HEADER, digest.to_string()))
    }

    async fn receive_manifest(&self, body: Incoming) -> io::Result<Builder> {
        let json =
            Limited::new(body, MAX_MANIFEST_BYTES).collect().await.map_err(io::Error::other)?.to_bytes();
        self.state().pushed.manifest = Some(serde_json::from_slice(&json)?);
        Ok(status(StatusCode::CREATED).header(DIGEST_HEADER, sha256(&json).to_string()))
    }

    fn upload(&self, id: usize) -> io::Result<Arc<File>> {
        Ok(self.state().uploads.get(id).cloned().ok_or(io::ErrorKind::NotFound)?)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn status(code: StatusCode) -> Builder {
    Response::builder().status(code)
}

fn upload_status(id: usize, received_bytes: u64) -> Builder {
    status(StatusCode::ACCEPTED)
        .header(LOCATION, format!("/v2/{REPOSITORY}/blobs/uploads/{id}"))
        .header("Docker-Upload-UUID", id)
        .header(RANGE, format!("0-{}", received_bytes.saturating_sub(1)))
}

fn parse<T: std::str::FromStr>(text: &str) -> io::Result<T> {
    text.parse().map_err(|_| io::ErrorKind::InvalidInput.into())
}

#[cfg(test)]
#[tokio::test]
async fn upload_beyond_the_limit_ends_the_push() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let registry = Registry::bind(Declared::Only(BTreeSet::new()), 4).await.unwrap();
    assert!(registry.address.ip().is_loopback());
    let uploads = format!("/v2/{REPOSITORY}/blobs/uploads");
    let requests = format!(
        "POST {uploads}/ HTTP/1.1\r\n\r\nPATCH {uploads}/0 HTTP/1.1\r\nContent-Length: 5\r\n\r\n12345"
    );
    let mut stream = TcpStream::connect(registry.address).await.unwrap();
    let send = async {
        // The end of another connection must not stall this one.
        let mut other = TcpStream::connect(registry.address).await?;
        other.shutdown().await?;
        other.read_to_end(&mut Vec::new()).await?;
        stream.write_all(requests.as_bytes()).await
    };
    let (served, sent) = tokio::join!(super::unless_silent(registry.serve()), send);
    sent.unwrap();
    assert_ne!(served.unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert_eq!(registry.upload(0).unwrap().metadata().unwrap().len(), 0);
}
