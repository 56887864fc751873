//! Starts and runs `swarmd --standby`, the process that responds to the Docker engine while the daemon is stopped. systemd starts it as
//! `swarmd-standby.service`. Without systemd, the exiting daemon does.

use super::{log, systemd};
use crate::args::{Config, LogFormat};
use anyhow::Context;
use std::ffi::{CStr, OsStr};
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use swarm_worker::Standby;

/// The name of the process. It differs from the daemon's, so that `pgrep -x swarmd` does not report a stopped daemon as running.
const NAME: &CStr = c"swarmd-standby";
const STDERR: RawFd = 2;

/// Starts the standby if it is needed. Call this when the daemon no longer serves the plugin.
pub fn leave_behind(config: &Config) {
    if systemd::is_present() {
        return;
    }
    let Some(standby) = standby_for(config).filter(Standby::is_needed) else { return };
    // This path works even if an upgrade has replaced the binary.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(OsStr::from_bytes(NAME.to_bytes())).args(["--standby", "--hostname", &config.hostname]);
    command.arg("--state-dir").arg(standby.state_dir).arg("--run-dir").arg(standby.run_dir);
    command.arg("--docker-plugins").arg(standby.plugins);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // In its own process group, the standby gets no signals from the daemon's terminal.
    if let Err(error) = command.current_dir("/").process_group(0).spawn() {
        tracing::warn!("cannot start the standby, so Docker will be slow until swarmd runs again: {error}");
    }
}

/// Runs the standby in this process, which must not have opened any file yet.
///
/// # Errors
/// The plugin's socket or its link cannot be created.
pub fn run(config: &Config) -> anyhow::Result<()> {
    let Some(standby) = standby_for(config) else { return Ok(()) };
    close_inherited_descriptors();
    nix::sys::prctl::set_name(NAME).context("cannot set the name of the process")?;
    log::start(LogFormat::Text, log::filter("info")?)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let served = runtime.block_on(standby.serve());
    served.with_context(|| format!("cannot serve Docker's network plugin in {}", config.run_dir.display()))
}

fn standby_for(config: &Config) -> Option<Standby> {
    let plugins = config.docker.as_ref()?.plugins.clone();
    Some(Standby { state_dir: config.state_dir.clone(), run_dir: config.run_dir.clone(), plugins })
}

/// The daemon's supervisor may have passed it a pipe or a lock, and may wait until that is closed.
pub(super) fn close_inherited_descriptors() {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    // The list is complete before the first descriptor is closed, because it includes the directory's own.
    let open: Vec<RawFd> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > STDERR) {
        let _ = nix::unistd::close(descriptor);
    }
}
