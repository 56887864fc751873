//! The client of the engine's API: one function for each request.

use crate::DRIVER;
use crate::api::{
    ConnectContainer, ContainerDetails, ContainerSummary, CreateNetwork, CreatedContainer,
    DisconnectContainer, EngineNetwork, EngineVersion, EngineVolume, Event, ImageDetails, PullProgress,
};
use crate::info::EngineInfo;
use crate::process::EngineProcess;
use crate::registry::{RegistryImage, resolve_image};
use crate::transport::{DockerError, Lines, Pieces, Target, Transport, parse, request_without_body};
use hyper::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// The newest version of the API whose changes are known not to matter here (Docker 29).
pub const NEWEST: Version = (1, 53);

/// The last version that shows the `--mac-address` of a stopped container.
const SHOWS_CHOSEN_MAC: Version = (1, 51);
/// The first version that uses the MAC address with which a container is connected.
const CONNECTS_WITH_MAC: Version = (1, 54);

pub type Version = (u32, u32);

/// A pull is considered stalled if the registry sends nothing for this long.
const PULL_SILENCE: Duration = Duration::from_secs(120);

/// A client of one engine. It uses a version of the API that both know.
#[derive(Debug, Clone)]
pub struct DockerClient {
    transport: Transport,
    version: Version,
    /// The range of API versions that the engine supports.
    oldest_offered: Version,
    newest_offered: Version,
    engine_run: Arc<str>,
}

impl DockerClient {
    /// `deadline` applies to each later request, too.
    pub async fn connect(engine: &EngineProcess, deadline: Duration) -> Result<Self, DockerError> {
        let transport = Transport { target: Target::Running(Arc::new(engine.clone())), deadline };
        let path = "/version";
        let response = transport.request(Method::GET, path, String::new()).await?;
        let offered: EngineVersion = parse(path, &response)?;
        Ok(Self {
            transport,
            version: choose_version(&offered)?,
            oldest_offered: parse_version(&offered.oldest).unwrap_or_default(),
            newest_offered: parse_version(&offered.newest).unwrap_or_default(),
            engine_run: engine.run.as_str().into(),
        })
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
        Ok(Events { path, lines })
    }

