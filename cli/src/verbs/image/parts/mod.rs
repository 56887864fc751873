//! Reads single layers of an image from the user's engine, where `docker save` would read all of them.
//!
//! Not every engine allows that. The caller responds to any error with `docker save`, which also explains a fault of the image or the disk.

mod api;
mod content_store;
mod engine_push;
mod registry;

use super::docker::{InspectedImage, LocalDocker};
use super::export::{Export, Layers};
use content_store::ContentStore;
use engine_push::EnginePush;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use swarm_model::Digest;
use tokio::time::timeout;

const MAX_SILENCE: Duration = Duration::from_secs(60);
const MAX_MANIFEST_BYTES: usize = 1024 * 1024;

pub enum PartReader {
    ContentStore(ContentStore),
    Push(EnginePush),
}

/// An image's manifest, or an index of manifests.
#[derive(Deserialize)]
struct Manifest {
    config: Option<Descriptor>,
    #[serde(default)]
    layers: Vec<Descriptor>,
    #[serde(default)]
    manifests: Vec<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: Digest,
    platform: Option<ListedPlatform>,
}

#[derive(Deserialize)]
struct ListedPlatform {
    architecture: String,
}

impl PartReader {
    /// Also returns the config, and the layers that came with it. `seen` has the layers of earlier uploads from this machine.
    pub async fn open(
        docker: &LocalDocker,
        image: &InspectedImage,
        seen: &BTreeSet<Digest>,
    ) -> io::Result<(Self, Export)> {
        let base = image.layers().first().ok_or(io::ErrorKind::Unsupported)?;
        if !image.is_in_classic_store() {
            let (store, export) = ContentStore::open(docker, image).await?;
            return Ok((Self::ContentStore(store), export));
        }
        // The CPU check must read a new base, and the engine saves that faster than it compresses it.
        if !seen.contains(base) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (push, export) = EnginePush::open(docker, image).await?;
        Ok((Self::Push(push), export))
    }

    pub async fn read_layers(&mut self, layers: &[Digest]) -> io::Result<Layers> {
        match self {
            Self::ContentStore(store) => store.read_layers(layers).await,
            Self::Push(push) => push.read_layers(layers).await,
        }
    }

    /// False if the engine compresses each layer that is read.
    pub fn is_faster_than_save(&self) -> bool {
        matches!(self, Self::ContentStore(_))
    }
}

impl Manifest {
    /// The digest of each layer's blob, by the layer's uncompressed digest.
    fn blobs(&self, export: &Export) -> BTreeMap<Digest, Digest> {
        export.config.layers.iter().copied().zip(self.layers.iter().map(|blob| blob.digest)).collect()
    }
}

async fn unless_silent<T, E>(step: impl Future<Output = Result<T, E>>) -> io::Result<T>
where
    E: std::error::Error + Send + Sync + 'static,
{
    timeout(MAX_SILENCE, step).await?.map_err(io::Error::other)
}
