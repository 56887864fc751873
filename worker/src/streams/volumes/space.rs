//! Keeps incoming volumes from using the disk space that this node's manager needs.

use super::local::LocalVolume;
use super::staging::Staging;
use rustix::fs::{fstatvfs, statvfs};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use tonic::Status;

const MIB: u64 = 1 << 20;

/// The file system of a staging volume.
pub(super) struct Space {
    staging: Arc<Staging>,
    /// 0 if the state directory is elsewhere.
    reserve_bytes: u64,
}

impl Space {
    pub(super) async fn of(
        volume: LocalVolume<'_>,
        staging: Arc<Staging>,
        reserve_bytes: u64,
    ) -> Result<Self, Status> {
        let state_dir = volume.host.config.state_dir.clone();
        volume.blocking("prepare", move || Self::new(staging, &state_dir, reserve_bytes)).await
    }

    fn new(staging: Arc<Staging>, state_dir: &Path, reserve_bytes: u64) -> io::Result<Self> {
        let data = &staging.directory.data;
        // Subvolumes of Btrfs share their space and report the same size, but have different device numbers.
        let is_shared = data.metadata()?.dev() == state_dir.metadata()?.dev()
            || fstatvfs(data)?.f_blocks == statvfs(state_dir)?.f_blocks;
        Ok(Self { staging, reserve_bytes: if is_shared { reserve_bytes } else { 0 } })
    }

    /// Fails unless `bytes` fit besides the reserve. Blocks.
    pub(super) fn check_fits(&self, bytes: u64) -> io::Result<()> {
        let Some(available) = self.staging.directory.available_bytes()? else { return Ok(()) };
        if available >= bytes.saturating_add(self.reserve_bytes) {
            return Ok(());
        }
        let reserve = match self.reserve_bytes.div_ceil(MIB) {
            0 => String::new(),
            reserve => format!(" and must keep {reserve} MiB free for its manager"),
        };
        let (available, needed) = (available / MIB, bytes.div_ceil(MIB));
        Err(io::Error::other(format!(
            "the node has {available} MiB of free disk space for volumes, but needs {needed} MiB{reserve}"
        )))
    }

    /// Fails if writing has reached the reserve. Blocks.
    pub(super) fn check_reserve(&self) -> io::Result<()> {
        let reserve = self.reserve_bytes;
        if reserve > 0
            && self.staging.directory.available_bytes()?.is_some_and(|available| available < reserve)
        {
            return Err(io::Error::other(format!(
                "not enough free disk space: the node must keep {} MiB free for its manager",
                reserve.div_ceil(MIB)
            )));
        }
        Ok(())
    }
}
