//! Tells systemd that the daemon is ready, running or stopping (sd_notify(3)), and lets it keep sockets between two runs. Does nothing
//! without systemd.

use nix::sys::socket::{ControlMessage, MsgFlags, UnixAddr, sendmsg};
use sd_notify::NotifyState;
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;
use swarm_worker::passed_descriptor;

pub fn ready() {
    notify(&[NotifyState::Ready]);
}

/// Reports why the daemon exits.
pub fn failed(reason: &str) {
    notify(&[NotifyState::Status(reason)]);
}

pub fn stopping() {
    notify(&[NotifyState::Stopping]);
}

/// Notifies systemd's watchdog twice per period. This stops if the async runtime hangs, and systemd then restarts the daemon.
pub async fn feed_watchdog() {
    let Some(period) = sd_notify::watchdog_enabled() else { return };
    let mut tick = tokio::time::interval((period / 2).max(Duration::from_millis(100)));
    loop {
        tick.tick().await;
        notify(&[NotifyState::Watchdog]);
    }
}

/// True if systemd runs this daemon as a service.
pub fn is_present() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// True if the daemon stops because the host is shutting down. False if systemd does not respond.
pub async fn is_host_stopping() -> bool {
    if !is_present() {
        return false;
    }
    let mut systemctl = tokio::process::Command::new("systemctl");
    let query = systemctl.arg("is-system-running").kill_on_drop(true).output();
    let result = tokio::time::timeout(Duration::from_secs(1), query).await;
    matches!(result, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}

/// Asks systemd to keep a descriptor for the next run, under this name.
pub fn keep(name: &str, descriptor: BorrowedFd<'_>) {
    if let Err(error) = send(&format!("FDSTORE=1\nFDNAME={name}"), &[descriptor.as_raw_fd()]) {
        tracing::debug!(%error, "cannot store file descriptor {name} in systemd");
    }
}

/// The descriptor that systemd has kept under this name.
pub fn take_kept(name: &str) -> Option<OwnedFd> {
    let (number, _) = kept_descriptors().into_iter().find(|(_, kept_name)| kept_name == name)?;
    passed_descriptor(number).ok()
}

/// Asks systemd to close the descriptors whose names have this prefix.
pub fn forget_kept(prefix: &str) {
    for (_, name) in kept_descriptors().iter().filter(|(_, name)| name.starts_with(prefix)) {
        let _ = send(&format!("FDSTOREREMOVE=1\nFDNAME={name}"), &[]);
    }
}

/// Sends a message with descriptors. This is written by hand, because `sd_notify` would need one more crate for it.
fn send(message: &str, descriptors: &[RawFd]) -> io::Result<()> {
    let Some(address) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(()) };
    let address = match address.as_bytes() {
        [b'@', name @ ..] => UnixAddr::new_abstract(name)?,
        path => UnixAddr::new(path)?,
    };
    let socket = UnixDatagram::unbound()?;
    let rights = [ControlMessage::ScmRights(descriptors)];
    let control_messages = if descriptors.is_empty() { &[] } else { rights.as_slice() };
    let parts = [IoSlice::new(message.as_bytes())];
    sendmsg(socket.as_raw_fd(), &parts, control_messages, MsgFlags::MSG_NOSIGNAL, Some(&address))?;
    Ok(())
}

fn kept_descriptors() -> Vec<(i32, String)> {
    sd_notify::listen_fds_with_names().map(Iterator::collect).unwrap_or_default()
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!(%error, "cannot notify systemd");
    }
}
