//! Creates the names of network namespaces in the host's mount namespace.
//!
//! Such a name is a bind mount, which disappears together with its mount namespace. systemd runs the daemon
//! in a separate mount namespace (because of `ProtectSystem=strict`), which ends with the daemon. Containers
//! continue to run then and need their network namespaces. So the daemon enters the host's mount namespace
//! whenever it makes or removes a name (`--host-pid 1`). The daemon can still use the names, because mounts
//! of the host also appear in its own mount namespace.

use crate::NsError;
use crate::thread::on_thread;
use nix::errno::Errno;
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::sync::OnceLock;

/// Set once for the whole process, whose threads share a mount namespace.
static HOST: OnceLock<Host> = OnceLock::new();

struct Host {
    pid: i32,
    mounts: File,
}

/// From now on, names are made in the mount namespace of process `pid`. Needed if this process has a mount
/// namespace that ends with the process. Mounts in the namespace of `pid` must also appear in this process's
/// namespace (`MS_SLAVE`), or this process cannot use the names. Call it before the first name is made.
/// Further calls change nothing.
pub fn make_names_in_mounts_of(pid: i32) -> Result<(), NsError> {
    let path = format!("/proc/{pid}/ns/mnt");
    let mounts = File::open(&path).map_err(|e| NsError::system(format!("open {path}"), e))?;
    HOST.get_or_init(|| Host { pid, mounts });
    Ok(())
}

/// The pid of a process that sees the names and the host's files.
pub fn viewpoint() -> i32 {
    HOST.get().map_or_else(|| std::process::id().cast_signed(), |host| host.pid)
}

/// Runs `work` in the host's mount namespace. Some files are read-only in this process's own mount namespace
/// but can be written in the host's.
pub fn with_host_mounts<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, NsError> {
    in_host_mounts(|| Ok(work()))
}

/// Runs `work` in the mount namespace where names are made: the host's, or this process's own if
/// `make_names_in_mounts_of` was not called.
pub(crate) fn in_host_mounts<T: Send>(
    work: impl FnOnce() -> Result<T, NsError> + Send,
) -> Result<T, NsError> {
    let Some(host) = HOST.get() else { return work() };
    on_thread(|| {
        enter(&host.mounts).map_err(|e| NsError::system("enter the host's mount namespace", e))?;
        work()
    })?
}

/// A thread can enter a mount namespace only if it does not share its working directory with other threads.
pub(crate) fn enter(mounts: &File) -> Result<(), Errno> {
    unshare(CloneFlags::CLONE_FS)?;
    setns(mounts, CloneFlags::CLONE_NEWNS)
}
