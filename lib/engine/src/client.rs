//! The client of the engine's API: one function for each request.
//!
//! The engine serves most requests from memory, and those have a deadline. Others wait for a volume plugin, a registry or the lock of a
//! container. Their duration says nothing about the engine, so pings tell a slow request from an engine that hangs.

pub mod container_call;
pub mod exec;
pub mod images;
mod load;
mod pull;
pub mod stats;
mod volumes;

use crate::api::{
    ConnectContainer, ContainerDetails, ContainerSummary, CreateNetwork, CreatedContainer,
    DisconnectContainer, EngineNetwork, EngineVersion, EngineVolume, Event,
};
use crate::info::EngineInfo;
use crate::process::EngineProcess;
use crate::transport::{DockerError, Lines, Pieces, Target, Transport, parse};
use hyper::Method;
use hyper::body::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The newest version of the API whose changes are known not to matter here (Docker 29).
pub const NEWEST: Version = (1, 56);

/// The last version that shows the `--mac-address` of a stopped container.
const SHOWS_CHOSEN_MAC: Version = (1, 51);
/// The first version that uses the MAC address with which a container is connected.
const CONNECTS_WITH_MAC: Version = (1, 54);

pub type Version = (u32, u32);

/// The engine locks a container while it mounts or unmounts its volumes, and gives a plugin up to two minutes for each. The limit keeps
/// repeated requests about a container that hangs from piling up.
const LOCK_WAIT: Duration = Duration::from_secs(300);

/// A client of one engine. It uses a version of the API that both know.
#[derive(Debug, Clone)]
pub struct DockerClient {
    transport: Transport,
    version: Version,
    /// The range of API versions that the engine supports.
    oldest_offered: Version,
    newest_offered: Version,
    engine_run: Arc<str>,
    lock_wait: Duration,
}

impl DockerClient {
    /// `deadline` also applies to pings, and to each later request that the engine serves from memory.
    pub async fn connect(engine: &EngineProcess, deadline: Duration) -> Result<Self, DockerError> {
        Self::negotiate(
            Transport { target: Target::Running(Arc::new(engine.clone())), deadline },
            &engine.run,
        )
        .await
    }

    /// A client that outlasts a restart of the engine.
    pub async fn at_socket(socket: &std::path::Path, deadline: Duration) -> Result<Self, DockerError> {
        Self::negotiate(Transport { target: Target::Socket(socket.into()), deadline }, "").await
    }

    async fn negotiate(transport: Transport, engine_run: &str) -> Result<Self, DockerError> {
        let path = "/version";
        let response = transport.request(Method::GET, path, String::new()).await?;
        let offered: EngineVersion = parse(path, &response)?;
        Ok(Self {
            transport,
            version: choose_version(&offered)?,
            oldest_offered: parse_version(&offered.oldest).unwrap_or_default(),
            newest_offered: parse_version(&offered.newest).unwrap_or_default(),
            engine_run: engine_run.into(),
            lock_wait: LOCK_WAIT,
        })
    }

    /// Sets how long a request waits for a container or an image that is busy.
    pub fn with_lock_wait(self, lock_wait: Duration) -> Self {
        Self { lock_wait, ..self }
    }

    /// See [`EngineProcess::run`].
    pub fn engine_run(&self) -> &str {
        &self.engine_run
    }

    /// The version of the API that this client uses.
    pub fn version(&self) -> Version {
        self.version
    }

    /// A client that uses this version of the API, or the nearest one that the engine has.
    fn nearest(&self, wanted: Version) -> Self {
        Self { version: wanted.min(self.newest_offered).max(self.oldest_offered), ..self.clone() }
    }

    pub async fn info(&self) -> Result<EngineInfo, DockerError> {
        self.get("/info").await
    }

    pub async fn events(&self, kinds: &[&str]) -> Result<Events, DockerError> {
        let path = self.path(&format!("/events?{}", filter("type", kinds)));
        let lines = self.transport.stream(&path).await?;
        Ok(Events::new(path, lines))
    }

