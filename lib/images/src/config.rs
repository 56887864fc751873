//! Reads the parts of an image's config that the cluster needs (OCI image specification, "Image Configuration").

use crate::sha256;
use serde::Deserialize;
use swarm_model::{Digest, MAX_IMAGE_CONFIG_BYTES, MAX_IMAGE_LAYERS, Platform};

const MAX_PLATFORM_WORD_BYTES: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageConfig {
    /// The digest of the config's bytes, which identifies the image.
    pub digest: Digest,
    pub platform: Platform,
    /// The digests of the uncompressed layers, lowest first.
    pub layers: Vec<Digest>,
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("its config is larger than {MAX_IMAGE_CONFIG_BYTES} bytes")]
    TooLarge,
    #[error("its config is invalid: {0}")]
    Invalid(#[from] serde_json::Error),
    #[error("its config names no valid platform")]
    NoPlatform,
    #[error("it has no layers")]
    NoLayers,
    #[error("it has {0} layers, and the limit is {MAX_IMAGE_LAYERS}")]
    TooManyLayers(usize),
}

#[derive(Deserialize)]
struct Document {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    #[serde(default)]
    diff_ids: Option<Vec<Digest>>,
}

impl ImageConfig {
    pub fn parse(json: &[u8]) -> Result<Self, ConfigError> {
        if json.len() > MAX_IMAGE_CONFIG_BYTES {
            return Err(ConfigError::TooLarge);
        }
        let Document { os, architecture, rootfs } = serde_json::from_slice(json)?;
        if !is_platform_word(&os) || !is_platform_word(&architecture) {
            return Err(ConfigError::NoPlatform);
        }
        let layers = rootfs.diff_ids.unwrap_or_default();
        match layers.len() {
            0 => Err(ConfigError::NoLayers),
            count if count > MAX_IMAGE_LAYERS => Err(ConfigError::TooManyLayers(count)),
            _ => Ok(Self { digest: sha256(json), platform: Platform { os, architecture }, layers }),
        }
    }
}

fn is_platform_word(word: &str) -> bool {
    (1..=MAX_PLATFORM_WORD_BYTES).contains(&word.len())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parse(architecture: &str, layers: usize) -> Result<ImageConfig, ConfigError> {
        let diff_ids = vec![Digest([1; 32]); layers];
        let config = json!({"os": "linux", "architecture": architecture, "rootfs": {"diff_ids": diff_ids}});
        ImageConfig::parse(config.to_string().as_bytes())
    }

    #[test]
    fn config_gives_the_platform_and_the_layers() {
        let config = parse("arm64", 2).unwrap();
        assert_eq!(
            (config.platform.architecture.as_str(), config.layers),
            ("arm64", vec![Digest([1; 32]); 2])
        );
    }

    #[test]
    fn config_that_no_node_could_run_is_rejected() {
        assert!(matches!(parse("", 1), Err(ConfigError::NoPlatform)));
        assert!(matches!(parse("amd64\x1b[2J", 1), Err(ConfigError::NoPlatform)));
        assert!(matches!(parse("amd64", 0), Err(ConfigError::NoLayers)));
        assert!(matches!(parse("amd64", MAX_IMAGE_LAYERS + 1), Err(ConfigError::TooManyLayers(_))));
    }
}
