//! Runs `swarmd --proxy`, the process that serves HTTP routes. The worker starts it, with the control socket as its standard input.

use super::{core_dumps, log, standby};
use crate::args::{Config, LogFormat};
use anyhow::{Context, ensure};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, User, getgroups, setgid, setgroups, setuid};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
use std::num::NonZero;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use swarm_proxy::control;
use swarm_worker::PROXY_NAME;
use tokio::runtime::Builder;

/// The packages create this user.
const USER: &str = "swarmd-proxy";
/// The user and group on hosts without [`USER`].
const NOBODY: u32 = 65_534;
/// The remaining CPUs are left to the tasks.
const MAX_THREADS: usize = 4;

/// Runs the proxy in this process, which must not have opened a file or started a thread yet.
///
/// # Errors
/// The standard input is not a control socket.
pub fn run() -> anyhow::Result<()> {
    standby::close_inherited_descriptors();
    let socket = UnixListener::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    if let Err(error) = prepare() {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        return Ok(runtime.block_on(control::report_failure(socket, format!("{error:#}")))?);
    }
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS);
    let name = PROXY_NAME.to_string_lossy();
    let runtime =
        Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build()?;
    runtime.block_on(control::serve(socket)).context("cannot serve the proxy's control socket")
}

/// Kills the proxies that the stopped daemon has left running.
///
/// # Errors
/// The runtime cannot be created.
pub fn stop_all(config: &Config) -> anyhow::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(swarm_worker::stop_proxies(&config.run_dir));
    Ok(())
}

fn prepare() -> anyhow::Result<()> {
    prctl::set_name(PROXY_NAME).context("cannot set the name of the process")?;
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files).context("cannot raise the open-file limit")?;
    let user = User::from_name(USER).ok().flatten();
    let (uid, gid) = user.map_or((Uid::from_raw(NOBODY), Gid::from_raw(NOBODY)), |user| (user.uid, user.gid));
    ensure!(!uid.is_root() && gid.as_raw() != 0, "the user {USER:?} must not have the user or group id 0");
    drop_privileges(uid, gid).with_context(|| {
        format!(
            "cannot switch to user {uid} and group {gid}, which takes CAP_SETUID and CAP_SETGID and, in a user \
             namespace, a mapping for both ids"
        )
    })?;
    // A change of the user resets this setting, so it comes afterwards.
    core_dumps::disable()?;
    log::start(LogFormat::Text, log::filter("info")?)
}

fn drop_privileges(uid: Uid, gid: Gid) -> std::io::Result<()> {
    // A user namespace can forbid this call even if it changes nothing.
    if !getgroups()?.is_empty() {
        setgroups(&[])?;
    }
    setgid(gid)?;
    setuid(uid)?;
    // `setuid` clears capabilities only if the daemon runs as root, and never the inheritable ones.
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    Ok(prctl::set_no_new_privs()?)
}
