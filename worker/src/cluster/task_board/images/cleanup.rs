//! Removes the images that this node has pulled or loaded and no longer needs, unless a user wants them too.

use super::loads::proof_container;
use super::{Images, inspect};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::client::images::ImageEvent;
use swarm_engine::client::{DockerClient, Events};
use swarm_engine::transport::DockerError;
use swarm_model::ImageRef;
use swarm_services::canonical_image;
use tokio::time::{Instant, sleep};

/// An image is removed when two regular cleanups in a row find it unneeded.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The time for the engine's past events, which may show that a user has pulled an image while the daemon was stopped.
const FIRST_CLEANUP_DELAY: Duration = Duration::from_secs(1);

pub(crate) trait NeededImages: Sync {
    /// The engine's names for the images of this node's tasks, except replaced ones. `None` while the node does not know them all.
    fn needed_images(&self) -> Option<BTreeSet<String>>;

    /// True for the container of a replaced task, which is kept only for its log.
    fn is_history(&self, container: &str) -> bool;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    Regular,
    /// Unneeded images are removed at once, with the containers of replaced tasks that use them.
    DiskIsFull,
}

impl Images {
    /// Runs until the engine ends its events.
    pub(crate) async fn keep_clean(
        &self,
        docker: &DockerClient,
        tasks: &impl NeededImages,
    ) -> Result<(), DockerError> {
        let events = docker.image_events().await?;
        tokio::select! {
            ended = self.follow_users(docker, events) => ended,
            never = self.clean_up_regularly(docker, tasks) => match never {},
        }
    }

    /// With the classic image store, an event is the only trace of a user's pull of an image that the host has already.
    async fn follow_users(
        &self,
        docker: &DockerClient,
        mut events: Events<ImageEvent>,
    ) -> Result<(), DockerError> {
        while let Some(event) = events.next().await? {
            if let Some(image) = event.used_image()
                && !self.own_pulls.count_event(image, event.time_ms())
            {
                self.claim(docker, image, event.time_ms()).await;
            }
        }
        Ok(())
    }

    /// Keeps the image permanently if a user has used it after the node's last pull.
    pub(super) async fn claim(&self, docker: &DockerClient, image: &str, at_ms: u64) {
        if self.record.read(|pulled| pulled.is_empty()) {
            return;
        }
        let Ok(Some(local)) = inspect(docker, image).await else { return };
        // The event of the node's own load names an ID, which the node may have pulled too. A user's tag keeps the image anyway.
        if image == local.id && local.tags.iter().any(|tag| ImageRef::is_meant_by(tag)) {
            return;
        }
        if self.record.change_in_memory(|pulled| pulled.claim(&local.id, at_ms)) {
            self.record.save().await;
            tracing::info!(
                "image \"{image}\" will not be removed, because a user of this host has used it too"
            );
        }
    }

    async fn clean_up_regularly(&self, docker: &DockerClient, tasks: &impl NeededImages) -> Infallible {
        sleep(FIRST_CLEANUP_DELAY).await;
        let mut due = Instant::now();
        loop {
            if due <= Instant::now() {
                due = Instant::now() + CLEANUP_INTERVAL;
                self.forget_checks(tasks);
                self.clean_up(docker, tasks, Urgency::Regular).await;
            }
            self.make_room(docker, tasks).await;
            sleep(DISK_CHECK_INTERVAL).await;
        }
    }

    fn forget_checks(&self, tasks: &impl NeededImages) {
        let Some(names) = tasks.needed_images() else { return };
        let needed: BTreeSet<String> = names.iter().map(|name| canonical_image(name)).collect();
        self.checks.lock().retain(|image, lock| needed.contains(image) || Arc::strong_count(lock) > 1);
    }

    /// Removes all unneeded images if the engine's disk is nearly full.
    pub(super) async fn make_room(&self, docker: &DockerClient, tasks: &impl NeededImages) {
        if !self.record.read(|pulled| pulled.is_empty()) && self.disk.is_nearly_full(docker).await {
            self.clean_up(docker, tasks, Urgency::DiskIsFull).await;
        }
    }

    /// Returns how many images were removed.
    pub(super) async fn clean_up(
        &self,
        docker: &DockerClient,
        tasks: &impl NeededImages,
        urgency: Urgency,
    ) -> usize {
        let mut removed = self.clean_up_loaded(docker, tasks, urgency).await;
        let mut needed = NeededIds { tasks, by_name: BTreeMap::new() };
        let Some(ids) = needed.current(docker).await else { return removed };
        let unneeded = match urgency {
            Urgency::Regular => self.record.change_in_memory(|pulled| pulled.still_unneeded(&ids)),
            Urgency::DiskIsFull => self.record.read(|pulled| pulled.unneeded(&ids)),
        };
        for id in unneeded {
            match self.remove_if_unwanted(docker, &id, &mut needed, urgency).await {
                Ok(is_removed) => removed += usize::from(is_removed),
                // For example, a container uses the image.
                Err(e) => tracing::debug!("could not remove image {id}: {e}"),
            }
        }
        removed
    }

    /// Returns how many tags of the cluster's images were removed.
    async fn clean_up_loaded(
        &self,
        docker: &DockerClient,
        tasks: &impl NeededImages,
        urgency: Urgency,
    ) -> usize {
        let Some(needed) = tasks.needed_images() else { return 0 };
        let unneeded = match urgency {
            Urgency::Regular => self.record.change_in_memory(|pulled| pulled.loaded.still_unneeded(&needed)),
            Urgency::DiskIsFull => self.record.read(|pulled| pulled.loaded.unneeded(&needed)),
        };
        let mut removed = 0;
        for tag in unneeded {
            match self.remove_loaded(docker, &tag, tasks, urgency).await {
                Ok(is_removed) => removed += usize::from(is_removed),
                Err(e) => tracing::debug!("could not remove image {tag}: {e}"),
            }
        }
        removed
    }

