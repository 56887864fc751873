//! Makes sure that the image of a task is on this host, and removes those that no task needs any more.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::RegistryLogin;

/// How long to wait for a registry to begin its answer when checking for a newer version of a local image. This is short: the client could
/// not reach the registry either when it created the service: otherwise the image would have a digest, and would not be pulled again.
const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long to wait for a registry to begin its answer when the image is not on this host.
const REGISTRY_WAIT: Duration = Duration::from_secs(60);
/// The least time between two checks for a newer version of an image.
const FRESH: Duration = Duration::from_secs(60);

pub(crate) struct Images {
    /// When each image was last checked for a newer version. The inner lock is held during a pull, so one image is never pulled twice at a
    /// time.
    asked: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Option<Instant>>>>>,
    /// The images that this node has pulled for tasks. Others belong to the host's users, and are never removed.
    pulled: Mutex<Pulled>,
    file: PathBuf,
}

/// Pulled images by name. The value is true if no task needed the image at the last check.
type Pulled = BTreeMap<String, bool>;

impl Images {
    pub(crate) fn load(file: PathBuf) -> Self {
        let names = std::fs::read_to_string(&file).unwrap_or_default();
        let pulled = names.lines().map(|name| (name.to_owned(), false)).collect();
        Self { asked: Mutex::default(), pulled: Mutex::new(pulled), file }
    }

    pub(crate) async fn fetch(
        &self,
        docker: &DockerClient,
        image: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<(), DockerError> {
        let asked = self.asked.lock().entry(image.to_owned()).or_default().clone();
        let mut asked = asked.lock().await;
        let login = login.map(|login| login.0.as_str());
        if !docker.has_image(image).await? {
            docker.pull_image(image, login, REGISTRY_WAIT).await?;
            self.change(|pulled| pulled.insert(image.to_owned(), false));
            *asked = Some(Instant::now());
            return Ok(());
        }
        if is_fixed(image) || asked.is_some_and(|at| at.elapsed() < FRESH) {
            return Ok(());
        }
        if let Err(e) = docker.pull_image(image, login, REFRESH_WAIT).await {
            tracing::info!("image {image} is used as it is on this host: {e}");
        }
        *asked = Some(Instant::now());
        Ok(())
    }

    /// Call this now and then. Removes the images that no task has needed since the last call.
    pub(crate) async fn remove_unneeded(&self, docker: &DockerClient, needed: &BTreeSet<String>) {
        self.asked.lock().retain(|image, _| needed.contains(image));
        let unneeded = unneeded(&mut self.pulled.lock(), needed);
        for image in unneeded {
            match docker.remove_image(&image).await {
                Ok(()) | Err(DockerError::Refused { status: 404, .. }) => {
                    tracing::info!("removed image {image}: no task needs it any more");
                    self.change(|pulled| pulled.remove(&image));
                }
                // For example, another container uses the image.
                Err(e) => tracing::debug!("image {image} stays: {e}"),
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut Pulled) -> Option<bool>) {
        let mut pulled = self.pulled.lock();
        change(&mut pulled);
        let names: String = pulled.keys().map(|name| format!("{name}\n")).collect();
        if let Err(e) = std::fs::write(&self.file, names) {
            tracing::warn!("cannot write {}: {e}", self.file.display());
        }
    }
}

/// True if the name has a digest or is an image's id. No registry has a newer image of that name.
fn is_fixed(image: &str) -> bool {
    image.contains('@') || image.starts_with("sha256:")
}

/// Records which images are unneeded now. Returns those that were also unneeded at the previous check.
fn unneeded(pulled: &mut Pulled, needed: &BTreeSet<String>) -> Vec<String> {
    let mut unneeded = Vec::new();
    for (image, was_unneeded) in pulled {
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
        let mut pulled: Pulled = [("a".to_owned(), false), ("b".to_owned(), false)].into();
        let needed = |names: &[&str]| names.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
        assert!(unneeded(&mut pulled, &needed(&["a"])).is_empty());
        assert_eq!(unneeded(&mut pulled, &needed(&["a"])), ["b"]);
        assert!(unneeded(&mut pulled, &needed(&["b"])).is_empty(), "b is needed again, a only just not");
        assert_eq!(unneeded(&mut pulled, &needed(&[])), ["a"]);
    }

    #[test]
    fn only_images_named_by_a_tag_can_have_a_newer_one() {
        let names = ["nginx", "nginx:1.27", "nginx:1.27@sha256:0a1b", "sha256:0a1b"];
        assert_eq!(names.map(is_fixed), [false, false, true, true]);
    }

    #[test]
    fn pulled_images_are_known_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("pulled-images");
        Images::load(file.clone()).change(|pulled| pulled.insert("nginx:1.27".into(), true));
        assert_eq!(*Images::load(file).pulled.lock(), Pulled::from([("nginx:1.27".to_owned(), false)]));
    }
}
