//! Summarizes the names, types and data of a tree, to compare an archive with the files that it was unpacked into.
//!
//! The order of the entries does not matter. Attributes are left out, because file systems normalize those of other tools' archives.

use crate::checksum::Checksum;
use crate::entry::Kind;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;

/// A CRC for the hash of each path, which takes about 25 bytes per file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Contents(BTreeMap<u64, u32>);

impl Contents {
    /// `data` covers the bytes of a regular file. Replaces an earlier entry with the same path, and adds the directories above it.
    pub(crate) fn add(&mut self, path: &Path, kind: &Kind, data: Checksum) {
        let crc = match kind {
            Kind::HardLink(target) => self.0.get(&key(target)).copied().unwrap_or_default(),
            _ => crc_of(kind, data),
        };
        self.0.insert(key(path), crc);
        let directory = crc_of(&Kind::Directory, Checksum::default());
        for above in path.ancestors().skip(1) {
            if self.0.insert(key(above), directory).is_some() {
                break;
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn key(path: &Path) -> u64 {
    let mut hasher = DefaultHasher::new();
    path.as_os_str().hash(&mut hasher);
    hasher.finish()
}

fn crc_of(kind: &Kind, mut data: Checksum) -> u32 {
    data.add_kind(kind);
    data.crc
}
