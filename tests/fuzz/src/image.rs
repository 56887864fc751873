//! Reads the bytes as an archive of `docker save`, as an image's config, and as a compressed blob.

use std::collections::BTreeMap;
use std::io::Cursor;
use swarm_images::{BlobError, Files, ImageConfig, Inflater, Launch, SavedImage, sha256};
use swarm_model::{Digest, MAX_IMAGE_LAYERS};

const MAX_INFLATED_BYTES: u64 = 4096;

pub fn image_archive(bytes: &[u8]) {
    let Ok(image) = SavedImage::read(Cursor::new(bytes)) else { return };
    for digest in &image.config.layers {
        let extent = image.layers[digest].extent;
        assert!(extent.offset + extent.size <= bytes.len() as u64);
    }
    let mut files = Files::new(&image.config.layers, &BTreeMap::new());
    for (digest, layer) in &image.layers {
        // The search stops at a layer that is invalid.
        let _ = files.read_layer(*digest, Cursor::new(bytes), *layer);
    }
    if let Ok(Some(program)) = files.foreign_program(&image.config_json, &[Launch::default()]) {
        assert_ne!(program.architecture, image.config.platform.architecture);
    }
}

pub fn image_config(bytes: &[u8]) {
    let Ok(config) = ImageConfig::parse(bytes) else { return };
    assert!((1..=MAX_IMAGE_LAYERS).contains(&config.layers.len()));
    assert!(!config.platform.architecture.contains(char::is_control));
}

/// No input has the expected digest, so the inflater must reject each.
pub fn image_blob(bytes: &[u8]) {
    let mut content = Vec::new();
    let mut inflater = Inflater::new(Digest([0; 32]), MAX_INFLATED_BYTES, &mut content);
    let pushed = bytes.chunks(61).try_for_each(|chunk| inflater.push(chunk));
    let error = pushed.and(inflater.finish()).unwrap_err();
    assert!(content.len() as u64 <= MAX_INFLATED_BYTES);
    if let BlobError::OtherDigest(found) = error {
        assert_eq!(found, sha256(&content));
    }
}
