//! An image in the user's Docker. It is exported only when its content is needed.

use super::docker::{LocalDocker, RunError};
use crate::error::CliError;
use std::fs::File;
use std::sync::Arc;
use swarm_images::{SavedError, SavedImage};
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
}

pub struct Archive {
    pub file: File,
    pub image: SavedImage,
}

impl LocalImage {
    pub fn new(docker: &LocalDocker, name: &str, source: &str, known: Option<(Digest, Platform)>) -> Self {
        Self {
            docker: docker.clone(),
            name: name.to_owned(),
            source: source.to_owned(),
            known,
            archive: None,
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
        self.keep(file)
    }

    /// Exports the first of these platforms that a multi-platform image has. Returns false if Docker exports none.
    pub(super) async fn select_platform(&mut self, platforms: &[Platform]) -> Result<bool, CliError> {
        for platform in platforms {
            match self.docker.save(&self.source, Some(platform)).await {
                Ok(file) => return self.keep(file).map(|_| true),
                Err(RunError::Docker(_)) => {}
                Err(error) => return Err(error.about(&self.name)),
            }
        }
        Ok(false)
    }

    fn keep(&mut self, file: File) -> Result<Arc<Archive>, CliError> {
        let image = SavedImage::read(&file).map_err(|error| unusable(&self.name, &error))?;
        if self.known.as_ref().is_some_and(|(digest, _)| *digest != image.config.digest) {
            return Err(CliError::Failed(format!(
                "image \"{}\" in Docker is not the one that was built",
                self.name
            )));
        }
        Ok(self.archive.insert(Arc::new(Archive { file, image })).clone())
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
