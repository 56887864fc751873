//! The form in which a file or directory of a project travels: an image whose only layer is an encrypted tar archive.

mod pack;
mod seal;

pub use pack::{MountPoint, PackError, Packed, pack};
pub use seal::{Sealed, WrongKey, open};

/// The name of the file or directory in the archive.
pub const ROOT: &str = "files";
/// Nodes keep the files in memory.
pub const MAX_ARCHIVE_BYTES: u64 = 64 << 20;
pub const MAX_ENTRIES: usize = 20_000;
