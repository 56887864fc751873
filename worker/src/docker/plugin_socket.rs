//! Creates the plugin's socket. The daemon and the standby use the same path: the daemon always takes it, the standby only if nothing
//! listens there.
//!
//! A new socket is renamed over the old one, so the engine never finds the path missing. Both processes hold a lock for these few system
//! calls. Without it, the standby could replace a socket that the daemon has bound since the standby's check.

use nix::fcntl::{Flock, FlockArg};
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use tokio::net::UnixListener;

/// Identifies the file of a socket. No other file gets its inode while the socket is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SocketFile {
    device: u64,
    inode: u64,
}

impl SocketFile {
    fn of(file: &Metadata) -> Self {
        Self { device: file.dev(), inode: file.ino() }
    }

    /// True if a client that connects to `path` reaches this socket.
    pub(super) fn is_at(self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|file| Self::of(&file) == self)
    }
}

/// Binds the socket, and replaces any other at this path.
pub(super) fn bind(path: &Path) -> io::Result<UnixListener> {
    let _lock = lock(path)?;
    replace(path).map(|(listener, _)| listener)
}

/// Binds the socket. `None` if another process listens at `path` or behind `link`, or is about to.
pub(super) fn bind_if_unused(path: &Path, link: &Path) -> io::Result<Option<(UnixListener, SocketFile)>> {
    let _lock = match lock(path) {
        Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(None),
        locked => locked?,
    };
    if [path, link].into_iter().any(|socket| UnixStream::connect(socket).is_ok()) {
        return Ok(None);
    }
    replace(path).map(Some)
}

/// Fails with `WouldBlock` instead of waiting. Any user who could open the file could lock it.
fn lock(socket: &Path) -> io::Result<Flock<File>> {
    let path = socket.with_extension("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| errno.into())
}

fn replace(path: &Path) -> io::Result<(UnixListener, SocketFile)> {
    let fresh = path.with_extension("new");
    let _ = fs::remove_file(&fresh);
    let listener = UnixListener::bind(&fresh)?;
    fs::set_permissions(&fresh, Permissions::from_mode(0o600))?;
    let file = SocketFile::of(&fs::metadata(&fresh)?);
    // An engine creates a directory if a container mounts the socket before it exists.
    let _ = fs::remove_dir(path);
    fs::rename(&fresh, path)?;
    Ok((listener, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn daemon_replaces_the_standby_but_not_the_reverse() {
        let dir = tempfile::tempdir().unwrap();
        let [path, other, link] = ["a.sock", "b.sock", "link"].map(|name| dir.path().join(name));
        std::os::unix::fs::symlink(&path, &link).unwrap();
        fs::create_dir(&path).unwrap();
        let held = lock(&path).unwrap();
        assert!(bind_if_unused(&path, &link).unwrap().is_none(), "the lock was ignored");
        drop(held);

        let (_standby, file) = bind_if_unused(&path, &link).unwrap().unwrap();
        assert!(file.is_at(&link));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        let _daemon = bind(&path).unwrap();
        assert!(!file.is_at(&link));
        for (path, link) in [(&path, &other), (&other, &link)] {
            assert!(bind_if_unused(path, link).unwrap().is_none(), "{path:?}");
        }
    }
}
