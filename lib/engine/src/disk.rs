//! Measures the free space under the engine's data. All functions block.
//!
//! With the containerd image store, images and containers are in containerd's root directory, which may be on another file system than
//! the engine's `data-root`. The API does not name that directory, so it is found through a file that containerd keeps open.

use crate::info::EngineInfo;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, getsockopt, socket, sockopt};
use nix::sys::statvfs::statvfs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// A disk is nearly full if less than this is free, and less than this share of it. `doctor` warns only of a disk that is nearly full,
/// and has lower limits, so swarmd removes its unused images first.
const RESERVE_BYTES: u64 = 10 << 30;
const RESERVE_BYTES_PERCENT: u64 = 15;
const RESERVE_INODES: u64 = 200_000;
const RESERVE_INODES_PERCENT: u64 = 10;
const FULL_BYTES: u64 = 100_000_000;

/// An engine uses the containerd at this socket if it exists. Otherwise it starts its own, with a root below `data-root`.
const SYSTEM_CONTAINERD: &str = "/run/containerd/containerd.sock";
/// The path of containerd's database below its root.
const CONTAINERD_DATABASE: &str = "io.containerd.metadata.v1.bolt/meta.db";

/// A file system that holds data of the engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineDisk {
    /// The directory with the data, as the host sees it.
    pub path: PathBuf,
    /// Identifies the file system (`st_dev`).
    pub device: u64,
    pub total_bytes: u64,
    /// Without the blocks that are reserved for root.
    pub available_bytes: u64,
    /// 0 if the file system does not limit the number of files.
    pub total_inodes: u64,
    pub available_inodes: u64,
}

impl EngineDisk {
    /// The one of the engine's file systems that has the least room.
    pub fn fullest(info: &EngineInfo) -> io::Result<EngineDisk> {
        let data_root = &info.docker_root_dir;
        let relative = data_root.strip_prefix("/").map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidData, "the engine reports no absolute path of its data")
        })?;
        // The daemon may have a mount namespace of its own.
        let on_host = Path::new(&format!("/proc/{}/root", swarm_netns::viewpoint())).join(relative);
        let of_engine = Self::read(data_root, &on_host)?;
        let of_containerd = Self::of_containerd(info).filter(|disk| disk.room() < of_engine.room());
        Ok(of_containerd.unwrap_or(of_engine))
    }

    /// True if bytes or inodes run out.
    pub fn is_nearly_full(&self) -> bool {
        self.room() < 100
    }

    /// True if another image would hardly fit.
    pub fn is_full(&self) -> bool {
        self.available_bytes < FULL_BYTES || self.room() == 0
    }

    /// The free bytes or inodes, whichever are scarcer, in percent of their reserve.
    fn room(&self) -> u64 {
        let percent = |available: u64, reserve: u64| {
            available.saturating_mul(100).checked_div(reserve).unwrap_or(u64::MAX)
        };
        let bytes = (self.total_bytes / 100 * RESERVE_BYTES_PERCENT).min(RESERVE_BYTES);
        let inodes = (self.total_inodes / 100 * RESERVE_INODES_PERCENT).min(RESERVE_INODES);
        percent(self.available_bytes, bytes).min(percent(self.available_inodes, inodes))
    }

    /// `None` if containerd does not store the engine's images, or is not found.
    fn of_containerd(info: &EngineInfo) -> Option<Self> {
        if !info.has_containerd_store() {
            return None;
        }
        let pid = listening_pid(info.containerd.address.as_deref().unwrap_or(Path::new(SYSTEM_CONTAINERD)))?;
        fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten().find_map(|descriptor| {
            let file =
                fs::read_link(descriptor.path()).ok().filter(|file| file.ends_with(CONTAINERD_DATABASE))?;
            Self::read(file.parent()?.parent()?, &descriptor.path()).ok()
        })
    }

    /// `file`: a path through which this process reaches the file system of `directory`.
    fn read(directory: &Path, file: &Path) -> io::Result<Self> {
        let system = statvfs(file)?;
        let bytes = |blocks: u64| blocks.saturating_mul(system.fragment_size());
        Ok(Self {
            path: directory.to_owned(),
            device: fs::metadata(file)?.dev(),
            total_bytes: bytes(system.blocks()),
            available_bytes: bytes(system.blocks_available()),
            total_inodes: system.files(),
            available_inodes: system.files_available(),
        })
    }
}

/// The process that listens on a Unix socket. The connection carries no data, and does not wait for the process.
fn listening_pid(path: &Path) -> Option<i32> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let connection = socket(AddressFamily::Unix, SockType::Stream, flags, None).ok()?;
    connect(connection.as_raw_fd(), &UnixAddr::new(path).ok()?).ok()?;
    getsockopt(&connection, sockopt::PeerCredentials).ok().map(|credentials| credentials.pid())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::os::unix::net::UnixListener;

    #[test]
    fn disk_is_nearly_full_below_its_reserve_of_bytes_or_inodes() {
        let disk = |available_gib: u64, total_gib: u64| EngineDisk {
            available_bytes: available_gib << 30,
            total_bytes: total_gib << 30,
            ..EngineDisk::default()
        };
        assert!(disk(5, 40).is_nearly_full() && !disk(7, 40).is_nearly_full());
        assert!(disk(9, 4000).is_nearly_full() && !disk(10, 4000).is_nearly_full());
        let with_inodes =
            |available_inodes| EngineDisk { total_inodes: 50_000, available_inodes, ..disk(30, 40) };
        assert!(with_inodes(4999).is_nearly_full() && !with_inodes(5000).is_nearly_full());
        assert!(!EngineDisk::default().is_nearly_full(), "a file system without a size is never full");
    }

    #[test]
    fn root_of_containerd_is_found_through_its_socket() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let (address, database) = (root.join("containerd.sock"), root.join(CONTAINERD_DATABASE));
        fs::create_dir(database.parent().unwrap()).unwrap();
        let _open = (UnixListener::bind(&address).unwrap(), fs::File::create(database).unwrap());
        let info = |driver_type: &str| -> EngineInfo {
            let status = [["driver-type", driver_type]];
            serde_json::from_value(json!({ "DriverStatus": status, "Containerd": { "Address": address } }))
                .unwrap()
        };
        let found = EngineDisk::of_containerd(&info("io.containerd.snapshotter.v1")).unwrap();
        assert_eq!((found.device, found.path), (fs::metadata(&root).unwrap().dev(), root));
        assert_eq!(EngineDisk::of_containerd(&info("other")), None);
    }

    #[test]
    fn engine_without_a_data_root_has_no_disk() {
        assert!(EngineDisk::fullest(&EngineInfo::default()).is_err());
    }
}
