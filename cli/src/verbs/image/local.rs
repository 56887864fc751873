//! An image in the user's Docker. Its layers are read only when they are needed, and one by one if the engine allows that.

use super::cache;
use super::docker::{InspectedImage, LocalDocker, RunError};
use super::export::{Export, LayerFile};
use super::parts::PartReader;
use crate::error::CliError;
use std::collections::BTreeSet;
use std::fs::File;
use swarm_images::{Files, ForeignProgram, Launch, SavedError, SavedImage, UnreadLayer};
use swarm_model::{Digest, Platform};
use tokio::task::spawn_blocking;

pub struct LocalImage {
    docker: LocalDocker,
    /// The name for messages.
    pub(super) name: String,
    /// An ID, or a name with a tag. For a name alone, `docker save` would export all its tags.
    source: String,
    /// `None` if the engine has not described the image for the platform that is wanted.
    inspected: Option<InspectedImage>,
    /// The config's digest and the platform, from the engine or from an earlier export.
    known: Option<(Digest, Platform)>,
    export: Option<Export>,
    reader: Option<PartReader>,
    /// The ways in which containers start from it, until their programs have been checked.
    launches: Vec<Launch>,
}

impl LocalImage {
    pub fn new(docker: &LocalDocker, name: &str, source: &str, inspected: Option<InspectedImage>) -> Self {
        let inspected = inspected.filter(|found| !found.architecture.is_empty());
        Self {
            docker: docker.clone(),
            name: name.to_owned(),
            source: source.to_owned(),
            known: inspected.as_ref().and_then(|found| Some((config_digest(found)?, found.platform()))),
            inspected,
            export: None,
            reader: None,
            launches: vec![Launch::default()],
        }
    }

    /// The result of a build.
    pub async fn built(docker: &LocalDocker, name: &str, tag: &str, launches: Vec<Launch>) -> Self {
        Self { launches, ..Self::new(docker, name, tag, docker.inspect(tag).await.ok()) }
    }

    /// Returns the config's digest and the platform.
    pub async fn identify(&mut self) -> Result<(Digest, Platform), CliError> {
        if let Some(known) = &self.known {
            return Ok(known.clone());
        }
        let config = &self.open().await?.config;
        Ok((config.digest, config.platform.clone()))
    }

    /// Frees the temporary files. A later upload reads the image again.
    pub fn drop_export(&mut self) {
        self.export = None;
        self.reader = None;
    }

    /// Returns an export that has at least these layers, of an image that has passed the CPU check.
    pub(super) async fn export(&mut self, layers: &[Digest]) -> Result<&Export, CliError> {
        self.check_programs().await?;
        self.read_layers(layers).await
    }

    /// Exports the first of these platforms that a multi-platform image has. Returns false if Docker exports none.
    pub(super) async fn select_platform(&mut self, platforms: &[Platform]) -> Result<bool, CliError> {
        for platform in platforms {
            match self.docker.save(&self.source, Some(platform), BTreeSet::new()).await {
                Ok((file, _)) => {
                    self.inspected = None;
                    self.known = None;
                    return self.keep(read_archive(&self.name, file)?).map(|_| true);
                }
                Err(RunError::Docker(_)) => {}
                Err(error) => return Err(error.about(&self.name)),
            }
        }
        Ok(false)
    }

    /// Reads the config, with any layers that come with it.
    async fn open(&mut self) -> Result<&mut Export, CliError> {
        if let Some(export) = self.export.take() {
            return Ok(self.export.insert(export));
        }
        let Some(inspected) = &self.inspected else { return self.save(BTreeSet::new()).await };
        let seen = cache::layer_lookups().read().into_keys().collect();
        let Ok((reader, export)) = PartReader::open(&self.docker, inspected, &seen).await else {
            return self.save(probably_stored(inspected.layers(), seen)).await;
        };
        self.reader = Some(reader);
        self.keep(export)
    }

