//! Limits the memory of a running process, so that the kernel kills it as it would on a small host.

use crate::memory;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

const CGROUPS: &str = "/sys/fs/cgroup";

/// Moves the process back when it is dropped.
pub struct MemoryCap {
    capped: PathBuf,
    original: PathBuf,
}

impl MemoryCap {
    pub fn new(pid: i32, megabytes: f64) -> Result<Self> {
        let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
        let path_of = |controller| cgroups.lines().find_map(|line| Some(line.split_once(controller)?.1));
        let name = format!("swarm-bench-{pid}");
        let (cap, limit_file) = match path_of(":memory:/") {
            Some(path) => {
                let original = Path::new(CGROUPS).join("memory").join(path);
                (Self { capped: original.join(name), original }, "memory.limit_in_bytes")
            }
            // In version 2, a cgroup with processes cannot limit its children.
            None => {
                let original = Path::new(CGROUPS).join(path_of("0::/").context("no memory cgroup")?);
                (Self { capped: Path::new(CGROUPS).join(name), original }, "memory.max")
            }
        };
        fs::create_dir(&cap.capped)?;
        // The memory that the process already has stays charged to its original cgroup.
        let bytes = (megabytes - memory::resident(pid)?) * 1e6;
        fs::write(cap.capped.join(limit_file), format!("{bytes:.0}"))?;
        fs::write(cap.capped.join("cgroup.procs"), pid.to_string())?;
        Ok(cap)
    }
}

impl Drop for MemoryCap {
    fn drop(&mut self) {
        for pid in fs::read_to_string(self.capped.join("cgroup.procs")).unwrap_or_default().lines() {
            let _ = fs::write(self.original.join("cgroup.procs"), pid);
        }
        let _ = fs::remove_dir(&self.capped);
    }
}
