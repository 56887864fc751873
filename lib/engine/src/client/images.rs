//! The requests about images, and their responses.

use super::{DockerClient, Events, filter};
use crate::api::{Actor, null_as_default};
use crate::registry::{RegistryImage, resolve_image};
use crate::transport::{DockerError, Transport};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// An image on the host.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ImageDetails {
    pub id: String,
    /// The containerd image store also lists names with a digest here.
    #[serde(deserialize_with = "null_as_default")]
    pub repo_tags: Vec<String>,
    /// Each is `REPOSITORY@DIGEST`.
    #[serde(deserialize_with = "null_as_default")]
    pub repo_digests: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    metadata: Metadata,
    /// Since API 1.53, with the containerd image store.
    #[serde(deserialize_with = "null_as_default")]
    identity: Identity,
    #[serde(deserialize_with = "null_as_default")]
    config: ImageConfig,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ImageConfig {
    #[serde(deserialize_with = "null_as_default")]
    volumes: BTreeMap<String, IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Metadata {
    last_tag_time: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Identity {
    #[serde(deserialize_with = "null_as_default")]
    pull: Vec<Source>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Source {
    repository: String,
}

impl ImageDetails {
    /// The paths of its `VOLUME` instructions.
    pub fn volumes(&self) -> impl Iterator<Item = &str> {
        self.config.volumes.keys().map(String::as_str)
    }

    /// When the image was last tagged, in milliseconds since 1970; 0 for never. Only the containerd image store counts a pull.
    pub fn tagged_ms(&self) -> u64 {
        let time = OffsetDateTime::parse(&self.metadata.last_tag_time, &Rfc3339).ok();
        time.and_then(|time| u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()).unwrap_or(0)
    }

    /// The repositories that the image was pulled from or pushed to, if the engine says so.
    pub fn sources(&self) -> Vec<String> {
        self.identity.pull.iter().map(|source| source.repository.clone()).collect()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ImageEvent {
    #[serde(rename = "Action")]
    action: String,
    #[serde(rename = "Actor", deserialize_with = "null_as_default")]
    actor: Actor,
    #[serde(rename = "timeNano")]
    time_ns: u64,
}

impl ImageEvent {
    /// The name or ID of an image that a client has pulled, pushed, loaded or tagged. A build is reported as a tag.
    pub fn used_image(&self) -> Option<&str> {
        matches!(self.action.as_str(), "pull" | "push" | "load" | "tag").then_some(self.actor.id.as_str())
    }

    /// In milliseconds since 1970.
    pub fn time_ms(&self) -> u64 {
        self.time_ns / 1_000_000
    }
}

impl DockerClient {
    /// `None` if the host does not have the image.
    pub async fn inspect_image(&self, image: &str) -> Result<Option<ImageDetails>, DockerError> {
        self.find(&format!("/images/{}/json", utf8_percent_encode(image, NON_ALPHANUMERIC))).await
    }

    pub async fn image_ids(&self) -> Result<Vec<String>, DockerError> {
        let images: Vec<ImageDetails> = self.list("/images/json?all=true").await?;
        Ok(images.into_iter().map(|image| image.id).collect())
    }

    /// Begins with the past events that the engine remembers.
    pub async fn image_events(&self) -> Result<Events<ImageEvent>, DockerError> {
        let path = self.path(&format!("/events?since=1&{}", filter("type", &["image"])));
        let lines = self.transport.stream(&path).await?;
        Ok(Events::new(path, lines))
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

    /// The engine rejects this while a container uses the image. It may also remove other names of the image in the same repository.
    pub async fn remove_image(&self, image: &str) -> Result<(), DockerError> {
        let path = format!("/images/{}", utf8_percent_encode(image, NON_ALPHANUMERIC));
        self.request_locked(Method::DELETE, &path, String::new()).await.map(drop)
    }
}

#[cfg(test)]
#[test]
fn tag_time_is_read_in_any_time_zone() {
    for (given, expected) in
        [("1970-01-01T01:00:02.003999+01:00", 2003), ("0001-01-01T00:00:00Z", 0), ("", 0)]
    {
        let shown = serde_json::json!({ "Metadata": { "LastTagTime": given } });
        assert_eq!(serde_json::from_value::<ImageDetails>(shown).unwrap().tagged_ms(), expected, "{given}");
    }
}
