//! Conversions of the records of images.

use crate::convert::{ConvertError, each, inner, parse};
use crate::v1;
use std::sync::Arc;
use swarm_model as model;

pub fn digest(field: &str, given: &str) -> Result<model::Digest, ConvertError> {
    parse(field, given, "a digest: sha256: and 64 hexadecimal digits")
}

pub fn image_ref(field: &str, given: &str) -> Result<model::ImageRef, ConvertError> {
    parse(field, given, "an image as in cluster.invalid/STACK/NAME@sha256:…")
}

impl From<&model::Blob> for v1::Blob {
    fn from(blob: &model::Blob) -> Self {
        Self { digest: blob.digest.to_string(), size: blob.size, stored_size: blob.stored_size }
    }
}

impl TryFrom<v1::Blob> for model::Blob {
    type Error = ConvertError;

    fn try_from(blob: v1::Blob) -> Result<Self, ConvertError> {
        Ok(Self { digest: digest("digest", &blob.digest)?, size: blob.size, stored_size: blob.stored_size })
    }
}

impl From<&model::ClusterImage> for v1::ClusterImage {
    fn from(image: &model::ClusterImage) -> Self {
        Self {
            reference: image.reference.to_string(),
            stack: image.stack.as_deref().unwrap_or_default().to_owned(),
            os: image.platform.os.clone(),
            architecture: image.platform.architecture.clone(),
            config: Some((&image.config).into()),
            layers: image.layers.iter().map(Into::into).collect(),
            is_kept: image.is_kept,
            pushed_ms: image.pushed_ms,
            revision: image.revision,
        }
    }
}

impl TryFrom<v1::ClusterImage> for model::ClusterImage {
    type Error = ConvertError;

    fn try_from(image: v1::ClusterImage) -> Result<Self, ConvertError> {
        Ok(Self {
            reference: image_ref("reference", &image.reference)?,
            stack: Some(image.stack).filter(|stack| !stack.is_empty()).map(Arc::from),
            platform: model::Platform { os: image.os, architecture: image.architecture },
            config: inner("config", image.config)?,
            layers: each("layers", image.layers)?,
            is_kept: image.is_kept,
            pushed_ms: image.pushed_ms,
            revision: image.revision,
        })
    }
}

impl From<model::ImageSettings> for v1::ImageSettings {
    fn from(settings: model::ImageSettings) -> Self {
        Self { storage_bytes: settings.storage_bytes, retention_ms: settings.retention_ms }
    }
}

impl From<v1::ImageSettings> for model::ImageSettings {
    fn from(settings: v1::ImageSettings) -> Self {
        Self { storage_bytes: settings.storage_bytes, retention_ms: settings.retention_ms }
    }
}
