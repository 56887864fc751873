//! Makes an engine with the classic image store push to a [`Registry`] in this process, which is its only way to hand out single layers.
//!
//! The engine offers each layer that it has pushed or pulled before by its compressed digest, and sends only the others. Those are usually
//! the ones that the cluster lacks. If not, the manifest has told which digests to decline in a second push.

use super::api::EngineApi;
use super::registry::{Declared, Pushed, REPOSITORY, Registry};
use crate::client::request_id;
use crate::verbs::image::docker::{InspectedImage, LocalDocker};
use crate::verbs::image::export::{Export, LayerFile, Layers};
use http::Method;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use swarm_images::{Inflater, sha256};
use swarm_model::{Digest, MAX_IMAGE_CONFIG_BYTES};
use swarm_proto::stream::CHUNK_BYTES;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Includes the start of `docker`, and its connection to the engine.
const PROBE_DEADLINE: Duration = Duration::from_secs(5);
/// An image's size counts only the content of its files.
const MAX_HEADER_BYTES: u64 = 256 << 20;

pub struct EnginePush {
    docker: LocalDocker,
    api: EngineApi,
    /// Also the digest of the config.
    id: Digest,
    base: Option<Digest>,
    /// The limit of all uploads of a push, and of each inflated layer.
    max_bytes: u64,
    /// By the layers' uncompressed digests.
    blobs: BTreeMap<Digest, Digest>,
}

