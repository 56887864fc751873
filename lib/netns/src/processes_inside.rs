//! Finds the processes in a network namespace.
//!
//! Sandboxes have no PID namespace, because their commands must see the host's processes. So processes that
//! a command started can still run after the command has exited. They are found by their network namespace.

use crate::{NetNs, NsId, Process};
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;

impl NetNs {
    /// Returns handles for the processes whose first thread is in this namespace. Processes in PID namespaces
    /// that the caller cannot see are missing.
    pub fn processes_inside(&self) -> io::Result<Vec<Process>> {
        processes_inside_any(std::slice::from_ref(self))
    }
}

/// Like [`NetNs::processes_inside`], for several namespaces. Reads the host's list of processes only once.
pub fn processes_inside_any(namespaces: &[NetNs]) -> io::Result<Vec<Process>> {
    let namespaces: BTreeSet<NsId> = namespaces.iter().map(NetNs::id).collect();
    let is_inside = |pid: i32| netns_of(pid).is_some_and(|id| namespaces.contains(&id));
    let entries = std::fs::read_dir("/proc")?.flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let candidates = pids.filter(|pid| is_inside(*pid)).filter_map(|pid| Process::open(pid).ok());
    // Checked again now that the handle is open, because the pid may have been reused before.
    Ok(candidates.filter(|process| is_inside(process.id().pid)).collect())
}

fn netns_of(pid: i32) -> Option<NsId> {
    let meta = std::fs::metadata(format!("/proc/{pid}/ns/net")).ok()?;
    Some(NsId { dev: meta.dev(), ino: meta.ino() })
}
