//! Makes sure that the image of a task is on this host, and removes those that no task needs anymore.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_engine::api::ImageDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::RegistryLogin;
use swarm_services::LocalImage;

/// How long to wait for a registry to begin its answer when checking for a newer version of a local image. This is short: the client could
/// not reach the registry either when it created the service. Otherwise the image would have a digest, and would not be pulled again.
const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long to wait for a registry to begin its answer when the image is not on this host.
const REGISTRY_WAIT: Duration = Duration::from_secs(60);
/// The minimum time between two checks for a newer version of an image, unless an update is forced.
const FRESH: Duration = Duration::from_secs(60);

pub(crate) struct Images {
    /// By image. The inner lock is held during a pull, so one image is never pulled twice at a time.
    checks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Checks>>>>,
    /// The images that this node has pulled for tasks. Others belong to the host's users, and are never removed.
    pulled: Mutex<Pulled>,
    /// Has a line `NAME ID` for each pulled image. Older releases write only the name.
    file: PathBuf,
}

#[derive(Default)]
struct Checks {
    /// When the registry was last asked for a newer version.
    last: Option<Instant>,
    /// The `ForceUpdate` of the tasks so far. A new value means that an operator has just forced an update.
    force_updates: BTreeSet<u64>,
}

/// By name.
type Pulled = BTreeMap<String, PulledImage>;

#[derive(Debug, Default, PartialEq, Eq)]
struct PulledImage {
    id: String,
    /// True if no task needed the image at the last call of `remove_unneeded`.
    was_unneeded: bool,
}

impl PulledImage {
    fn new(id: &str) -> Self {
        Self { id: id.to_owned(), was_unneeded: false }
    }
}

impl Images {
    pub(crate) fn load(file: PathBuf) -> Self {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let lines = text.lines().map(|line| line.split_once(' ').unwrap_or((line, "")));
        let pulled = lines.map(|(name, id)| (name.to_owned(), PulledImage::new(id))).collect();
        Self { checks: Mutex::default(), pulled: Mutex::new(pulled), file }
    }

    /// Pulls the image if it is missing, or if a newer version may exist. `force_update` comes from the task's template.
    pub(crate) async fn fetch(
        &self,
        docker: &DockerClient,
        (image, force_update): (&str, u64),
        login: Option<&RegistryLogin>,
    ) -> Result<(), DockerError> {
        let checks = self.checks.lock().entry(image.to_owned()).or_default().clone();
        let mut checks = checks.lock().await;
        // Each forced update of a service increments this counter, which starts at 0.
        let is_new_value = checks.force_updates.insert(force_update);
        let is_forced = is_new_value && force_update > 0;
        let login = login.map(|login| login.0.as_str());
        if let Some(found) = docker.inspect_image(image).await? {
            let is_fresh = !is_forced && checks.last.is_some_and(|last| last.elapsed() < FRESH);
            let pulled_id = self.pulled_id(image);
            if is_fresh || !local(image, &found).may_refresh(pulled_id.as_deref(), is_forced) {
                return Ok(());
            }
            match docker.pull_image(image, login, REFRESH_WAIT).await {
                Ok(()) if pulled_id.is_some() => self.note_pulled(docker, image).await?,
                // A user pulled this image first, so it is not recorded and never removed.
                Ok(()) => {}
                Err(e) => tracing::info!("using the local copy of image \"{image}\": {e}"),
            }
        } else {
            docker.pull_image(image, login, REGISTRY_WAIT).await?;
            self.note_pulled(docker, image).await?;
        }
        checks.last = Some(Instant::now());
        Ok(())
    }

    fn pulled_id(&self, image: &str) -> Option<String> {
        self.pulled.lock().get(image).map(|pulled| pulled.id.clone())
    }

    async fn note_pulled(&self, docker: &DockerClient, image: &str) -> Result<(), DockerError> {
        if let Some(found) = docker.inspect_image(image).await? {
            self.change_and_save(|pulled| pulled.insert(image.to_owned(), PulledImage::new(&found.id)));
        }
        Ok(())
    }

    /// Call this now and then. Removes the images that no task has needed since the last call.
    pub(crate) async fn remove_unneeded(&self, docker: &DockerClient, needed: &BTreeSet<String>) {
        self.checks.lock().retain(|image, _| needed.contains(image));
        let unneeded = unneeded(&mut self.pulled.lock(), needed);
        for image in unneeded {
            match self.remove(docker, &image).await {
                Ok(()) => self.change_and_save(|pulled| pulled.remove(&image)),
                // For example, another container uses the image.
                Err(e) => tracing::debug!("could not remove image \"{image}\": {e}"),
            }
        }
    }

    /// Leaves the image alone if a user has given its name to another one.
    async fn remove(&self, docker: &DockerClient, image: &str) -> Result<(), DockerError> {
        let found = docker.inspect_image(image).await?;
        let (Some(found), Some(pulled_id)) = (found, self.pulled_id(image)) else { return Ok(()) };
        if local(image, &found).is_pulled(&pulled_id) {
            docker.remove_image(image).await?;
            tracing::info!("removed image \"{image}\", which no task needs");
        }
        Ok(())
    }

    fn change_and_save(&self, change: impl FnOnce(&mut Pulled) -> Option<PulledImage>) {
        let mut pulled = self.pulled.lock();
        change(&mut pulled);
        let lines: String = pulled.iter().map(|(name, image)| format!("{name} {}\n", image.id)).collect();
        if let Err(e) = std::fs::write(&self.file, lines) {
            tracing::warn!("cannot write {}: {e}", self.file.display());
        }
    }
}

fn local<'a>(name: &'a str, found: &'a ImageDetails) -> LocalImage<'a> {
    LocalImage { name, id: &found.id, repo_digests: &found.repo_digests }
}

/// Records which images are unneeded now. Returns those that were also unneeded at the previous check.
fn unneeded(pulled: &mut Pulled, needed: &BTreeSet<String>) -> Vec<String> {
    let mut unneeded = Vec::new();
    for (image, PulledImage { was_unneeded, .. }) in pulled {
        let is_unneeded = !needed.contains(image);
        if *was_unneeded && is_unneeded {
            unneeded.push(image.clone());
        }
        *was_unneeded = is_unneeded;
    }
    unneeded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_is_removed_once_no_task_has_needed_it_for_a_while() {
        let mut pulled: Pulled = ["a", "b"].map(|name| (name.to_owned(), PulledImage::default())).into();
        let needed = |names: &[&str]| names.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
        assert!(unneeded(&mut pulled, &needed(&["a"])).is_empty());
        assert_eq!(unneeded(&mut pulled, &needed(&["a"])), ["b"]);
        assert!(unneeded(&mut pulled, &needed(&["b"])).is_empty(), "b is needed again, a only just not");
        assert_eq!(unneeded(&mut pulled, &needed(&[])), ["a"]);
    }

    #[test]
    fn pulled_images_are_known_after_a_restart_or_an_upgrade() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("pulled-images");
        std::fs::write(&file, "redis:7\n").unwrap();
        Images::load(file.clone())
            .change_and_save(|pulled| pulled.insert("nginx:1.27".into(), PulledImage::new("sha256:1")));
        let images = Images::load(file);
        assert_eq!(["nginx:1.27", "redis:7"].map(|name| images.pulled_id(name).unwrap()), ["sha256:1", ""]);
    }
}
