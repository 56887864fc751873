//! Writes the parts of an archive for an engine's `load`, except for the content of its layers.
//!
//! Docker's classic image store reads `manifest.json`, and containerd's store and Podman read `index.json`. Both files come last, so an
//! archive that is cut short names no image.

use crate::{ConfigError, ImageConfig, sha256};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_model::{Blob, ClusterImage, Digest};

const BLOCK: usize = 512;
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar";

#[derive(Debug, thiserror::Error)]
pub enum LoadArchiveError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("its config has the digest {0}")]
    OtherConfig(Digest),
    #[error("its config and its record list different layers")]
    OtherLayers,
}

/// The archive consists of the header, the uncompressed content and the padding of each layer, and then the end.
pub struct LoadArchive<'a> {
    image: &'a ClusterImage,
    config: &'a [u8],
}

impl<'a> LoadArchive<'a> {
    /// Verifies the config against the image's reference, and the record's layers against the config.
    pub fn new(image: &'a ClusterImage, config: &'a [u8]) -> Result<Self, LoadArchiveError> {
        let ImageConfig { digest, layers, .. } = ImageConfig::parse(config)?;
        if digest != image.reference.config() {
            return Err(LoadArchiveError::OtherConfig(digest));
        }
        if !image.layers.iter().map(|layer| layer.digest).eq(layers) {
            return Err(LoadArchiveError::OtherLayers);
        }
        Ok(Self { image, config })
    }

    /// The layers above the lowest `omitted`, each once. The classic store needs the file of a layer that it has at another height.
    pub fn layers(&self, omitted: usize) -> Vec<Blob> {
        let mut seen = BTreeSet::new();
        self.image.layers.iter().skip(omitted).filter(|layer| seen.insert(layer.digest)).copied().collect()
    }

    pub fn header(layer: &Blob) -> Vec<u8> {
        header(&path(layer.digest), layer.size)
    }

    pub fn padding(size: u64) -> Vec<u8> {
        vec![0; (size.wrapping_neg() % BLOCK as u64) as usize]
    }

    /// The config, and the files that describe and name the image.
    pub fn end(&self) -> Vec<u8> {
        let (tag, config) = (self.image.reference.local_tag(), self.image.reference.config());
        let manifest = self.manifest().to_string();
        let digest = sha256(manifest.as_bytes());
        let names = json!({ "io.containerd.image.name": tag, "org.opencontainers.image.ref.name": tag });
        let entry = json!({ "mediaType": MANIFEST_TYPE, "digest": digest, "size": manifest.len(), "annotations": names });
        let index = json!({ "schemaVersion": 2, "manifests": [entry] });
        let layers: Vec<String> = self.image.layers.iter().map(|layer| path(layer.digest)).collect();
        let classic = json!([{ "Config": path(config), "RepoTags": [tag], "Layers": layers }]);
        [
            file(&path(config), self.config),
            file(&path(digest), manifest.as_bytes()),
            file("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#),
            file("index.json", index.to_string().as_bytes()),
            file("manifest.json", classic.to_string().as_bytes()),
            vec![0; 2 * BLOCK],
        ]
        .concat()
    }

    fn manifest(&self) -> Value {
        let describe =
            |layer: &Blob| json!({ "mediaType": LAYER_TYPE, "digest": layer.digest, "size": layer.size });
        let layers: Vec<Value> = self.image.layers.iter().map(describe).collect();
        let digest = self.image.reference.config();
        let config = json!({ "mediaType": CONFIG_TYPE, "digest": digest, "size": self.config.len() });
        json!({ "schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": config, "layers": layers })
    }
}

fn path(digest: Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn file(path: &str, content: &[u8]) -> Vec<u8> {
    let size = content.len() as u64;
    [header(path, size), content.to_vec(), LoadArchive::padding(size)].concat()
}

/// GNU's format can express sizes of 8 GiB and more. Every path here fits the header's 100 bytes.
fn header(path: &str, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    for (field, byte) in header.as_old_mut().name.iter_mut().zip(path.bytes()) {
        *field = byte;
    }
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o644);
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{ImageRef, Platform};

    fn blob(content: &[u8]) -> Blob {
        Blob { digest: sha256(content), size: content.len() as u64, stored_size: 0 }
    }

    /// Each layer's content is one letter.
    fn image(letters: &str) -> (ClusterImage, Vec<u8>) {
        let layers: Vec<Blob> = letters.as_bytes().chunks(1).map(blob).collect();
        let diff_ids: Vec<Digest> = layers.iter().map(|layer| layer.digest).collect();
        let config = json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": diff_ids}});
        let config = config.to_string().into_bytes();
        let image = ClusterImage {
            reference: ImageRef::new(None, "web", sha256(&config)),
            stack: None,
            platform: Platform { os: "linux".into(), architecture: "amd64".into() },
            config: blob(&config),
            layers,
            is_kept: false,
            pushed_ms: 0,
            revision: 0,
        };
        (image, config)
    }

    #[test]
    fn archive_has_each_layer_once_and_names_the_image_last() {
        let (image, config) = image("abaa");
        let archive = LoadArchive::new(&image, &config).unwrap();
        let layer = blob(b"a");
        assert_eq!(archive.layers(2), [layer]);
        let bytes =
            [LoadArchive::header(&layer), b"a".to_vec(), LoadArchive::padding(1), archive.end()].concat();
        let mut reader = tar::Archive::new(bytes.as_slice());
        let entries = reader.entries().unwrap();
        let paths: Vec<String> =
            entries.map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect();
        assert_eq!(paths[..2], [path(layer.digest), path(sha256(&config))]);
        assert_eq!(paths[3..], ["oci-layout", "index.json", "manifest.json"]);
    }

    #[test]
    fn header_holds_a_size_of_more_than_8_gib() {
        let header = LoadArchive::header(&Blob { size: 9 << 30, ..blob(b"") });
        assert_eq!(tar::Header::from_byte_slice(&header).size().unwrap(), 9 << 30);
    }

    #[test]
    fn config_or_layers_of_another_image_are_rejected() {
        let ((mut one, config), (other, other_config)) = (image("ab"), image("ba"));
        assert!(matches!(LoadArchive::new(&one, &other_config), Err(LoadArchiveError::OtherConfig(_))));
        one.layers = other.layers;
        assert!(matches!(LoadArchive::new(&one, &config), Err(LoadArchiveError::OtherLayers)));
    }
}
