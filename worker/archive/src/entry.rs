//! One file of an archive, independent of the tar dialect.

use rustix::fs::Timespec;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub const BLOCK: usize = 512;
/// Also limits the depth of a tree, and so the number of open directories.
pub const MAX_PATH_BYTES: usize = 16 * 1024;
/// The maximum number of data regions in one sparse file.
pub const MAX_EXTENTS: usize = 1 << 20;

pub type Xattrs = BTreeMap<OsString, Vec<u8>>;

pub struct Entry {
    /// Relative, without `.` and `..`. Empty for the root.
    pub path: PathBuf,
    pub kind: Kind,
    pub attributes: Attributes,
}

pub enum Kind {
    File {
        size: u64,
    },
    Directory,
    Symlink(PathBuf),
    /// With the path of an earlier entry.
    HardLink(PathBuf),
    Fifo,
    Device {
        is_block: bool,
        major: u32,
        minor: u32,
    },
}

#[derive(PartialEq, Eq)]
pub struct Attributes {
    /// The permission bits, with setuid, setgid and sticky.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub modified: Timespec,
    pub xattrs: Xattrs,
}

/// The parts of a file that the archive stores, in ascending order. The rest are holes.
pub type Extents = Vec<Range<u64>>;

pub fn stored_bytes(extents: &[Range<u64>]) -> u64 {
    extents.iter().map(|extent| extent.end - extent.start).sum()
}

/// The number of bytes up to the end of the block.
pub fn padding(length: u64) -> usize {
    (length.wrapping_neg() % BLOCK as u64) as usize
}

pub fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

pub fn with_path(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{:?}: {error}", Path::new(".").join(path)))
}