impl EnginePush {
    pub async fn open(docker: &LocalDocker, image: &InspectedImage) -> io::Result<(Self, Export)> {
        // Docker deletes an image with its last tag, which must not be that of a push.
        if image.tags().iter().all(|tag| tag.contains(REPOSITORY)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let mut this = Self {
            docker: docker.clone(),
            api: EngineApi::connect(docker).await?,
            id: image.digest()?,
            base: image.layers().first().copied(),
            max_bytes: image.size.saturating_mul(2).saturating_add(MAX_HEADER_BYTES),
            blobs: BTreeMap::new(),
        };
        let pushed = this.push(Declared::AllBut(this.id)).await?;
        let mut export = Export::of_config(verified_config(&pushed, this.id)?)?;
        this.blobs = pushed.manifest.as_ref().ok_or(io::ErrorKind::NotFound)?.blobs(&export);
        export.layers = verified_layers(pushed, this.blobs.clone(), this.max_bytes).await?;
        Ok((this, export))
    }

    pub async fn read_layers(&mut self, layers: &[Digest]) -> io::Result<Layers> {
        // The cluster lacks the whole image, which the engine saves faster than it compresses it.
        if self.base.is_some_and(|base| layers.contains(&base)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let others = self.blobs.iter().filter(|(layer, _)| !layers.contains(layer)).map(|(_, blob)| *blob);
        let pushed = self.push(Declared::Only(others.collect())).await?;
        let export = Export::of_config(verified_config(&pushed, self.id)?)?;
        self.blobs = pushed.manifest.as_ref().ok_or(io::ErrorKind::NotFound)?.blobs(&export);
        verified_layers(pushed, self.blobs.clone(), self.max_bytes).await
    }

    async fn push(&mut self, declared: Declared) -> io::Result<Pushed> {
        let registry = Registry::bind(declared, self.max_bytes).await?;
        tokio::select! {
            pushed = self.push_to(&registry) => pushed?,
            served = registry.serve() => match served? {},
        }
        Ok(registry.finish())
    }

    /// A push that fails leaves the registry without a manifest.
    async fn push_to(&mut self, registry: &Registry) -> io::Result<()> {
        let repository = registry.repository();
        timeout(PROBE_DEADLINE, self.probe(registry)).await??;
        let tag = request_id().map_err(io::Error::other)?;
        let name = format!("{repository}:{tag}");
        let remover = TagRemover::start(self.docker.binary(), &name)?;
        self.api.call(Method::POST, &format!("/images/{}/tag?repo={repository}&tag={tag}", self.id)).await?;
        self.api.call(Method::POST, &format!("/images/{repository}/push?tag={tag}")).await?;
        if self.api.call(Method::DELETE, &format!("/images/{name}?noprune=1")).await?.is_success() {
            remover.cancel().await?;
        }
        Ok(())
    }

    /// An engine on another loopback would push to whoever has the port there. A pull of a digest that no image has gives nothing away.
    async fn probe(&mut self, registry: &Registry) -> io::Result<()> {
        let digest = sha256(request_id().map_err(io::Error::other)?.as_bytes());
        let pull = format!("/images/create?fromImage={}&tag={digest}", registry.repository());
        self.api.call(Method::POST, &pull).await?;
        if registry.last_pulled() == Some(digest) {
            Ok(())
        } else {
            Err(io::ErrorKind::HostUnreachable.into())
        }
    }
}

/// A process that removes a tag when this value is dropped, and also when `swarmctl` is killed.
struct TagRemover(Child);

impl TagRemover {
    fn start(docker: &Path, tag: &str) -> io::Result<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", r#"read -r _ || exec "$0" image rm --no-prune "$1""#]).arg(docker).arg(tag);
        // Ctrl-C does not reach another process group.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Self)
    }

    async fn cancel(mut self) -> io::Result<()> {
        self.0.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?.write_all(b"\n").await
    }
}

/// Any local user can upload to the registry, so only the image's ID is trusted.
fn verified_config(pushed: &Pushed, id: Digest) -> io::Result<Vec<u8>> {
    let mut file: &File = pushed.blobs.get(&id).ok_or(io::ErrorKind::NotFound)?;
    let mut json = Vec::new();
    file.rewind()?;
    file.take(MAX_IMAGE_CONFIG_BYTES as u64).read_to_end(&mut json)?;
    if sha256(&json) == id { Ok(json) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Returns the layers whose blobs were uploaded.
async fn verified_layers(
    pushed: Pushed,
    blobs: BTreeMap<Digest, Digest>,
    max_bytes: u64,
) -> io::Result<Layers> {
    let mut layers = Layers::new();
    for (layer, blob) in blobs {
        if let Some(file) = pushed.blobs.get(&blob).cloned() {
            layers.insert(layer, spawn_blocking(move || verified_layer(file, layer, max_bytes)).await??);
        }
    }
    Ok(layers)
}

/// Blocks.
fn verified_layer(file: Arc<File>, layer: Digest, max_bytes: u64) -> io::Result<LayerFile> {
    let mut inflater = Inflater::new(layer, max_bytes, io::sink());
    let mut chunk = Vec::new();
    (&*file).rewind()?;
    while (&*file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? > 0 {
        inflater.push(&chunk).map_err(io::Error::other)?;
        chunk.clear();
    }
    inflater.finish().map_err(io::Error::other)?;
    LayerFile::whole(file, layer)
}

#[cfg(test)]
#[tokio::test]
async fn config_or_layer_with_other_content_is_rejected() {
    use std::io::Write;
    let upload = |name: Digest, content: &[u8]| {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        Pushed { blobs: [(name, Arc::new(file))].into(), manifest: None }
    };
    let expected = sha256(b"ours");
    for (content, is_accepted) in [(b"ours", true), (b"evil", false)] {
        assert_eq!(verified_config(&upload(expected, content), expected).is_ok(), is_accepted);
        let mut gzip = swarm_images::compress(Vec::new());
        gzip.write_all(content).unwrap();
        let blob = Digest([1; 32]);
        let layers =
            verified_layers(upload(blob, &gzip.finish().unwrap()), [(expected, blob)].into(), 100).await;
        assert_eq!(layers.is_ok(), is_accepted);
    }
}

/// The exit status shows whether `docker` has run.
#[cfg(test)]
#[tokio::test]
async fn tag_is_removed_when_the_pipe_to_swarmctl_closes() {
    let TagRemover(mut child) = TagRemover::start(Path::new("false"), "tag").unwrap();
    drop(child.stdin.take());
    assert_eq!(child.wait().await.unwrap().code(), Some(1));
}