    /// The signal and start events of containers during the last `within`, oldest first. Engines remember a few hundred events.
    pub async fn past_signals(&self, within: Duration) -> Result<Vec<Event>, DockerError> {
        let now = swarm_os::since_epoch().as_secs();
        let filters = json!({ "type": ["container"], "event": ["start", "kill"] }).to_string();
        let filters = utf8_percent_encode(&filters, NON_ALPHANUMERIC);
        let since = now.saturating_sub(within.as_secs());
        let path = self.path(&format!("/events?since={since}&until={now}&filters={filters}"));
        let body = self.transport.request(Method::GET, &path, String::new()).await?;
        let lines = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
        lines.map(|line| parse(&path, line)).collect()
    }

    pub async fn running_containers(&self) -> Result<Vec<ContainerSummary>, DockerError> {
        self.list("/containers/json").await
    }

    /// The containers that match a filter, also those that are stopped.
    pub async fn all_containers(
        &self,
        key: &str,
        values: &[&str],
    ) -> Result<Vec<ContainerSummary>, DockerError> {
        self.list(&format!("/containers/json?all=true&{}", filter(key, values))).await
    }

    pub async fn inspect_container(&self, id: &str) -> Result<ContainerDetails, DockerError> {
        self.get_locked(&format!("/containers/{}/json", checked_id(id)?)).await
    }

    /// Like [`Self::inspect_container`], and with the container's `--mac-address` even if it is stopped.
    pub async fn inspect_with_chosen_mac(&self, id: &str) -> Result<ContainerDetails, DockerError> {
        self.nearest(SHOWS_CHOSEN_MAC).inspect_container(id).await
    }

    /// Has no deadline, because the engine has its own for each volume.
    pub async fn start_container(&self, id: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/containers/{}/start", checked_id(id)?));
        self.transport.slow_request(Method::POST, &path, String::new()).await.map(drop)
    }

    /// Reads `/etc/passwd` of a container, which need not run. Empty unless that is a regular file.
    pub async fn read_passwd(&self, id: &str) -> Result<String, DockerError> {
        let path = format!("/containers/{}/archive?path=/etc/passwd", checked_id(id)?);
        let archive = self.request_locked(Method::GET, &path, String::new()).await?;
        let text =
            first_file(&archive).map_err(|e| DockerError::Unreadable { path, error: e.to_string() })?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// Reads a container's log. `query`: as in the engine's API.
    pub async fn read_log(&self, id: &str, query: &str) -> Result<Pieces, DockerError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"=&%._-".contains(&byte);
        if !query.bytes().all(is_allowed) {
            return Err(DockerError::Invalid(query.into()));
        }
        self.transport.pieces(&self.path(&format!("/containers/{}/logs?{query}", checked_id(id)?))).await
    }

    /// Returns the container's ID. `body`: as in the engine's API. Has no deadline, because the engine creates and fills the volumes.
    pub async fn create_container(&self, name: &str, body: &Value) -> Result<String, DockerError> {
        let path = self.path(&format!("/containers/create?name={}", checked_id(name)?));
        let response = self.transport.slow_request(Method::POST, &path, body.to_string()).await?;
        Ok(parse::<CreatedContainer>(&path, &response)?.id)
    }

    /// Stops a container with its own stop signal and timeout, and returns when it has exited. That may take as long as its grace period.
    pub async fn stop_container(&self, id: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/containers/{}/stop", checked_id(id)?));
        self.transport.slow_request(Method::POST, &path, String::new()).await.map(drop)
    }

    pub async fn kill_container(&self, id: &str) -> Result<(), DockerError> {
        self.post_locked(&format!("/containers/{}/kill", checked_id(id)?), String::new()).await
    }

    pub async fn pause_container(&self, id: &str) -> Result<(), DockerError> {
        self.post_locked(&format!("/containers/{}/pause", checked_id(id)?), String::new()).await
    }

