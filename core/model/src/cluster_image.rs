//! The record of an image that the managers store. Its bytes are files on the managers, outside the Raft log.

use crate::{Digest, ImageRef, Platform, Revision};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Docker's classic image store accepts 125.
pub const MAX_IMAGE_LAYERS: usize = 128;
pub const MAX_IMAGE_CONFIG_BYTES: usize = 1024 * 1024;
/// The limit of one uncompressed layer.
pub const MAX_LAYER_BYTES: u64 = 64 << 30;

/// A config or a layer. It is stored and sent compressed with gzip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The digest of the uncompressed bytes: for a layer, its `diff_id`.
    pub digest: Digest,
    /// Uncompressed.
    pub size: u64,
    /// Compressed, on the manager that received it. Quotas count this size. Another manager's copy can have another one.
    pub stored_size: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterImage {
    pub reference: ImageRef,
    /// The stack that owns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
    pub platform: Platform,
    pub config: Blob,
    /// The lowest comes first. A layer can occur twice.
    pub layers: Vec<Blob>,
    /// True if a user has pushed it by hand. It then stays until a user removes it.
    pub is_kept: bool,
    /// `apply` sets this field and the next one.
    pub pushed_ms: u64,
    /// The revision at which a client last pushed or reused it.
    pub revision: Revision,
}

/// The operating system and architecture of an image that holds project files instead of programs.
const PROJECT_FILES_PLATFORM: [&str; 2] = ["project", "files"];

impl Platform {
    pub fn of_project_files() -> Self {
        let [os, architecture] = PROJECT_FILES_PLATFORM.map(Into::into);
        Self { os, architecture }
    }
}

impl ClusterImage {
    pub fn has_project_files(&self) -> bool {
        [&self.platform.os, &self.platform.architecture] == PROJECT_FILES_PLATFORM
    }

    /// The config, then the layers.
    pub fn blobs(&self) -> impl Iterator<Item = &Blob> {
        core::iter::once(&self.config).chain(&self.layers)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSettings {
    /// The limit of the compressed size of all images, on each manager.
    pub storage_bytes: u64,
    /// How long the cluster keeps an image that no service uses.
    pub retention_ms: u64,
}

impl Default for ImageSettings {
    fn default() -> Self {
        Self { storage_bytes: 20 << 30, retention_ms: 3_600_000 }
    }
}

impl ImageSettings {
    const MIN_RETENTION_MS: u64 = 5_000;

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The error is the message for the user.
    pub fn check(&self) -> Result<(), String> {
        if self.retention_ms < Self::MIN_RETENTION_MS {
            return Err("the image retention must be at least 5 seconds".into());
        }
        Ok(())
    }
}
