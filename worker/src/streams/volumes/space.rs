//! Keeps incoming volumes from using the disk space that this node's manager needs.

use super::local::LocalVolume;
use rustix::fs::{fstatvfs, statvfs};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tonic::Status;

const MIB: u64 = 1 << 20;

/// The file system of a staging volume or of the mirrors.
pub(super) struct Space {
    directory: File,
    /// 0 if the state directory is elsewhere.
    reserve_bytes: u64,
}

impl Space {
    pub(super) async fn of(
        volume: LocalVolume<'_>,
        directory: &File,
        reserve_bytes: u64,
    ) -> Result<Self, Status> {
        let state_dir = volume.host.config.state_dir.clone();
        let directory = directory.try_clone();
        volume.blocking("prepare", move || Self::new(directory?, &state_dir, reserve_bytes)).await
    }

    fn new(directory: File, state_dir: &Path, reserve_bytes: u64) -> io::Result<Self> {
        // Subvolumes of Btrfs share their space and report the same size, but have different device numbers.
        let is_shared = directory.metadata()?.dev() == state_dir.metadata()?.dev()
            || fstatvfs(&directory)?.f_blocks == statvfs(state_dir)?.f_blocks;
        Ok(Self { directory, reserve_bytes: if is_shared { reserve_bytes } else { 0 } })
    }

    /// `None` if the file system reports no size.
    fn available_bytes(&self) -> io::Result<Option<u64>> {
        let system = fstatvfs(&self.directory)?;
        Ok((system.f_blocks > 0).then_some(system.f_bavail.saturating_mul(system.f_frsize)))
    }

    /// Also leaves a twentieth of the disk, within limits, to the running tasks and to restic's own files. Blocks.
    pub(super) fn check_fits_with_headroom(&self, bytes: u64) -> io::Result<()> {
        self.check_would_fit_with_headroom(bytes, 0)
    }

    /// As if `freed_bytes` had been deleted. Blocks.
    pub(super) fn check_would_fit_with_headroom(&self, bytes: u64, freed_bytes: u64) -> io::Result<()> {
        let system = fstatvfs(&self.directory)?;
        let headroom = (system.f_blocks.saturating_mul(system.f_frsize) / 20).clamp(128 * MIB, 2048 * MIB);
        self.check_would_fit(bytes.saturating_add(headroom), freed_bytes)
    }

    /// Fails unless `bytes` fit besides the reserve. Blocks.
    pub(super) fn check_fits(&self, bytes: u64) -> io::Result<()> {
        self.check_would_fit(bytes, 0)
    }

    fn check_would_fit(&self, bytes: u64, freed_bytes: u64) -> io::Result<()> {
        let Some(available) = self.available_bytes()? else { return Ok(()) };
        let available = available.saturating_add(freed_bytes);
        if available >= bytes.saturating_add(self.reserve_bytes) {
            return Ok(());
        }
        let reserve = match self.reserve_bytes.div_ceil(MIB) {
            0 => String::new(),
            reserve => format!(" and must keep {reserve} MiB free for its manager"),
        };
        let (available, needed) = (available / MIB, bytes.div_ceil(MIB));
        Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!(
                "the node has {available} MiB of free disk space for volumes, but needs {needed} MiB{reserve}"
            ),
        ))
    }

    /// Fails if writing has reached the reserve. Blocks.
    pub(super) fn check_reserve(&self) -> io::Result<()> {
        let reserve = self.reserve_bytes;
        if reserve > 0 && self.available_bytes()?.is_some_and(|available| available < reserve) {
            return Err(io::Error::other(format!(
                "not enough free disk space: the node must keep {} MiB free for its manager",
                reserve.div_ceil(MIB)
            )));
        }
        Ok(())
    }
}