    /// Succeeds if the container is not paused, or is gone.
    pub async fn unpause_container(&self, id: &str) -> Result<(), DockerError> {
        let path = format!("/containers/{}/unpause", checked_id(id)?);
        let Err(error) = self.post_locked(&path, String::new()).await else { return Ok(()) };
        match self.inspect_container(id).await {
            Ok(found) if !found.state.paused => Ok(()),
            Err(DockerError::Refused { status: 404, .. }) => Ok(()),
            Ok(_) | Err(_) => Err(error),
        }
    }

    pub async fn rename_container(&self, id: &str, name: &str) -> Result<(), DockerError> {
        let path = format!("/containers/{}/rename?name={}", checked_id(id)?, checked_id(name)?);
        self.post_locked(&path, String::new()).await
    }

    /// Removes a container with its anonymous volumes. A running container is killed.
    pub async fn remove_container(&self, id: &str) -> Result<(), DockerError> {
        let path = format!("/containers/{}?force=true&v=true", checked_id(id)?);
        self.request_locked(Method::DELETE, &path, String::new()).await.map(drop)
    }

    /// Like `remove_container`, but its anonymous volumes stay.
    pub async fn remove_container_only(&self, id: &str) -> Result<(), DockerError> {
        let path = format!("/containers/{}?force=true", checked_id(id)?);
        self.request_locked(Method::DELETE, &path, String::new()).await.map(drop)
    }

    /// `None` if there is no such volume.
    pub async fn inspect_volume(&self, name: &str) -> Result<Option<EngineVolume>, DockerError> {
        self.find(&format!("/volumes/{}", checked_id(name)?)).await
    }

    pub async fn list_networks(&self) -> Result<Vec<EngineNetwork>, DockerError> {
        self.list("/networks").await
    }

    /// The engine's networks that belong to the cluster.
    pub async fn list_our_networks(&self) -> Result<Vec<EngineNetwork>, DockerError> {
        let networks = self.list_networks().await?.into_iter();
        Ok(networks.filter(EngineNetwork::is_of_cluster).collect())
    }

    pub async fn inspect_network(&self, id: &str) -> Result<EngineNetwork, DockerError> {
        self.get(&format!("/networks/{}", checked_id(id)?)).await
    }

    pub async fn create_network(&self, network: &CreateNetwork) -> Result<(), DockerError> {
        let path = self.path("/networks/create");
        self.transport.request(Method::POST, &path, json!(network).to_string()).await.map(drop)
    }

    pub async fn connect_container(
        &self,
        network: &str,
        container: &ConnectContainer,
    ) -> Result<(), DockerError> {
        let path = format!("/networks/{}/connect", checked_id(network)?);
        self.nearest(CONNECTS_WITH_MAC).post_locked(&path, json!(container).to_string()).await
    }

    /// False if the engine ignores the MAC address in [`Self::connect_container`].
    pub fn connects_with_mac(&self) -> bool {
        self.newest_offered >= CONNECTS_WITH_MAC
    }

    /// Connects a container as a service describes it. `endpoint`: as in the engine's API.
    pub async fn connect_with(
        &self,
        network: &str,
        container: &str,
        endpoint: &Value,
    ) -> Result<(), DockerError> {
        let body = json!({ "Container": container, "EndpointConfig": endpoint });
        self.post_locked(&format!("/networks/{}/connect", checked_id(network)?), body.to_string()).await
    }

    pub async fn disconnect_container(
        &self,
        network: &str,
        container: &DisconnectContainer,
    ) -> Result<(), DockerError> {
        self.post_locked(
            &format!("/networks/{}/disconnect", checked_id(network)?),
            json!(container).to_string(),
        )
        .await
    }

