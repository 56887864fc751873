//! Decides when the disk under the log counts as full, before writes fail.
//!
//! If a write to the log fails because the disk is full, the manager has to stop. So it takes no new commands once less
//! than the reserve is free. The reserve is for what it must still write: entries in progress, a vote, a leader's
//! first entry, and the commands that `disk_reserve.rs` admits.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use nix::sys::statfs::{EXT4_SUPER_MAGIC, statfs};
use nix::sys::statvfs::statvfs;
use nix::unistd::geteuid;

/// Returns how many bytes a file system has free for any user.
type FreeSpaceLookup = dyn Fn(&Path) -> io::Result<u64> + Send + Sync;

/// Looks up free space. Tests replace the lookup.
#[derive(Clone)]
pub struct FreeSpace {
    for_any_user: Arc<FreeSpaceLookup>,
    for_root: fn(&Path) -> Option<u64>,
}

impl FreeSpace {
    /// Uses `ask` instead of asking the kernel.
    pub fn from_fn(ask: impl Fn(&Path) -> io::Result<u64> + Send + Sync + 'static) -> Self {
        Self { for_any_user: Arc::new(ask), for_root: |_| None }
    }

    pub fn bytes_at(&self, path: &Path) -> io::Result<u64> {
        (self.for_any_user)(path)
    }

    /// Includes the blocks that are reserved for root. `None` if this process cannot count on any.
    pub(crate) fn bytes_for_root_at(&self, path: &Path) -> Option<u64> {
        (self.for_root)(path)
    }
}

impl Default for FreeSpace {
    fn default() -> Self {
        Self { for_any_user: Arc::new(free_for_any_user), for_root: free_for_root }
    }
}

fn free_for_any_user(path: &Path) -> io::Result<u64> {
    let file_system = statvfs(path)?;
    Ok(file_system.blocks_available().saturating_mul(file_system.fragment_size()))
}

/// ext4 reports up to this many blocks as free that not even root can use.
const EXT4_INTERNAL_BLOCKS: u64 = 4096;

/// By default, an ext4 file system that a container has filled to 100% still has 5% for root.
fn free_for_root(path: &Path) -> Option<u64> {
    // A kernel without user namespaces has no such file.
    let is_remapped = fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !is_identity_map(&map));
    if !geteuid().is_root() || is_remapped || statfs(path).ok()?.filesystem_type() != EXT4_SUPER_MAGIC {
        return None;
    }
    let file_system = statvfs(path).ok()?;
    let blocks = file_system.blocks_free().saturating_sub(EXT4_INTERNAL_BLOCKS);
    Some(blocks.max(file_system.blocks_available()).saturating_mul(file_system.fragment_size()))
}

/// The reserved blocks belong to the host's root, not to the root of a user namespace.
fn is_identity_map(uid_map: &str) -> bool {
    uid_map.split_whitespace().eq(["0", "0", "4294967295"])
}

impl std::fmt::Debug for FreeSpace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("FreeSpace(…)")
    }
}

/// Bytes that must stay free: the reserve, and space for two snapshots.
pub fn required_bytes(reserve: u64, snapshot: u64) -> u64 {
    reserve.saturating_add(snapshot.saturating_mul(2))
}

/// The free bytes with which a disk does not count as full, even if it did before.
pub fn with_margin(needed: u64) -> u64 {
    needed.saturating_add(needed / 2)
}

/// Whether the disk counts as full. A full disk stops being full only when one and a half times `needed` is free.
pub fn is_full(was_full: bool, free: u64, needed: u64) -> bool {
    let threshold = if was_full { with_margin(needed) } else { needed };
    free < threshold
}

/// Size of the log files and the snapshot that a new manager writes at once.
const INITIAL_FILES_BYTES: u64 = 4 * 1024 * 1024;

