//! Makes sure that the images of a task are on this host, and removes those that no task needs anymore.

mod cleanup;
mod disk;
#[cfg(test)]
mod load_tests;
mod loads;
mod own_pulls;
mod record;
mod source;
#[cfg(test)]
mod tests;
mod transfer;

pub(crate) use cleanup::NeededImages;
pub(crate) use source::{BlobSource, Undelivered};
pub(crate) use transfer::LoadError;

use cleanup::Urgency;
use disk::Disk;
use own_pulls::OwnPulls;
use parking_lot::Mutex;
use record::Record;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, RegistryLogin, ServiceId};
use swarm_os::now_ms;
use swarm_services::{CompletedPull, ForcedUpdate, ImageUse, LocalImage, canonical_image};

/// How long a check for a newer version of an image is valid.
const FRESH: Duration = Duration::from_secs(60);
/// How many images the node fetches from the managers at a time. Each takes a connection and a thread.
const MAX_LOADS: usize = 4;

pub(crate) struct Images {
    /// By canonical name. The inner lock is held during a pull or a load, so one image is never fetched twice at a time. A load also
    /// locks the digest of a layer here.
    checks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Option<Check>>>>>,
    loads: tokio::sync::Semaphore,
    own_pulls: OwnPulls,
    record: Record,
    pub(super) disk: Disk,
    /// Held from the decision to remove an image until it is gone.
    removal: tokio::sync::Mutex<()>,
}

/// The last time that the registry was asked for an image.
struct Check {
    at: Instant,
    /// Set if the node kept its copy because the pull failed.
    warning: Option<String>,
    image_use: ImageUse,
}

impl Check {
    /// True if the registry need not be asked again.
    fn covers(&self, image_use: ImageUse) -> bool {
        let is_enough = match image_use {
            ImageUse::Restart => true,
            // A restart gives up on a slow registry that a new task would wait for.
            ImageUse::NewTask => self.warning.is_none() || self.image_use != ImageUse::Restart,
            ImageUse::ForcedUpdate => false,
        };
        is_enough && self.at.elapsed() < FRESH
    }
}

/// A task's request for one of its images.
pub(crate) struct ImageRequest<'a> {
    pub(crate) name: &'a str,
    pub(crate) login: Option<&'a RegistryLogin>,
    pub(crate) service: ServiceId,
    /// From the task's template.
    pub(crate) force_update: u64,
    /// False if the task has had the image before.
    pub(crate) is_first_fetch: bool,
}

struct Pull<'a> {
    request: &'a ImageRequest<'a>,
    /// The host's image of that name.
    local: Option<LocalImage>,
    image_use: ImageUse,
}

impl Images {
    pub(crate) fn load(file: PathBuf) -> Self {
        Self {
            checks: Mutex::default(),
            loads: tokio::sync::Semaphore::new(MAX_LOADS),
            own_pulls: OwnPulls::default(),
            record: Record::load(file),
            disk: Disk::default(),
            removal: tokio::sync::Mutex::default(),
        }
    }

