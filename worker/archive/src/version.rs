//! Notices changes to a tree without reading its data.

use crate::walk::{Found, walk};
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

/// Covers the path, inode, size and change time of each file.
#[derive(Debug, Default)]
pub struct TreeVersion(DefaultHasher);

impl TreeVersion {
    pub(crate) fn add(&mut self, Found { path, stat, .. }: &Found<'_>) {
        (path, stat.stx_ino, stat.stx_size, stat.stx_ctime.tv_sec, stat.stx_ctime.tv_nsec).hash(&mut self.0);
    }

    pub fn check_unchanged(&self, root: &File) -> io::Result<()> {
        let mut current = Self::default();
        walk(root, |found| {
            current.add(found);
            Ok(())
        })?;
        if current.0.finish() == self.0.finish() {
            Ok(())
        } else {
            Err(io::Error::other("its files changed while they were copied"))
        }
    }
}
