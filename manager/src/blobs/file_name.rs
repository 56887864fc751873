//! Names a blob's file `DIGEST-SIZE-CRC.gz`, so that a listing of the directory is enough to build the index.

use std::path::Path;
use swarm_model::{Blob, Digest};

/// The extension of a file that is still being written.
pub const PARTIAL: &str = "partial";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlobFile {
    pub blob: Blob,
    /// The CRC-32 of the compressed bytes. It reveals damage without inflating them.
    pub crc: u32,
}

impl BlobFile {
    pub fn name(&self) -> String {
        format!("{}-{}-{:08x}.gz", self.blob.digest.hex(), self.blob.size, self.crc)
    }

    pub fn parse(path: &Path, stored_size: u64) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let (hex, rest) = name.strip_suffix(".gz")?.split_once('-')?;
        let (size, crc) = rest.split_once('-')?;
        let blob = Blob { digest: Digest::from_hex(hex)?, size: size.parse().ok()?, stored_size };
        Some(Self { blob, crc: u32::from_str_radix(crc, 16).ok()? }).filter(|file| file.name() == name)
    }
}
