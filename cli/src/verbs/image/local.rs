//! An image in the user's Docker. It is exported only when its content is needed.

use super::digest_cache::DigestCache;
use super::docker::{LocalDocker, RunError};
use crate::error::CliError;
use std::fs::File;
use std::sync::Arc;
use swarm_images::{ForeignProgram, Launch, SavedError, SavedImage};
use swarm_model::{Digest, Platform};

pub struct LocalImage {
    docker: LocalDocker,
    /// The name for messages.
    pub(super) name: String,
    /// An ID, or a name with a tag. For a name alone, `docker save` would export all its tags.
    source: String,
    /// The config's digest and the platform, from the build or from an earlier export.
    known: Option<(Digest, Platform)>,
    archive: Option<Arc<Archive>>,
    /// The ID under which the next export adds the config's digest to the cache.
    uncached_id: Option<Digest>,
    /// The ways in which containers start from it. The next export checks their programs.
    launches: Vec<Launch>,
}

pub struct Archive {
    pub file: File,
    pub image: SavedImage,
}

impl LocalImage {
    pub fn new(docker: &LocalDocker, name: &str, source: &str) -> Self {
        Self {
            docker: docker.clone(),
            name: name.to_owned(),
            source: source.to_owned(),
            known: None,
            archive: None,
            uncached_id: None,
            launches: vec![Launch::default()],
        }
    }

    /// The result of a build. If possible, it is identified without an export.
    pub async fn built(docker: &LocalDocker, name: &str, tag: &str, launches: Vec<Launch>) -> Self {
        let unknown = Self { launches, ..Self::new(docker, name, tag) };
        let Some(found) = docker.inspect(tag).await.ok().filter(|found| !found.architecture.is_empty())
        else {
            return unknown;
        };
        let id = found.id.parse().ok();
        let config = found.config_digest().or_else(|| DigestCache::of_user()?.config_digest(id?));
        let platform = Platform { os: found.os, architecture: found.architecture };
        Self {
            known: config.map(|config| (config, platform)),
            uncached_id: id.filter(|_| config.is_none()),
            ..unknown
        }
    }

    /// Returns the config's digest and the platform.
    pub async fn identify(&mut self) -> Result<(Digest, Platform), CliError> {
        if let Some(known) = &self.known {
            return Ok(known.clone());
        }
        let archive = self.archive().await?;
        Ok((archive.image.config.digest, archive.image.config.platform.clone()))
    }

    /// Frees the exported file. A later upload exports the image again.
    pub fn drop_archive(&mut self) {
        if let Some(archive) = self.archive.take() {
            self.known = Some((archive.image.config.digest, archive.image.config.platform.clone()));
        }
    }

    pub(super) async fn archive(&mut self) -> Result<Arc<Archive>, CliError> {
        if let Some(archive) = &self.archive {
            return Ok(archive.clone());
        }
        let file = self.docker.save(&self.source, None).await.map_err(|error| error.about(&self.name))?;
        self.keep(file).await
    }

    /// Exports the first of these platforms that a multi-platform image has. Returns false if Docker exports none.
    pub(super) async fn select_platform(&mut self, platforms: &[Platform]) -> Result<bool, CliError> {
        for platform in platforms {
            match self.docker.save(&self.source, Some(platform)).await {
                Ok(file) => return self.keep(file).await.map(|_| true),
                Err(RunError::Docker(_)) => {}
                Err(error) => return Err(error.about(&self.name)),
            }
        }
        Ok(false)
    }

    async fn keep(&mut self, file: File) -> Result<Arc<Archive>, CliError> {
        let image = SavedImage::read(&file).map_err(|error| unusable(&self.name, &error))?;
        if self.known.as_ref().is_some_and(|(digest, _)| *digest != image.config.digest) {
            return Err(CliError::Failed(format!(
                "image \"{}\" in Docker is not the one that was built",
                self.name
            )));
        }
        if let Some(id) = self.uncached_id.take()
            && let Some(cache) = DigestCache::of_user()
        {
            cache.remember(id, image.config.digest);
        }
        let archive = Arc::new(Archive { file, image });
        self.check_programs(Arc::clone(&archive)).await?;
        Ok(self.archive.insert(archive).clone())
    }

    async fn check_programs(&mut self, archive: Arc<Archive>) -> Result<(), CliError> {
        let label = archive.image.config.platform.architecture.clone();
        let launches = std::mem::take(&mut self.launches);
        let search =
            tokio::task::spawn_blocking(move || archive.image.foreign_program(&archive.file, launches));
        let Ok(Some(ForeignProgram { path, architecture })) = search.await else { return Ok(()) };
        let cause = format!(
            "image \"{}\" is labeled {label}, but its program {path:?} is for {architecture}",
            self.name
        );
        Err(CliError::Failed(cause).with_help(format!(
            "check `FROM --platform` in the Dockerfile's last stage, and compile for {label}"
        )))
    }
}

fn unusable(name: &str, error: &SavedError) -> CliError {
    let failure = CliError::Failed(format!("cannot push image \"{name}\": {error}"));
    match error {
        SavedError::Zstd(_) => failure.with_help(
            "rebuild it with `docker buildx build --output type=docker,compression=gzip,force-compression=true`",
        ),
        SavedError::MissingConfig | SavedError::MissingLayer(_) => {
            failure.with_help("Docker has only a part of it: remove it and its base image, then pull or build it again")
        }
        _ => failure,
    }
}
