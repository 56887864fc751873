//! The Docker API sockets. A container mounts a socket's file, and must reach it again after a restart of the daemon.
//!
//! systemd keeps the socket during a restart (sd_notify(3), `FDSTORE`), so clients wait instead of failing. After a stop, or without
//! systemd, the daemon makes a new file and mounts it into these containers. The old file stays while the daemon is stopped, because an
//! engine would mount a directory in its place.

use crate::local_api::socket::{allow_group, remove_leftover};
use crate::process::systemd;
use anyhow::Context;
use std::fs::{self, Permissions};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use swarm_worker::remount_sockets;
use tokio::net::UnixListener;

/// # Errors
/// The path is too long for a socket (more than 107 bytes), or its directory is missing or not writable.
pub fn open(path: &Path) -> anyhow::Result<UnixListener> {
    let listener = reuse_or_bind(path, "docker-api").context("cannot use `--docker-api-socket`")?;
    allow_group(path)?;
    Ok(listener)
}

/// Any user in a container may open this socket. On the host, its directory keeps everyone but root out.
pub fn open_read_only(path: &Path) -> anyhow::Result<UnixListener> {
    let dir = path.parent().context("the socket has no directory")?;
    fs::create_dir_all(dir)
        .and_then(|()| fs::set_permissions(dir, Permissions::from_mode(0o700)))
        .with_context(|| format!("cannot create {}", dir.display()))?;
    let listener = reuse_or_bind(path, "read-api")?;
    fs::set_permissions(path, Permissions::from_mode(0o666))
        .with_context(|| format!("cannot set the mode of {}", path.display()))?;
    Ok(listener)
}

fn reuse_or_bind(path: &Path, prefix: &str) -> anyhow::Result<UnixListener> {
    // The name says which file the socket belongs to. Someone may have removed the file, or the setting may have changed.
    let kept = fd_store_name(path, prefix).and_then(|name| systemd::take_kept(&name));
    if let Some(kept) = kept {
        let listener = std::os::unix::net::UnixListener::from(kept);
        listener.set_nonblocking(true)?;
        return UnixListener::from_std(listener)
            .with_context(|| format!("cannot reuse socket {}", path.display()));
    }
    systemd::forget_kept(prefix);
    remove_leftover(path);
    let listener =
        UnixListener::bind(path).with_context(|| format!("cannot listen on {}", path.display()))?;
    if let Some(name) = fd_store_name(path, prefix) {
        systemd::keep(&name, listener.as_fd());
    }
    Ok(listener)
}

/// The name under which systemd keeps the socket, made from the file's device and inode. `None` if there is no file.
fn fd_store_name(path: &Path, prefix: &str) -> Option<String> {
    let file = fs::symlink_metadata(path).ok()?;
    Some(format!("{prefix}-{}-{}", file.dev(), file.ino()))
}

/// Mounts the sockets wherever an earlier file of theirs is mounted. Blocks.
pub fn remount(paths: &[PathBuf]) {
    let remounts = match remount_sockets(paths) {
        Ok(remounts) => remounts,
        Err(e) => {
            return tracing::warn!("containers that mount the Docker API socket may need a restart: {e}");
        }
    };
    for remount in remounts {
        let (pid, target) = (remount.pid, remount.target);
        match remount.result {
            Ok(()) => tracing::info!(pid, ?target, "mounted the new Docker API socket into a container"),
            Err(e) => tracing::warn!(pid, ?target, "a container has lost the Docker API socket: {e}"),
        }
    }
}
