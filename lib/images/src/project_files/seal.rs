//! Encrypts an archive with ChaCha20-Poly1305, because managers store images in clear text.
//!
//! Each archive gets a random key, so the nonce can be constant. A key derived from the contents would let anybody who sees the digest
//! guess a password in a short file.

use super::MAX_ARCHIVE_BYTES;
use crate::{Extent, ImageConfig, SavedImage, SavedLayer, sha256};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::error::Unspecified;
use ring::rand::{SystemRandom, generate};
use std::io;
use swarm_model::{Digest, Platform};

pub struct Sealed {
    pub key: [u8; 32],
    pub layer: Vec<u8>,
    /// Describes an image that has `layer` at offset 0.
    pub image: SavedImage,
}

#[derive(Debug, thiserror::Error)]
#[error("the key in the service's spec does not decrypt the archive")]
pub struct WrongKey;

impl Sealed {
    pub const MAX_LAYER_BYTES: u64 = MAX_ARCHIVE_BYTES + MAX_TAG_LEN as u64;

    pub fn new(archive: Vec<u8>) -> io::Result<Self> {
        let key = generate(&SystemRandom::new()).map_err(io::Error::other)?.expose();
        Self::with_key(archive, key).map_err(io::Error::other)
    }

    /// Reproduces an earlier image. Returns `None` if that had other contents, so no key ever protects two archives.
    pub fn again(archive: &[u8], key: [u8; 32], config: Digest) -> Option<Self> {
        Self::with_key(archive.to_vec(), key).ok().filter(|sealed| sealed.image.config.digest == config)
    }

    fn with_key(mut layer: Vec<u8>, key: [u8; 32]) -> Result<Self, Unspecified> {
        cipher(&key)?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut layer)?;
        Ok(Self { key, image: image_of(&layer), layer })
    }
}

/// Decrypts a layer in place, and returns the archive.
pub fn open<'l>(layer: &'l mut [u8], key: &[u8; 32]) -> Result<&'l [u8], WrongKey> {
    let cipher = cipher(key).map_err(|_| WrongKey)?;
    Ok(cipher.open_in_place(nonce(), Aad::empty(), layer).map_err(|_| WrongKey)?)
}

fn cipher(key: &[u8; 32]) -> Result<LessSafeKey, Unspecified> {
    UnboundKey::new(&CHACHA20_POLY1305, key).map(LessSafeKey::new)
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

fn image_of(layer: &[u8]) -> SavedImage {
    let digest = sha256(layer);
    let platform = Platform::of_project_files();
    let Platform { os, architecture } = &platform;
    let json =
        format!(r#"{{"os":"{os}","architecture":"{architecture}","rootfs":{{"diff_ids":["{digest}"]}}}}"#);
    let extent = Extent { offset: 0, size: layer.len() as u64 };
    SavedImage {
        config: ImageConfig { digest: sha256(json.as_bytes()), platform, layers: vec![digest] },
        config_json: json.into_bytes(),
        layers: [(digest, SavedLayer { extent, is_gzip: false })].into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_reveals_the_archive() {
        let Sealed { key, mut layer, image } = Sealed::new(b"password".to_vec()).unwrap();
        assert_eq!(ImageConfig::parse(&image.config_json).unwrap(), image.config);
        assert!(!layer.starts_with(b"password"));
        assert_ne!(Sealed::new(b"password".to_vec()).unwrap().layer, layer);
        assert!(open(&mut layer.clone(), &[0; 32]).is_err());
        assert_eq!(open(&mut layer, &key).unwrap(), b"password");
    }

    #[test]
    fn key_is_reused_only_for_the_same_archive() {
        let Sealed { key, layer, image } = Sealed::new(b"one".to_vec()).unwrap();
        assert_eq!(Sealed::again(b"one", key, image.config.digest).unwrap().layer, layer);
        assert!(Sealed::again(b"two", key, image.config.digest).is_none());
    }
}