    pub async fn remove_network(&self, id: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/networks/{}", checked_id(id)?));
        self.transport.request(Method::DELETE, &path, String::new()).await.map(drop)
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, DockerError> {
        let path = self.path(path);
        let response = self.transport.request(Method::GET, &path, String::new()).await?;
        parse(&path, &response)
    }

    /// The engine may send `null` for an empty list.
    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, DockerError> {
        self.get::<Option<Vec<T>>>(path).await.map(Option::unwrap_or_default)
    }

    /// Sends a request that has to wait while its object is busy.
    async fn request_locked(&self, method: Method, path: &str, body: String) -> Result<Bytes, DockerError> {
        let path = self.path(path);
        let response = timeout(self.lock_wait, self.transport.slow_request(method, &path, body)).await;
        response.map_err(|_| DockerError::Timeout(self.lock_wait))?
    }

    async fn get_locked<T: DeserializeOwned>(&self, path: &str) -> Result<T, DockerError> {
        let response = self.request_locked(Method::GET, path, String::new()).await?;
        parse(&self.path(path), &response)
    }

    async fn post_locked(&self, path: &str, body: String) -> Result<(), DockerError> {
        self.request_locked(Method::POST, path, body).await.map(drop)
    }

    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, DockerError> {
        match self.get_locked(path).await {
            Err(DockerError::Refused { status: 404, .. }) => Ok(None),
            found => found.map(Some),
        }
    }

    fn path(&self, path: &str) -> String {
        let (major, minor) = self.version;
        format!("/v{major}.{minor}{path}")
    }
}

pub struct Events<E = Event> {
    path: String,
    lines: Lines,
    event: PhantomData<E>,
}

impl<E: DeserializeOwned> Events<E> {
    fn new(path: String, lines: Lines) -> Self {
        Self { path, lines, event: PhantomData }
    }

    /// `None` when the engine has ended the stream. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Result<Option<E>, DockerError> {
        while let Some(line) = self.lines.next().await? {
            if !line.trim_ascii().is_empty() {
                return parse(&self.path, &line).map(Some);
            }
        }
        Ok(None)
    }
}

/// Chooses the newest version of the API that both sides know. If the engine no longer supports any version known here, its oldest one is
/// used: that probably still has the requests made here, which have long been part of the API.
fn choose_version(offered: &EngineVersion) -> Result<Version, DockerError> {
    let newest =
        parse_version(&offered.newest).ok_or_else(|| DockerError::Version(offered.newest.clone()))?;
    // Engines before 1.25 do not send their oldest version.
    Ok(newest.min(NEWEST).max(parse_version(&offered.oldest).unwrap_or_default()))
}

pub fn parse_version(given: &str) -> Option<Version> {
    let (major, minor) = given.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Accepts only IDs that stay one segment of a path. Encoding them is not enough: the engine decodes a path before it resolves `..`.
fn checked_id(id: &str) -> Result<&str, DockerError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let is_id = id.starts_with(|first: char| first.is_ascii_alphanumeric()) && id.bytes().all(is_allowed);
    is_id.then_some(id).ok_or_else(|| DockerError::Invalid(id.into()))
}

/// The part of a query that selects the objects with one of these values for `key`.
fn filter(key: &str, values: &[&str]) -> String {
    let filters = json!({ key: values }).to_string();
    format!("filters={}", utf8_percent_encode(&filters, NON_ALPHANUMERIC))
}

fn first_file(archive: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut data = Vec::new();
    if let Some(entry) = tar::Archive::new(archive).entries()?.next() {
        std::io::copy(&mut entry?, &mut data)?;
    }
    Ok(data)
}

#[cfg(test)]
#[test]
fn chosen_version_is_one_that_the_engine_has() {
    let choose = |newest: &str, oldest: &str| {
        choose_version(&EngineVersion { newest: newest.into(), oldest: oldest.into() }).ok()
    };
    assert_eq!(choose("1.41", "1.12"), Some((1, 41)));
    assert_eq!(choose("1.41", ""), Some((1, 41)));
    assert_eq!(choose("1.56", "1.44"), Some((1, 56)));
    assert_eq!(choose("1.99", "1.44"), Some(NEWEST));
    assert_eq!(choose("1.99", "1.60"), Some((1, 60)));
    assert_eq!(choose("", "1.44"), None);
}
