//! Finds the files of a tar archive without reading them. The `tar` crate's reader would hold an extended header of any size in memory.

use super::SavedError;
use std::collections::BTreeMap;
use std::io::{Read, Seek, SeekFrom};
use tar::{EntryType, Header, PaxExtensions};

pub const BLOCK_BYTES: u64 = 512;
/// An archive has up to four members for each layer of each platform.
const MAX_MEMBERS: usize = 16_384;
/// The limit of `manifest.json` and of an extended header.
pub const MAX_METADATA_BYTES: usize = 1024 * 1024;

/// The position of a file's content in the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub offset: u64,
    pub size: u64,
}

impl Extent {
    /// Returns at most the first `limit` bytes.
    pub(super) fn read(self, archive: &mut (impl Read + Seek), limit: usize) -> Result<Vec<u8>, SavedError> {
        let mut bytes = Vec::new();
        archive.seek(SeekFrom::Start(self.offset))?;
        archive.take(self.size.min(limit as u64)).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

#[derive(Default)]
pub struct Members {
    files: BTreeMap<Vec<u8>, Extent>,
    /// Before version 25, Docker writes a repeated layer as a symlink to `../ID/layer.tar`.
    links: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Members {
    pub fn scan(archive: &mut (impl Read + Seek)) -> Result<Self, SavedError> {
        let length = archive.seek(SeekFrom::End(0))?;
        let (mut members, mut position, mut extended_size) = (Self::default(), 0, None);
        for _ in 0..MAX_MEMBERS {
            let block = Extent { offset: position, size: BLOCK_BYTES }.read(archive, usize::MAX)?;
            if block.len() as u64 != BLOCK_BYTES {
                return Err(SavedError::Truncated);
            }
            if block.iter().all(|byte| *byte == 0) {
                return Ok(members);
            }
            let header = Header::from_byte_slice(&block);
            let size = extended_size.take().or_else(|| header.entry_size().ok()).ok_or(SavedError::NotTar)?;
            let extent = Extent { offset: position + BLOCK_BYTES, size };
            if size > length.saturating_sub(extent.offset) {
                return Err(SavedError::Truncated);
            }
            match header.entry_type() {
                EntryType::XHeader => extended_size = pax_size(&extent.read(archive, MAX_METADATA_BYTES)?),
                _ => members.add(header, extent),
            }
            position = extent.offset + size.next_multiple_of(BLOCK_BYTES);
        }
        Err(SavedError::TooLarge)
    }

    fn add(&mut self, header: &Header, extent: Extent) {
        let path = header.path_bytes().into_owned();
        if header.entry_type().is_file() {
            self.files.insert(path, extent);
        } else if let Some(target) = header.link_name_bytes() {
            self.links.insert(path, target.strip_prefix(b"../").unwrap_or(&target).to_vec());
        }
    }

    pub fn find(&self, path: &str) -> Option<Extent> {
        let path = self.links.get(path.as_bytes()).map_or(path.as_bytes(), Vec::as_slice);
        self.files.get(path).copied()
    }
}

/// A file of 8 GiB or more has its size in an extended header.
fn pax_size(records: &[u8]) -> Option<u64> {
    let size =
        PaxExtensions::new(records).map_while(Result::ok).find(|record| record.key_bytes() == b"size")?;
    size.value().ok()?.parse().ok()
}
