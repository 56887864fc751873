//! Reads the archive that `docker save` writes for one image. It ignores tags, and leaves it to the receiver to verify the layers.

mod files;
mod members;
mod program;
mod sparse;
#[cfg(test)]
mod tests;

pub use files::{Files, Lookups, UnreadLayer};
pub use members::Extent;
pub use program::{ForeignProgram, Launch};
pub use sparse::SparseArchive;

use crate::{ConfigError, ImageConfig};
use members::{MAX_METADATA_BYTES, Members};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::{self, Read, Seek};
use swarm_model::{Digest, MAX_IMAGE_CONFIG_BYTES};

const GZIP_MAGIC: &[u8] = b"\x1f\x8b\x08";
const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";

#[derive(Debug)]
pub struct SavedImage {
    pub config: ImageConfig,
    pub config_json: Vec<u8>,
    /// Each layer of the config, by its uncompressed digest.
    pub layers: BTreeMap<Digest, SavedLayer>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavedLayer {
    pub extent: Extent,
    /// The classic image store writes plain tar, and containerd's store writes gzip.
    pub is_gzip: bool,
}

/// Each message follows the image's name.
#[derive(Debug, thiserror::Error)]
pub enum SavedError {
    #[error("its archive is unreadable: {0}")]
    Io(#[from] io::Error),
    #[error("its archive is not in tar format")]
    NotTar,
    #[error("its archive is truncated")]
    Truncated,
    #[error("its archive has too many files")]
    TooLarge,
    #[error("its archive has an invalid manifest.json: {0}")]
    InvalidManifest(serde_json::Error),
    #[error("its archive contains {0} images instead of one")]
    SeveralImages(usize),
    #[error("its archive lacks the manifest or the config")]
    MissingConfig,
    #[error("its archive lacks the layer {0}")]
    MissingLayer(Digest),
    #[error("its layer {0} is compressed with zstd, which is not supported")]
    Zstd(Digest),
    #[error(transparent)]
    Config(#[from] ConfigError),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ManifestEntry {
    config: String,
    layers: Option<Vec<String>>,
}

impl SavedImage {
    pub fn read(mut archive: impl Read + Seek) -> Result<Self, SavedError> {
        let members = Members::scan(&mut archive)?;
        let entry = manifest_entry(&mut archive, &members)?;
        let config_file = members.find(&entry.config).ok_or(SavedError::MissingConfig)?;
        // The additional byte makes the parser reject a config that is too large.
        let config_json = config_file.read(&mut archive, MAX_IMAGE_CONFIG_BYTES + 1)?;
        let config = ImageConfig::parse(&config_json)?;
        let (mut layers, mut paths) = (BTreeMap::new(), entry.layers.iter().flatten());
        for &digest in &config.layers {
            let extent = paths.next().and_then(|path| members.find(path));
            let extent = extent.ok_or(SavedError::MissingLayer(digest))?;
            layers.insert(digest, SavedLayer::read(&mut archive, extent, digest)?);
        }
        Ok(Self { config, config_json, layers })
    }
}

impl SavedLayer {
    /// Detects the compression of the layer with this digest.
    pub fn read(mut archive: impl Read + Seek, extent: Extent, digest: Digest) -> Result<Self, SavedError> {
        let magic = extent.read(&mut archive, ZSTD_MAGIC.len())?;
        if magic == ZSTD_MAGIC {
            return Err(SavedError::Zstd(digest));
        }
        Ok(Self { extent, is_gzip: magic.starts_with(GZIP_MAGIC) })
    }
}

fn manifest_entry(archive: &mut (impl Read + Seek), members: &Members) -> Result<ManifestEntry, SavedError> {
    let file = members.find("manifest.json").ok_or(SavedError::MissingConfig)?;
    let json = file.read(archive, MAX_METADATA_BYTES)?;
    let entries: Option<Vec<ManifestEntry>> =
        serde_json::from_slice(&json).map_err(SavedError::InvalidManifest)?;
    let mut entries = entries.unwrap_or_default();
    match entries.len() {
        0 | 1 => entries.pop().ok_or(SavedError::MissingConfig),
        count => Err(SavedError::SeveralImages(count)),
    }
}
