//! Notices changes to a tree without reading its data.

use crate::walk::{Found, walk};
use rustix::fs::FileType;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

/// Covers the path, inode, size and change time of each file.
#[derive(Debug, Clone, Default)]
pub struct TreeVersion(DefaultHasher);

impl TreeVersion {
    pub(crate) fn add(&mut self, Found { path, stat, .. }: &Found<'_>) {
        (path, stat.stx_ino, stat.stx_size, stat.stx_ctime.tv_sec, stat.stx_ctime.tv_nsec).hash(&mut self.0);
    }

    pub(crate) fn finish(&self) -> u64 {
        self.0.finish()
    }

    pub fn with_tally(root: &File) -> io::Result<(Tally, Self)> {
        let mut tally = Tally::default();
        let mut version = Self::default();
        walk(root, |found| {
            tally.add(found);
            version.add(found);
            Ok(())
        })?;
        Ok((tally, version))
    }

    pub fn check_unchanged(&self, root: &File) -> io::Result<()> {
        let (_, current) = Self::with_tally(root)?;
        if current.finish() == self.finish() {
            Ok(())
        } else {
            Err(io::Error::other("its files changed while they were copied"))
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Tally {
    /// Names of any type, including the root.
    pub entries: u64,
    /// The lengths of regular files. The names of one file share its length, and its space.
    pub bytes: u64,
    pub allocated_bytes: u64,
}

impl Tally {
    fn add(&mut self, found: &Found<'_>) {
        let names = if found.link_id().is_some() { found.stat.stx_nlink.into() } else { 1 };
        let length = if found.file_type() == FileType::RegularFile { found.stat.stx_size } else { 0 };
        self.entries += 1;
        self.bytes = self.bytes.saturating_add(length / names);
        self.allocated_bytes += found.allocated_bytes() / names;
    }
}