    /// Removes only the node's tag. The engine removes the image with its last name, unless a container uses it.
    async fn remove_loaded(
        &self,
        docker: &DockerClient,
        tag: &str,
        tasks: &impl NeededImages,
        urgency: Urgency,
    ) -> Result<bool, DockerError> {
        // A task that is assigned from now on waits for this lock, and then finds the image missing.
        let Ok(_image) = self.lock_of(tag).try_lock_owned() else { return Ok(false) };
        if tasks.needed_images().is_none_or(|needed| needed.contains(tag)) {
            return Ok(false);
        }
        if self.record.read(|pulled| pulled.loaded.proven_id(tag).is_none()) {
            docker.remove_container_if_present(&proof_container(tag)).await?;
        }
        let local = inspect(docker, tag).await?;
        if let Some(local) = &local {
            match docker.remove_image(tag).await {
                Err(DockerError::Refused { status: 409, .. }) if urgency == Urgency::DiskIsFull => {
                    remove_history(docker, &local.id, tasks).await?;
                    docker.remove_image(tag).await?;
                }
                removed => removed?,
            }
            tracing::info!("removed image \"{tag}\", which no task needs");
        }
        self.record.change(|pulled| pulled.loaded.forget(tag)).await;
        Ok(local.is_some())
    }

    /// True if the image was removed.
    async fn remove_if_unwanted(
        &self,
        docker: &DockerClient,
        id: &str,
        needed: &mut NeededIds<'_, impl NeededImages>,
        urgency: Urgency,
    ) -> Result<bool, DockerError> {
        let _removal = self.removal.lock().await;
        let Some(local) = inspect(docker, id).await? else {
            self.record.change(|pulled| pulled.forget(id)).await;
            return Ok(false);
        };
        // Since the cleanup began, tasks may have been assigned, and a pull may have moved a needed tag to this image.
        needed.forget(&local.tags);
        let is_unwanted = self.record.read(|pulled| pulled.may_remove(&local))
            && needed.current(docker).await.is_some_and(|ids| !ids.contains(id));
        if is_unwanted {
            let names = self.record.read(|pulled| pulled.references(&local));
            match remove(docker, id, &names).await {
                Err(DockerError::Refused { status: 409, .. }) if urgency == Urgency::DiskIsFull => {
                    remove_history(docker, id, needed.tasks).await?;
                    remove(docker, id, &names).await?;
                }
                removed => removed?,
            }
            tracing::info!(
                "removed image \"{}\", which no task needs",
                names.first().map_or(id, String::as_str)
            );
            self.record.change(|pulled| pulled.forget(id)).await;
        }
        Ok(is_unwanted)
    }
}

/// Removes by ID, because a name may refer to another image by now. The engine rejects that for an image with several names.
async fn remove(docker: &DockerClient, id: &str, names: &[String]) -> Result<(), DockerError> {
    let conflict = match docker.remove_image(id).await {
        Err(conflict @ DockerError::Refused { status: 409, .. }) if names.len() > 1 => conflict,
        removed => return removed,
    };
    // The engine protects only the last name of an image that a container uses.
    if !docker.all_containers("ancestor", &[id]).await?.is_empty() {
        return Err(conflict);
    }
    for name in names {
        if docker.inspect_image(name).await?.is_some_and(|found| found.id == id) {
            docker.remove_image(name).await?;
        }
    }
    Ok(())
}

/// Removes the containers of replaced tasks that use the image, unless other containers would keep it anyway. A container with an
/// anonymous volume stays, because that volume may have the only copy of the data from before an update.
async fn remove_history(
    docker: &DockerClient,
    image: &str,
    tasks: &impl NeededImages,
) -> Result<(), DockerError> {
    let users = docker.all_containers("ancestor", &[image]).await?;
    if users
        .iter()
        .all(|container| tasks.is_history(&container.id) && container.anonymous_volumes().next().is_none())
    {
        for container in users {
            docker.remove_container(&container.id).await?;
        }
    }
    Ok(())
}

/// Finds the images that the names of the tasks refer to.
struct NeededIds<'a, T> {
    tasks: &'a T,
    by_name: BTreeMap<String, String>,
}

impl<T: NeededImages> NeededIds<'_, T> {
    fn forget(&mut self, tags: &[String]) {
        let tags: BTreeSet<String> = tags.iter().map(|tag| canonical_image(tag)).collect();
        self.by_name.retain(|name, _| !tags.contains(&canonical_image(name)));
    }

    /// `None` if they are not known.
    async fn current(&mut self, docker: &DockerClient) -> Option<BTreeSet<String>> {
        let names = self.tasks.needed_images()?;
        for name in names {
            if self.by_name.contains_key(&name) {
                continue;
            }
            match docker.inspect_image(&name).await {
                Ok(Some(found)) => {
                    self.by_name.insert(name, found.id);
                }
                // The engine rejects an invalid name with 400.
                Ok(None) | Err(DockerError::Refused { status: 400, .. }) => {}
                Err(e) => {
                    tracing::debug!("cannot tell which images are needed: {e}");
                    return None;
                }
            }
        }
        Some(self.by_name.values().cloned().collect())
    }
}