    /// The signal and start events of containers during the last `within`, oldest first. Engines remember a few hundred events.
    pub async fn past_signals(&self, within: Duration) -> Result<Vec<Event>, DockerError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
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
        self.get(&format!("/containers/{}/json", checked_id(id)?)).await
    }

    /// Like [`Self::inspect_container`], and with the container's `--mac-address` even if it is stopped.
    pub async fn inspect_with_chosen_mac(&self, id: &str) -> Result<ContainerDetails, DockerError> {
        self.nearest(SHOWS_CHOSEN_MAC).inspect_container(id).await
    }

    pub async fn start_container(&self, id: &str) -> Result<(), DockerError> {
        self.post(&format!("/containers/{}/start", checked_id(id)?), String::new()).await
    }

    /// Reads a container's log. `query`: as in the engine's API.
    pub async fn read_log(&self, id: &str, query: &str) -> Result<Pieces, DockerError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"=&%._-".contains(&byte);
        if !query.bytes().all(is_allowed) {
            return Err(DockerError::Invalid(query.into()));
        }
        self.transport.pieces(&self.path(&format!("/containers/{}/logs?{query}", checked_id(id)?))).await
    }

    /// Returns the container's ID. `body`: as in the engine's API.
    pub async fn create_container(&self, name: &str, body: &Value) -> Result<String, DockerError> {
        let path = self.path(&format!("/containers/create?name={}", checked_id(name)?));
        let response = self.transport.request(Method::POST, &path, body.to_string()).await?;
        Ok(parse::<CreatedContainer>(&path, &response)?.id)
    }

    /// Stops a container with its own stop signal and timeout, and returns when it has exited. That may take as long as its grace period.
    pub async fn stop_container(&self, id: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/containers/{}/stop", checked_id(id)?));
        let (head, body) =
            self.transport.exchange(request_without_body(Method::POST, &path, None)?).await?.into_parts();
        // 304: the container has already stopped.
        if head.status.is_success() || head.status == StatusCode::NOT_MODIFIED {
            return Ok(());
        }
        Err(DockerError::refused(head.status, &body))
    }

    pub async fn kill_container(&self, id: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/containers/{}/kill", checked_id(id)?));
        self.transport.request(Method::POST, &path, String::new()).await.map(drop)
    }

    pub async fn rename_container(&self, id: &str, name: &str) -> Result<(), DockerError> {
        self.post(
            &format!("/containers/{}/rename?name={}", checked_id(id)?, checked_id(name)?),
            String::new(),
        )
        .await
    }

    /// Removes a container with its anonymous volumes. A running container is killed.
    pub async fn remove_container(&self, id: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/containers/{}?force=true&v=true", checked_id(id)?));
        self.transport.request(Method::DELETE, &path, String::new()).await.map(drop)
    }

    /// `None` if the host does not have the image.
    pub async fn inspect_image(&self, image: &str) -> Result<Option<ImageDetails>, DockerError> {
        self.find(&format!("/images/{}/json", utf8_percent_encode(image, NON_ALPHANUMERIC))).await
    }

    /// `None` if there is no such volume.
    pub async fn inspect_volume(&self, name: &str) -> Result<Option<EngineVolume>, DockerError> {
        self.find(&format!("/volumes/{}", checked_id(name)?)).await
    }

    /// `within`: how long the registry may take.
    pub async fn resolve_image(
        &self,
        image: &str,
        login: Option<&str>,
        within: Duration,
    ) -> Result<RegistryImage, DockerError> {
        resolve_image(&Transport { deadline: within, ..self.transport.clone() }, image, login).await
    }

    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, DockerError> {
        match self.get(path).await {
            Err(DockerError::Refused { status: 404, .. }) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Pulls an image from its registry. `login`: the value of `X-Registry-Auth`. `start_within`: how long the registry may take to begin.
    pub async fn pull_image(
        &self,
        image: &str,
        login: Option<&str>,
        start_within: Duration,
    ) -> Result<(), DockerError> {
        // Without a tag the engine would pull all tags.
        let last_segment = image.rsplit('/').next().unwrap_or(image);
        let has_tag_or_digest = last_segment.contains([':', '@']);
        let tag = if has_tag_or_digest { "" } else { "&tag=latest" };
        let image = utf8_percent_encode(image, NON_ALPHANUMERIC);
        let path = self.path(&format!("/images/create?fromImage={image}{tag}"));
        let begin_pull = async {
            let mut lines =
                self.transport.exchange_lines(request_without_body(Method::POST, &path, login)?).await?;
            let first_line = lines.next().await?;
            Ok::<_, DockerError>((lines, first_line))
        };
        let (mut lines, mut line) =
            timeout(start_within, begin_pull).await.map_err(|_| DockerError::Timeout(start_within))??;
        // The engine responds with 200 before it pulls, so an error arrives as the last line.
        while let Some(progress) = line {
            if let Ok(PullProgress { error }) = serde_json::from_slice(&progress)
                && !error.is_empty()
            {
                return Err(DockerError::Refused { status: 500, message: error });
            }
            let next = timeout(PULL_SILENCE, lines.next()).await;
            line = next.map_err(|_| DockerError::Timeout(PULL_SILENCE))??;
        }
        Ok(())
    }

    /// The engine rejects this while a container uses the image.
    pub async fn remove_image(&self, image: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/images/{}", utf8_percent_encode(image, NON_ALPHANUMERIC)));
        self.transport.request(Method::DELETE, &path, String::new()).await.map(drop)
    }

    pub async fn list_networks(&self) -> Result<Vec<EngineNetwork>, DockerError> {
        self.list("/networks").await
    }

    /// The engine's networks that belong to the cluster.
    pub async fn list_our_networks(&self) -> Result<Vec<EngineNetwork>, DockerError> {
        let networks = self.list_networks().await?.into_iter();
        Ok(networks.filter(|network| network.driver == DRIVER).collect())
    }

    pub async fn inspect_network(&self, id: &str) -> Result<EngineNetwork, DockerError> {
        self.get(&format!("/networks/{}", checked_id(id)?)).await
    }

    pub async fn create_network(&self, network: &CreateNetwork) -> Result<(), DockerError> {
        self.post("/networks/create", json!(network).to_string()).await
    }

    pub async fn connect_container(
        &self,
        network: &str,
        container: &ConnectContainer,
    ) -> Result<(), DockerError> {
        let path = format!("/networks/{}/connect", checked_id(network)?);
        self.nearest(CONNECTS_WITH_MAC).post(&path, json!(container).to_string()).await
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
        self.post(&format!("/networks/{}/connect", checked_id(network)?), body.to_string()).await
    }

    pub async fn disconnect_container(
        &self,
        network: &str,
        container: &DisconnectContainer,
    ) -> Result<(), DockerError> {
        self.post(&format!("/networks/{}/disconnect", checked_id(network)?), json!(container).to_string())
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

    async fn post(&self, path: &str, body: String) -> Result<(), DockerError> {
        self.transport.request(Method::POST, &self.path(path), body).await.map(drop)
    }

    fn path(&self, path: &str) -> String {
        let (major, minor) = self.version;
        format!("/v{major}.{minor}{path}")
    }
}

pub struct Events {
    path: String,
    lines: Lines,
}

impl Events {
    /// `None` when the engine has ended the stream. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Result<Option<Event>, DockerError> {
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

#[cfg(test)]
#[test]
fn chosen_version_is_one_that_the_engine_has() {
    let choose = |newest: &str, oldest: &str| {
        choose_version(&EngineVersion { newest: newest.into(), oldest: oldest.into() }).ok()
    };
    assert_eq!(choose("1.41", "1.12"), Some((1, 41)));
    assert_eq!(choose("1.41", ""), Some((1, 41)));
    assert_eq!(choose("1.54", "1.44"), Some(NEWEST));
    assert_eq!(choose("1.99", "1.60"), Some((1, 60)));
    assert_eq!(choose("", "1.44"), None);
}
