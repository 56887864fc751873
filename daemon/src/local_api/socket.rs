//! Creates the local socket and sets who may open it.

use anyhow::{Context, bail};
use nix::unistd::{Group, chown};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixListener;

/// Members of this group have the same access to the daemon as root. If the group does not exist, only root has access.
const GROUP: &str = "swarm";

pub fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("swarmd.sock")
}

/// The longest path of a socket. The kernel's field has one byte more, for the terminating NUL.
const MAX_PATH_BYTES: usize = 107;
/// The time between two attempts to create the socket.
const PAUSE: Duration = Duration::from_secs(1);

/// # Errors
/// The path can never be that of a socket, because it is too long.
pub fn check_path(run_dir: &Path) -> anyhow::Result<()> {
    let path = path(run_dir);
    if path.as_os_str().len() > MAX_PATH_BYTES {
        bail!(
            "cannot listen on {}: socket paths are limited to {MAX_PATH_BYTES} bytes; choose a shorter `--run-dir`",
            path.display()
        );
    }
    Ok(())
}

/// Binds the socket as soon as that is possible. Until then sandboxes keep working, for example while a file system is full.
pub async fn bind_when_possible(run_dir: &Path) -> UnixListener {
    retry("swarmctl", || bind(run_dir)).await
}

/// Opens a socket as soon as that is possible. `callers` names the clients that cannot reach the daemon until then.
pub async fn retry(callers: &str, open: impl Fn() -> anyhow::Result<UnixListener>) -> UnixListener {
    let mut is_reported = false;
    loop {
        match open() {
            Ok(socket) => return socket,
            Err(error) if !is_reported => {
                is_reported = true;
                tracing::warn!("{callers} cannot reach this daemon yet: {error:#}");
            }
            Err(_) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Binds `<run-dir>/swarmd.sock` with mode 0660. An existing socket is replaced. It was left by a daemon that has exited: a running
/// daemon would have a lock on the directory, and this one would not have started.
fn bind(run_dir: &Path) -> anyhow::Result<UnixListener> {
    let path = path(run_dir);
    remove_leftover(&path);
    let listener =
        UnixListener::bind(&path).with_context(|| format!("cannot listen on {}", path.display()))?;
    allow_group(&path)?;
    Ok(listener)
}

/// Removes an earlier socket, or an empty directory: container engines make one if a container mounts the socket before it exists.
pub fn remove_leftover(path: &Path) {
    let _ = std::fs::remove_file(path).or_else(|_| std::fs::remove_dir(path));
}

/// Lets root and the group open a socket, and nobody else.
pub fn allow_group(path: &Path) -> anyhow::Result<()> {
    std::fs::set_permissions(path, Permissions::from_mode(0o660))
        .with_context(|| format!("cannot set the mode of {}", path.display()))?;
    if let Ok(Some(group)) = Group::from_name(GROUP) {
        chown(path, None, Some(group.gid))
            .with_context(|| format!("cannot change the group of {} to \"{GROUP}\"", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_is_created_once_nothing_is_in_its_way() {
        let dir = tempfile::tempdir().unwrap();
        let held = path(dir.path()).join("held");
        std::fs::create_dir_all(&held).unwrap();
        let run_dir = dir.path().to_owned();
        let bound = tokio::spawn(async move { bind_when_possible(&run_dir).await });
        assert!(bind(dir.path()).is_err(), "a directory that is not empty was removed");
        std::fs::remove_dir(&held).unwrap();
        tokio::time::timeout(Duration::from_secs(60), bound).await.expect("not bound in time").unwrap();
        assert!(check_path(&dir.path().join("x".repeat(100))).is_err() && check_path(dir.path()).is_ok());
    }
}
