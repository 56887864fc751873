//! Asks the registries which image a tag means at present, so that all nodes run the same one, also later.

use crate::client::Client;
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::service::docker_socket;
use http::{Request, header};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_engine::transport::{DockerError, Transport};
use swarm_spec::image::{is_valid, with_tag};
use swarm_spec::{Platform, TaskTemplate};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long a registry may take to answer before it is skipped.
const WITHIN: Duration = Duration::from_secs(10);

/// Digests and platforms of images in their registries, by the images' names as people write them.
#[derive(Default)]
pub struct Images(BTreeMap<String, Found>);

struct Found {
    digest: String,
    platforms: Vec<Platform>,
}

impl Images {
    /// Looks up the images that have no digest yet. `wanted` maps each image to its login, as in `X-Registry-Auth`.
    /// An image that no registry knows is no error: the nodes may have it.
    pub async fn look_up(client: &Client, wanted: BTreeMap<String, String>) -> Result<Self, CliError> {
        let Some(transport) = docker_socket(client).await? else { return Ok(Self::default()) };
        let mut asked = JoinSet::new();
        for (image, login) in wanted.into_iter().filter(|(image, _)| !image.contains('@')) {
            let transport = transport.clone();
            asked.spawn(async move { (ask(&transport, &image, &login).await, image) });
        }
        let (mut found, mut unknown) = (BTreeMap::new(), BTreeMap::new());
        for (answer, image) in asked.join_all().await {
            match answer {
                Ok(known) => drop(found.insert(image, known)),
                Err(reason) => drop(unknown.insert(image, reason)),
            }
        }
        if let Some(reason) = unknown.values().next() {
            let images: Vec<&str> = unknown.keys().map(String::as_str).collect();
            say(&format!(
                "note: no registry was found for {}, so each node runs the image that it has under this name ({reason})",
                images.join(", ")
            ));
        }
        Ok(Self(found))
    }

    /// Pins the image to its digest, and adds the platforms on which it runs. Does nothing if the image was not found.
    pub fn pin(&self, task: &mut TaskTemplate) {
        let Some(found) = self.0.get(&task.container.image) else { return };
        task.container.image = format!("{}@{}", with_tag(&task.container.image), found.digest);
        if !found.platforms.is_empty() {
            task.placement.platforms.clone_from(&found.platforms);
        }
    }
}

async fn ask(transport: &Transport, image: &str, login: &str) -> Result<Found, String> {
    // The engine resolves `..` in the path, so `a.example/../b.example/app` would take the login to another registry.
    if !is_valid(image.trim()) {
        return Err("it is not a valid image reference".into());
    }
    let mut request =
        Request::get(format!("/distribution/{}/json", image.trim())).header(header::HOST, "docker");
    if !login.is_empty() {
        request = request.header("X-Registry-Auth", login);
    }
    let request = request.body(Default::default()).map_err(|e| e.to_string())?;
    let answer = timeout(WITHIN, transport.exchange(request)).await;
    let answer = answer.map_err(|_| "the registry does not answer".to_owned())?.map_err(|e| e.to_string())?;
    if !answer.status().is_success() {
        return Err(match DockerError::refused(answer.status(), answer.body()) {
            DockerError::Refused { message, .. } => message,
            other => other.to_string(),
        });
    }
    let found: Value = serde_json::from_slice(answer.body()).map_err(|e| e.to_string())?;
    let digest = found.pointer("/Descriptor/digest").and_then(Value::as_str);
    let platforms = found.get("Platforms").and_then(Value::as_array).into_iter().flatten().map(platform);
    Ok(Found {
        digest: digest.ok_or("the registry names no digest")?.to_owned(),
        platforms: platforms.collect(),
    })
}

/// The platform as services describe it. The architecture `arm` is left out, because nodes name it more exactly than images do.
fn platform(found: &Value) -> Platform {
    let part = |key: &str| found.get(key).and_then(Value::as_str).unwrap_or_default();
    let architecture = Some(part("architecture")).filter(|one| *one != "arm").unwrap_or_default();
    Platform {
        architecture: architecture.into(),
        os: part("os").into(),
        ..Platform::showing(&["Architecture", "OS"])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_is_named_by_its_digest_and_keeps_its_tag() {
        let platforms = vec![Platform { os: "linux".into(), ..Platform::default() }];
        let found = Found { digest: "sha256:ab".into(), platforms: platforms.clone() };
        let images = Images(BTreeMap::from([("registry:5000/web".to_owned(), found)]));
        let pinned = |image: &str| {
            let mut task = TaskTemplate::default();
            task.container.image = image.into();
            images.pin(&mut task);
            (task.container.image, task.placement.platforms)
        };
        assert_eq!(pinned("registry:5000/web"), ("registry:5000/web:latest@sha256:ab".into(), platforms));
        assert_eq!(pinned("other"), ("other".into(), Vec::new()), "no registry knows it");
    }
}