/// The disk is too small for a new manager.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "not enough disk space in {}: a new manager needs {} MiB there, and {} MiB are free",
    .dir.display(), mib(*.needed), .free / MIB
)]
pub struct NotEnoughSpace {
    pub dir: PathBuf,
    pub needed: u64,
    pub free: u64,
}

const MIB: u64 = 1024 * 1024;

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(MIB)
}

/// The free space that a new manager needs, so that its disk does not count as full at the start or soon afterwards.
fn required_to_start(reserve: u64, state: u64) -> u64 {
    let needed = required_bytes(reserve, state);
    with_margin(needed).saturating_add(state).saturating_add(INITIAL_FILES_BYTES)
}

/// Checks whether `dir` has space for a manager whose state has `state` bytes. `dir` need not exist yet. If the file
/// system does not report its free space, the check passes.
pub fn check_space_for_manager(dir: &Path, state: u64) -> Result<(), NotEnoughSpace> {
    let needed = required_to_start(RESERVE_BYTES, state);
    let Some(free) = dir.ancestors().find_map(|ancestor| FreeSpace::default().bytes_at(ancestor).ok()) else {
        return Ok(());
    };
    if free < needed { Err(NotEnoughSpace { dir: dir.to_owned(), needed, free }) } else { Ok(()) }
}

/// Size of the largest file in a directory; 0 if the directory cannot be read.
pub fn largest_file(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).max().unwrap_or(0)
}

/// Enough for two seconds of writes and for transferring leadership.
pub const RESERVE_BYTES: u64 = 64 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_of_a_user_namespace_has_no_reserved_blocks() {
        assert!(is_identity_map("         0          0 4294967295\n"));
        assert!(!is_identity_map("0 100000 65536\n"));
        assert!(!is_identity_map("0 0 1\n"), "the parent may be a user namespace too");
    }

    #[test]
    fn full_disk_needs_extra_space_to_stop_being_full() {
        let needed = required_bytes(64, 18);
        assert_eq!(needed, 100);
        assert!(!is_full(false, 100, needed) && is_full(false, 99, needed));
        assert!(is_full(true, 149, needed) && !is_full(true, 150, needed));
        assert!(!is_full(false, 0, 0) && !is_full(true, 0, 0), "without a reserve nothing is ever full");
        assert!(is_full(true, u64::MAX - 1, u64::MAX));
    }

    /// Without this check a restore onto a small disk succeeds, and its manager can then change nothing.
    #[test]
    fn new_manager_does_not_start_with_a_full_disk() {
        for (reserve, state) in [(RESERVE_BYTES, 0), (RESERVE_BYTES, 90 << 20), (0, 7)] {
            let left = required_to_start(reserve, state) - state;
            assert!(!is_full(true, left, required_bytes(reserve, state)), "{reserve} {state}");
        }
        let dir = tempfile::tempdir().unwrap();
        let refused = check_space_for_manager(&dir.path().join("not/there/yet"), u64::MAX / 8).unwrap_err();
        assert!(refused.needed > refused.free && refused.free > 0);
        let said =
            NotEnoughSpace { dir: "/state".into(), needed: (100 << 20) + 1, free: (3 << 20) - 1 }.to_string();
        assert!(
            said.contains("/state") && said.contains("needs 101 MiB") && said.contains("and 2 MiB are free"),
            "{said}"
        );
        assert_eq!(check_space_for_manager(dir.path(), 0), Ok(()));
    }

    #[test]
    fn free_space_and_largest_file_are_read_from_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        assert!(FreeSpace::default().bytes_at(dir.path()).unwrap() > 0);
        assert!(FreeSpace::default().bytes_at(&dir.path().join("missing")).is_err());
        fs::write(dir.path().join("a"), [0; 10]).unwrap();
        fs::write(dir.path().join("b"), [0; 30]).unwrap();
        assert_eq!((largest_file(dir.path()), largest_file(&dir.path().join("missing"))), (30, 0));
    }
}
