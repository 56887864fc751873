//! The Docker API socket. Containers mount its file, so the file must survive a restart of the daemon.
//!
//! A socket can only be served again if some process has kept its descriptor. systemd does that for us (sd_notify(3), `FDSTORE`). Without
//! systemd, each start makes a new file.

use crate::local_api::socket::{allow_group, remove_leftover};
use crate::process::systemd;
use anyhow::Context;
use std::fs;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tokio::net::UnixListener;

const NAME: &str = "docker-api";

/// # Errors
/// The path is too long for a socket (more than 107 bytes), or its directory is missing or not writable.
pub fn open(path: &Path) -> anyhow::Result<UnixListener> {
    // The name says which file the socket belongs to. Someone may have removed the file, or the setting may have changed.
    let kept = fd_store_name(path).and_then(|name| systemd::take_kept(&name));
    if let Some(kept) = kept {
        let listener = std::os::unix::net::UnixListener::from(kept);
        listener.set_nonblocking(true)?;
        return UnixListener::from_std(listener)
            .with_context(|| format!("cannot reuse socket {}", path.display()));
    }
    systemd::forget_kept(NAME);
    remove_leftover(path);
    let listener = UnixListener::bind(path)
        .with_context(|| format!("cannot listen on {} (`--docker-api-socket`)", path.display()))?;
    allow_group(path)?;
    if let Some(name) = fd_store_name(path) {
        systemd::keep(&name, listener.as_fd());
    }
    Ok(listener)
}

/// The name under which systemd keeps the socket, made from the file's device and inode. `None` if there is no file.
fn fd_store_name(path: &Path) -> Option<String> {
    let file = fs::symlink_metadata(path).ok()?;
    Some(format!("{NAME}-{}-{}", file.dev(), file.ino()))
}

/// Removes the file when the daemon stops, unless systemd keeps the socket.
pub fn close(path: &Path) {
    if !systemd::is_present() {
        let _ = fs::remove_file(path);
    }
}
