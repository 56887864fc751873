//! What the helper processes, the proxy and the standby, do when they start, and how an uninstall stops them.

use super::{core_dumps, log};
use crate::args::{Config, LogFormat};
use anyhow::{Context, ensure};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, User, getgroups, setgid, setgroups, setuid};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, RawFd};
use std::os::unix::net::UnixListener;

/// The user and group on hosts that lack the helper's own.
const NOBODY: u32 = 65_534;
const STDERR: RawFd = 2;

/// Returns the standard input as a socket. The process must not have opened a file yet.
pub(super) fn control_socket() -> io::Result<UnixListener> {
    close_inherited_descriptors();
    io::stdin().as_fd().try_clone_to_owned().map(UnixListener::from)
}

/// The daemon calls this, and its helpers inherit the limit. They share several sockets for each container.
///
/// # Errors
/// The kernel rejects the limit.
pub fn raise_file_limit() -> anyhow::Result<()> {
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files).context("cannot raise the open-file limit")
}

/// Switches to the user who is named like the helper. The packages create it.
pub(super) fn switch_user(name: &CStr) -> anyhow::Result<()> {
    let user = User::from_name(&name.to_string_lossy()).ok().flatten();
    let (uid, gid) = user.map_or((Uid::from_raw(NOBODY), Gid::from_raw(NOBODY)), |user| (user.uid, user.gid));
    ensure!(!uid.is_root() && gid.as_raw() != 0, "the user {name:?} must not have the user or group id 0");
    set_ids(uid, gid).with_context(|| {
        format!(
            "cannot switch to user {uid} and group {gid}, which takes CAP_SETUID and CAP_SETGID and, in a user \
             namespace, a mapping for both ids"
        )
    })
}

fn set_ids(uid: Uid, gid: Gid) -> io::Result<()> {
    // A user namespace can forbid this call even if it changes nothing.
    if !getgroups()?.is_empty() {
        setgroups(&[])?;
    }
    setgid(gid)?;
    Ok(setuid(uid)?)
}

/// The log has a thread, which keeps the privileges that it starts with.
pub(super) fn set_name_and_log(name: &CStr) -> anyhow::Result<()> {
    prctl::set_name(name).context("cannot set the name of the process")?;
    log::start(LogFormat::Text, log::filter("info")?)
}

/// Call this after [`switch_user`], which needs capabilities and allows core dumps again, and before any thread starts.
pub(super) fn drop_capabilities() -> anyhow::Result<()> {
    // `setuid` clears capabilities only if the daemon runs as root, and never the inheritable ones.
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    prctl::set_no_new_privs()?;
    core_dumps::disable()
}

/// Runs the guard of a backup's pause. It stays root, to use the engine's socket.
///
/// # Errors
/// The daemon or the engine is gone before anything was paused.
pub fn guard_pause() -> anyhow::Result<()> {
    close_inherited_descriptors();
    let daemon = io::stdin().as_fd().try_clone_to_owned()?;
    prctl::set_name(swarm_worker::PAUSE_GUARD_NAME)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime
        .block_on(swarm_worker::run_pause_guard(daemon.into()))
        .context("cannot pause containers for a backup")
}

/// Kills the helpers that the stopped daemon has left running.
///
/// # Errors
/// The runtime cannot be created.
pub fn stop_all(config: &Config) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(swarm_worker::stop_proxies(&config.run_dir));
    runtime.block_on(swarm_worker::stop_standbys(&config.run_dir));
    Ok(())
}

/// The daemon's supervisor may have passed it a pipe or a lock, and may wait until that is closed.
fn close_inherited_descriptors() {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    // The list is complete before the first descriptor is closed, because it includes the directory's own.
    let open: Vec<RawFd> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > STDERR) {
        let _ = nix::unistd::close(descriptor);
    }
}