    /// Call this with all tasks of the node whenever they have changed.
    pub(crate) fn note_tasks<'a>(&self, on_node: impl Iterator<Item = &'a AssignedTask> + Clone) {
        self.record.change_in_memory(|pulled| pulled.forget_ended_updates(on_node));
    }

    fn lock_of(&self, name: &str) -> Arc<tokio::sync::Mutex<Option<Check>>> {
        self.checks.lock().entry(name.to_owned()).or_default().clone()
    }

    /// Pulls the image if it is missing, or if a newer version may exist. Returns a warning if the task gets a copy that may be outdated.
    pub(crate) async fn fetch(
        &self,
        docker: &DockerClient,
        request: &ImageRequest<'_>,
        tasks: &impl NeededImages,
    ) -> Result<Option<String>, DockerError> {
        let image = canonical_image(request.name);
        let last_check = self.lock_of(&image);
        let is_being_pulled = last_check.try_lock().is_err();
        if request.is_first_fetch {
            // A removal that has begun before the task was assigned may be about this image.
            drop(self.removal.lock().await);
        } else if is_being_pulled && inspect_unless_loaded(docker, request.name).await?.is_some() {
            // A restart does not wait for another task's pull.
            return Ok(None);
        }
        let mut last_check = last_check.lock().await;
        let update = ForcedUpdate { service: request.service, counter: request.force_update, image };
        let image_use = self.record.read(|pulled| pulled.image_use(&update, request.is_first_fetch));
        let pull = Pull { request, local: inspect_unless_loaded(docker, request.name).await?, image_use };
        if let Some(local) = &pull.local {
            // This comes first, because the warning of a forced update also applies to an image that only such an update refreshes.
            if let Some(check) = last_check.as_ref().filter(|check| check.covers(image_use)) {
                return Ok(check.warning.clone());
            }
            if !self.record.read(|pulled| pulled.may_refresh(request.name, local, image_use)) {
                return Ok(None);
            }
        }
        let warning = match self.pull_with_room(docker, &pull, tasks).await {
            Ok(()) => None,
            Err(e) if pull.local.is_some() && e.is_pull_failure() => Some(warn_of_copy(request.name, &e)),
            Err(e) => return Err(e),
        };
        *last_check = Some(Check { at: Instant::now(), warning: warning.clone(), image_use });
        if image_use == ImageUse::ForcedUpdate {
            self.record.change(|pulled| pulled.note_forced_update(update)).await;
        }
        Ok(warning)
    }

    /// Removes unneeded images first if the disk is nearly full, and tries again if that helps after the disk was too full.
    async fn pull_with_room(
        &self,
        docker: &DockerClient,
        pull: &Pull<'_>,
        tasks: &impl NeededImages,
    ) -> Result<(), DockerError> {
        self.make_room(docker, tasks).await;
        let result = self.pull(docker, pull).await;
        let is_out_of_space = result.as_ref().is_err_and(DockerError::is_out_of_space);
        if is_out_of_space && self.clean_up(docker, tasks, Urgency::DiskIsFull).await > 0 {
            return self.pull(docker, pull).await;
        }
        result
    }

    async fn pull(&self, docker: &DockerClient, pull: &Pull<'_>) -> Result<(), DockerError> {
        let (name, replaced) = (pull.request.name, pull.local.as_ref());
        let login = pull.request.login.map(|login| login.0.as_str());
        let begin_within = replaced.and(pull.image_use.registry_wait());
        // The host may have the image under another name, or without one.
        let ids_before = docker.image_ids().await;
        let own_pull = self.own_pulls.begin(name, now_ms());
        let result = docker.pull_image(name, login, begin_within).await;
        if result.is_ok()
            && let Some(LocalImage { id, .. }) = inspect(docker, name).await?
        {
            let is_new = ids_before.is_ok_and(|ids| !ids.contains(&id));
            let completed = CompletedPull { name, replaced, id: &id, is_new };
            self.record.change(|pulled| pulled.note_pull(completed, now_ms())).await;
        }
        // A successful pull causes one event. Any other is a user's.
        if own_pull.end() > usize::from(result.is_ok()) {
            self.claim(docker, name, u64::MAX).await;
        }
        result
    }
}

async fn inspect(docker: &DockerClient, image: &str) -> Result<Option<LocalImage>, DockerError> {
    Ok(docker.inspect_image(image).await?.map(|found| LocalImage {
        sources: found.sources(),
        tagged_ms: found.tagged_ms(),
        id: found.id,
        tags: found.repo_tags,
        digests: found.repo_digests,
    }))
}

/// The engine also finds an image by its ID, or by a prefix of that. A spec must name an image of the cluster by its reference, because
/// the managers check only references against a deployer's stack. The error prevents a pull, which could move the image's tag.
async fn inspect_unless_loaded(docker: &DockerClient, name: &str) -> Result<Option<LocalImage>, DockerError> {
    let local = inspect(docker, name).await?;
    if local.as_ref().is_some_and(LocalImage::has_only_cluster_names) {
        let message = "an uploaded image can be used only by its full reference".into();
        return Err(DockerError::Refused { status: 404, message });
    }
    Ok(local)
}

fn warn_of_copy(image: &str, error: &DockerError) -> String {
    let warning = format!(
        "started with the node's copy of image \"{image}\", which may be outdated: {}",
        error.reason()
    );
    tracing::warn!("a task {warning}");
    warning
}