    async fn read_layers(&mut self, layers: &[Digest]) -> Result<&Export, CliError> {
        let lacking = self.open().await?.lacking(layers);
        if !lacking.is_empty()
            && let Some(reader) = &mut self.reader
            && let Ok(read) = reader.read_layers(&lacking).await
        {
            self.open().await?.layers.extend(read);
        }
        if self.open().await?.lacking(layers).is_empty() {
            return Ok(self.open().await?);
        }
        Ok(self.save(BTreeSet::new()).await?)
    }

    async fn save(&mut self, unneeded: BTreeSet<Digest>) -> Result<&mut Export, CliError> {
        self.drop_export();
        let saved = self.docker.save(&self.source, None, unneeded).await;
        let (file, omitted) = saved.map_err(|error| error.about(&self.name))?;
        let mut export = read_archive(&self.name, file)?;
        export.layers.retain(|digest, _| !omitted.contains(digest));
        self.keep(export)
    }

    fn keep(&mut self, export: Export) -> Result<&mut Export, CliError> {
        let config = export.config.digest;
        if self.known.as_ref().is_some_and(|(digest, _)| *digest != config) {
            return Err(CliError::Failed(format!(
                "image \"{}\" in Docker changed while it was read",
                self.name
            )));
        }
        if self.known.is_none()
            && let Some(id) = self.inspected.as_ref().and_then(|found| found.digest().ok())
        {
            cache::config_digests().remember([(id, config)].into());
        }
        self.known = Some((config, export.config.platform.clone()));
        Ok(self.export.insert(export))
    }

    async fn check_programs(&mut self) -> Result<(), CliError> {
        if self.launches.is_empty() {
            return Ok(());
        }
        let Some(ForeignProgram { path, architecture }) = self.foreign_program().await? else {
            self.launches.clear();
            return Ok(());
        };
        let label = self.identify().await?.1.architecture;
        let cause = format!(
            "image \"{}\" is labeled {label}, but its program {path:?} is for {architecture}",
            self.name
        );
        Err(CliError::Failed(cause).with_help(format!(
            "check `FROM --platform` in the Dockerfile's last stage, and compile for {label}"
        )))
    }

    /// An image with a layer that is no valid archive passes, and is left to the nodes' engines.
    async fn foreign_program(&mut self) -> Result<Option<ForeignProgram>, CliError> {
        let Export { config, config_json, .. } = self.open().await?.clone();
        let cache = cache::layer_lookups();
        let mut files = Files::new(&config.layers, &cache.read());
        loop {
            let digest = match files.foreign_program(&config_json, &self.launches) {
                Ok(found) => {
                    cache.remember(files.into_lookups());
                    return Ok(found);
                }
                Err(UnreadLayer(digest)) => digest,
            };
            let Some(layer) = self.layer_to_check(digest).await? else { return Ok(None) };
            let Ok(Some(more)) = spawn_blocking(move || with_layer(files, digest, &layer)).await else {
                return Ok(None);
            };
            files = more;
        }
    }

    /// A check that needs one old layer usually needs those below it too.
    async fn layer_to_check(&mut self, digest: Digest) -> Result<Option<LayerFile>, CliError> {
        if !self.open().await?.layers.contains_key(&digest) {
            self.reader.take_if(|reader| !reader.is_faster_than_save());
        }
        Ok(self.read_layers(&[digest]).await?.layers.get(&digest).cloned())
    }
}

fn config_digest(image: &InspectedImage) -> Option<Digest> {
    image.config_digest().or_else(|| cache::config_digests().read().remove(&image.digest().ok()?))
}

/// The layers that `docker save` need not write, because they were probably uploaded before. A wrong guess costs a second export.
/// An image without a new layer is probably going to another cluster.
fn probably_stored(layers: &[Digest], seen: BTreeSet<Digest>) -> BTreeSet<Digest> {
    if layers.iter().all(|layer| seen.contains(layer)) { BTreeSet::new() } else { seen }
}

/// Blocks.
fn with_layer(mut files: Files, digest: Digest, layer: &LayerFile) -> Option<Files> {
    files.read_layer(digest, &*layer.file, layer.layer).ok().map(|()| files)
}

fn read_archive(name: &str, file: File) -> Result<Export, CliError> {
    let image = SavedImage::read(&file).map_err(|error| unusable(name, &error))?;
    Ok(Export::of_archive(file, image))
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
