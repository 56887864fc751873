//! An image's config, and those of its layers that have been copied to temporary files.

use crate::client::request_id;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_images::{Extent, ImageConfig, SavedImage, SavedLayer};
use swarm_model::Digest;

#[derive(Clone)]
pub struct Export {
    pub config: ImageConfig,
    pub config_json: Vec<u8>,
    pub layers: Layers,
}

/// By their uncompressed digests.
pub type Layers = BTreeMap<Digest, LayerFile>;

#[derive(Clone)]
pub struct LayerFile {
    pub file: Arc<File>,
    pub layer: SavedLayer,
}

impl Export {
    /// The file has all layers of the image.
    pub fn of_archive(file: File, SavedImage { config, config_json, layers }: SavedImage) -> Self {
        let file = Arc::new(file);
        let layers =
            layers.into_iter().map(|(digest, layer)| (digest, LayerFile { file: file.clone(), layer }));
        Self { config, config_json, layers: layers.collect() }
    }

    pub(super) fn of_config(config_json: Vec<u8>) -> io::Result<Self> {
        let config = ImageConfig::parse(&config_json).map_err(io::Error::other)?;
        Ok(Self { config, config_json, layers: Layers::new() })
    }

    pub(super) fn lacking(&self, layers: &[Digest]) -> Vec<Digest> {
        layers.iter().filter(|digest| !self.layers.contains_key(digest)).copied().collect()
    }
}

impl LayerFile {
    /// The file has only this layer.
    pub(super) fn whole(file: Arc<File>, digest: Digest) -> io::Result<Self> {
        let extent = Extent { offset: 0, size: file.metadata()?.len() };
        let layer = SavedLayer::read(&*file, extent, digest).map_err(io::Error::other)?;
        Ok(Self { file, layer })
    }
}

/// Many systems keep /tmp in memory.
pub(super) fn spool_directory() -> PathBuf {
    let on_disk = PathBuf::from("/var/tmp");
    if std::env::var_os("TMPDIR").is_none() && on_disk.is_dir() { on_disk } else { std::env::temp_dir() }
}

/// The kernel frees the file when this process exits, even if it is killed.
pub fn unlinked_file() -> io::Result<File> {
    let path = spool_directory().join(format!("swarmctl-{}", request_id().map_err(io::Error::other)?));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(path).map(|()| file)
}
