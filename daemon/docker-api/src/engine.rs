//! The host's engine, behind its socket. A connection may make systemd start a stopped engine, as with Docker's own clients.

use crate::body::at;
use crate::error::ApiError;
use crate::version::{self, Offer};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Method, Request, Response, header};
use serde::Deserialize;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_engine::api::EngineVersion;
use swarm_engine::client::parse_version;
use swarm_engine::transport::{Lines, Target, Transport};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// How long the engine's version is cached. An engine may be upgraded while swarmd runs.
const VERSION_CACHE_TIME: Duration = Duration::from_secs(5);
/// How long the engine may take to report its version. Calls of the cluster must not wait for an engine that hangs.
const VERSION_WITHIN: Duration = Duration::from_secs(2);
/// How long the engine may take to answer a read, or to begin a stream.
const DEADLINE: Duration = Duration::from_secs(30);

pub struct HostEngine {
    /// `None` if the engine is disabled.
    socket: Option<PathBuf>,
    /// The socket on which our clients connect. It must not be mistaken for an engine's.
    own: PathBuf,
    cached_facts: Mutex<Option<(Instant, EngineFacts)>>,
}

/// The engine's versions, which the headers of every response show.
#[derive(Debug, Clone, Default)]
pub struct EngineFacts {
    pub offer: Offer,
    /// The engine's response to `/version`. `None` while there is no engine.
    pub version: Option<Value>,
}

impl HostEngine {
    pub fn new(socket: Option<PathBuf>, own: PathBuf) -> Self {
        Self { socket, own, cached_facts: Mutex::default() }
    }

    fn transport(&self) -> Result<Transport, ApiError> {
        let socket = self.socket.as_ref().ok_or_else(|| {
            ApiError::unavailable(
                "the Docker engine is disabled on this host: `docker-socket` is \"none\" in the swarmd configuration",
            )
        })?;
        if is_same_file(socket, &self.own) {
            return Err(ApiError::unavailable(format!(
                "\"{}\" is swarmd's own socket, not a Docker engine; set `docker-socket` in the swarmd configuration to the \
                 engine's own socket",
                socket.display()
            )));
        }
        Ok(Transport { target: Target::Socket(Arc::from(socket.as_path())), deadline: DEADLINE })
    }

    pub async fn connect(&self) -> Result<UnixStream, ApiError> {
        Ok(self.transport()?.target.connect().await?)
    }

    /// Forwards a request, and returns the engine's response whatever its status.
    pub async fn pass(&self, method: Method, path: &str, body: Bytes) -> Result<Response<Bytes>, ApiError> {
        let mut request = Request::builder().method(method).uri(path).header(header::HOST, "docker");
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(Full::new(body));
        let request = request.map_err(|_| ApiError::bad_request(format!("invalid path {path:?}")))?;
        Ok(self.transport()?.exchange(request).await?)
    }

    /// The engine's response as JSON. Times out quickly if the engine hangs.
    pub async fn read(&self, path: &str) -> Result<Value, ApiError> {
        if self.facts().await.version.is_none() {
            // If the settings are the cause, this gives the more exact error.
            self.transport()?;
            return Err(ApiError::unavailable("the Docker engine on this host is not responding"));
        }
        self.get(path).await
    }

    async fn get(&self, path: &str) -> Result<Value, ApiError> {
        let body = self.transport()?.request(Method::GET, path, String::new()).await?;
        serde_json::from_slice(&body).map_err(|e| {
            ApiError::unavailable(format!("the engine's response to {path} is not valid JSON: {e}"))
        })
    }

    pub async fn lines(&self, path: &str) -> Result<Lines, ApiError> {
        Ok(self.transport()?.stream(path).await?)
    }

    /// The API version to put into relayed responses. `None` unless the engine's version is known to be newer than the one offered to clients.
    pub fn lowered_version(&self) -> Option<String> {
        let cached_facts = self.cached_facts.try_lock().ok()?;
        let (_, facts) = cached_facts.as_ref()?;
        let engine = at(facts.version.as_ref()?, "/ApiVersion").as_str().and_then(parse_version)?;
        (engine > facts.offer.newest).then(|| version::text(facts.offer.newest))
    }

    /// Returns the versions that the engine offers, or swarmd's own if there is no engine.
    pub async fn facts(&self) -> EngineFacts {
        let mut cached_facts = self.cached_facts.lock().await;
        if let Some((_, facts)) =
            cached_facts.as_ref().filter(|(since, _)| since.elapsed() < VERSION_CACHE_TIME)
        {
            return facts.clone();
        }
        let facts = match timeout(VERSION_WITHIN, self.get("/version")).await {
            Ok(Ok(version)) => {
                let offered = EngineVersion::deserialize(&version).unwrap_or_default();
                EngineFacts { offer: (&offered).into(), version: Some(version) }
            }
            // Not cached, so that a starting engine is noticed at once.
            Ok(Err(_)) => return EngineFacts::default(),
            // Cached, so that an engine that hangs does not delay every request.
            Err(_timeout) => {
                // A client that is offered a newer version than a slow engine has would be rejected by it.
                let offer = cached_facts.as_ref().map(|(_, facts)| facts.offer).unwrap_or_default();
                EngineFacts { offer, version: None }
            }
        };
        *cached_facts = Some((Instant::now(), facts.clone()));
        facts
    }
}

/// True if both paths resolve to the same file, following symlinks.
pub fn is_same_file(a: &Path, b: &Path) -> bool {
    a == b || a.canonicalize().is_ok_and(|a| b.canonicalize().is_ok_and(|b| a == b))
}
