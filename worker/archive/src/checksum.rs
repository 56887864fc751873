//! A checksum of a directory tree that is the same on every file system. It detects accidents; TLS prevents tampering.

use crate::entry::{Attributes, Entry, Kind};
use crc32fast::Hasher;
use std::os::unix::ffi::OsStrExt;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checksum {
    pub entries: u64,
    /// The sizes of all files, with their holes.
    pub bytes: u64,
    pub crc: u32,
}

impl Checksum {
    pub(crate) fn add_entry(&mut self, Entry { path, kind, attributes }: &Entry) {
        self.entries += 1;
        self.add_field(path.as_os_str().as_bytes());
        self.add_kind(kind);
        let Attributes { mode, uid, gid, modified, xattrs } = attributes;
        self.add_data([*mode, *uid, *gid].map(u32::to_le_bytes).as_flattened());
        // File systems round fractions of a second differently.
        self.add_data(&modified.tv_sec.to_le_bytes());
        for (name, value) in xattrs {
            self.add_field(name.as_bytes());
            self.add_field(value);
        }
    }

    pub(crate) fn add_kind(&mut self, kind: &Kind) {
        let (tag, detail) = match kind {
            Kind::File { size } => {
                self.bytes = self.bytes.wrapping_add(*size);
                (0, size.to_le_bytes().to_vec())
            }
            Kind::Directory => (1, Vec::new()),
            Kind::Symlink(target) => (2, target.as_os_str().as_bytes().to_vec()),
            Kind::HardLink(target) => (3, target.as_os_str().as_bytes().to_vec()),
            Kind::Fifo => (4, Vec::new()),
            Kind::Device { is_block, major, minor } => {
                (5 + u32::from(*is_block), [major.to_le_bytes(), minor.to_le_bytes()].concat())
            }
        };
        self.add_field(&detail);
        self.add_data(&u32::to_le_bytes(tag));
    }

    pub(crate) fn add_data(&mut self, data: &[u8]) {
        let mut hasher = Hasher::new_with_initial(self.crc);
        hasher.update(data);
        self.crc = hasher.finalize();
    }

    /// Has the effect of as many zeros, in logarithmic time: zeros only shift the CRC's register, and so does combining it with 0.
    pub(crate) fn add_hole(&mut self, length: u64) {
        if length > 0 {
            let mut register = Hasher::new_with_initial(!self.crc);
            register.combine(&Hasher::new_with_initial_len(0, length));
            self.crc = !register.finalize();
        }
    }

    /// Has the effect of adding the `length` bytes that `data` covers.
    pub(crate) fn append(&mut self, data: Self, length: u64) {
        let mut hasher = Hasher::new_with_initial(self.crc);
        hasher.combine(&Hasher::new_with_initial_len(data.crc, length));
        self.crc = hasher.finalize();
    }

    pub(crate) fn add_field(&mut self, field: &[u8]) {
        self.add_data(&(field.len() as u64).to_le_bytes());
        self.add_data(field);
    }
}
