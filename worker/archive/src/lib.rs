//! Converts between a directory and a tar archive, with owners, modes, modification times, links, special files, extended attributes
//! and holes. `mirror` keeps a copy of a directory for backups. All functions block.
//!
//! This runs as root on data from containers and users. So every path is resolved one component at a time from an open directory, and
//! no symbolic link is followed.

mod checksum;
mod contents;
mod decode;
mod encode;
mod entry;
mod fingerprint;
mod foreign;
mod link;
mod mirror;
mod owners;
mod pack;
mod pax;
#[cfg(test)]
mod tests;
mod unpack;
mod version;
mod walk;
mod xattrs;

pub use checksum::Checksum;
pub use contents::Contents;
pub use decode::check_format;
pub use fingerprint::Outline;
pub use foreign::ForeignMetadata;
pub use link::{link_all, list, read_start, unlink_all};
pub use mirror::{Mirror, Pass, ensure_directory, translate_owners};
pub use owners::{IdKind, MapId};
pub use pack::{Changes, Holes, pack, verify};
pub use unpack::unpack;
pub use version::{Tally, TreeVersion};
pub use walk::{DiskUsage, disk_usage, open_directory};
