//! Locks the state directory and the runtime directory, so that no two daemons use the same one.
//!
//! Each lock is an advisory lock on a file. The kernel releases it when the process exits, so a killed daemon does not block the
//! next one. Anyone who can open a file can lock it, even for reading only. So only root can open these files.

use anyhow::{Context, bail};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;

const FILE: &str = "swarmd.lock";
/// The local socket, in the runtime directory: see `local_api/socket.rs`.
const SOCKET: &str = "swarmd.sock";

/// The locks on both directories. Kept until the process exits.
pub struct DirectoryLocks {
    _locks: [Flock<File>; 2],
}

impl DirectoryLocks {
    /// Creates missing directories (state 0700, run 0755) and locks both.
    ///
    /// # Errors
    /// Another daemon uses one of them, or a directory cannot be created.
    pub fn acquire(state_dir: &Path, run_dir: &Path) -> anyhow::Result<Self> {
        create_dir(state_dir, 0o700)?;
        std::fs::set_permissions(state_dir, Permissions::from_mode(0o700))
            .with_context(|| format!("cannot make {} private", state_dir.display()))?;
        create_dir(run_dir, 0o755)?;
        if state_dir.canonicalize()? == run_dir.canonicalize()? {
            bail!(
                "`state-dir` and `run-dir` are both {}; they must be different directories",
                run_dir.display()
            );
        }
        replace_readable_file(run_dir)?;
        Ok(Self { _locks: [lock(state_dir, "state")?, lock(run_dir, "run-time")?] })
    }
}

fn create_dir(dir: &Path, mode: u32) -> anyhow::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(mode)
        .create(dir)
        .with_context(|| format!("cannot create directory {}", dir.display()))
}

/// Removes the lock file if every user can open it, as in earlier releases; `lock` then creates a private one. Changing its mode would
/// not be enough: another user may have locked it, or may still have it open.
///
/// # Errors
/// A daemon of such a release still runs.
fn replace_readable_file(run_dir: &Path) -> anyhow::Result<()> {
    match remove_readable_file(run_dir) {
        Err(e) if e.kind() == io::ErrorKind::WouldBlock => Err(in_use(run_dir, "run-time")),
        done => done.with_context(|| format!("cannot replace {}", run_dir.join(FILE).display())),
    }
}

/// Fails with `WouldBlock` if a daemon holds the lock.
fn remove_readable_file(run_dir: &Path) -> io::Result<()> {
    let path = run_dir.join(FILE);
    if !is_open_to_others(&path)? {
        return Ok(());
    }
    // Kept until the file is gone, so that no daemon of an earlier release starts in the meantime.
    let old_lock = Flock::lock(File::open(&path)?, FlockArg::LockExclusiveNonblock);
    // Any user may hold this lock. It belongs to a daemon only if the socket, which only root can bind, accepts connections.
    let is_locked_by_other = old_lock.is_err();
    if is_locked_by_other && UnixStream::connect(run_dir.join(SOCKET)).is_ok() {
        return Err(Errno::EWOULDBLOCK.into());
    }
    // Another daemon may have replaced the file by now.
    if is_open_to_others(&path)? { std::fs::remove_file(&path) } else { Ok(()) }
}

fn is_open_to_others(path: &Path) -> io::Result<bool> {
    match std::fs::symlink_metadata(path) {
        Ok(file) => Ok(file.permissions().mode() & 0o077 != 0),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(e) => Err(e),
    }
}

fn lock(dir: &Path, what: &str) -> anyhow::Result<Flock<File>> {
    let path = dir.join(FILE);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    // The state directory may have the file of an earlier release.
    file.set_permissions(Permissions::from_mode(0o600))
        .with_context(|| format!("cannot make {} private", path.display()))?;
    match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        Ok(lock) => Ok(lock),
        Err((_, Errno::EWOULDBLOCK)) => Err(in_use(dir, what)),
        Err((_, errno)) => bail!("cannot lock {}: {errno}", path.display()),
    }
}

fn in_use(dir: &Path, what: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "the {what} directory {} is in use by another swarmd; each daemon needs its own",
        dir.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_directory_for_both_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let refused = DirectoryLocks::acquire(dir.path(), dir.path()).err().unwrap();
        assert!(refused.to_string().contains("different directories"), "{refused}");
    }

    #[test]
    fn second_daemon_is_rejected_until_the_first_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let (state, one, two) = (dir.path().join("s"), dir.path().join("r1"), dir.path().join("r2"));
        let first = DirectoryLocks::acquire(&state, &one).unwrap();
        let refusal = DirectoryLocks::acquire(&state, &two).err().unwrap().to_string();
        assert!(refusal.contains("in use by another swarmd"), "{refusal}");
        drop(first);
        DirectoryLocks::acquire(&state, &two).unwrap();
        assert_eq!(mode(&state), 0o700);
    }

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    /// Locks the file as any user can who may read it, or as a daemon of a release that made it readable.
    fn lock_readable_file(run: &Path) -> Flock<File> {
        std::fs::create_dir_all(run).unwrap();
        std::fs::write(run.join(FILE), "").unwrap();
        std::fs::set_permissions(run.join(FILE), Permissions::from_mode(0o644)).unwrap();
        Flock::lock(File::open(run.join(FILE)).unwrap(), FlockArg::LockExclusiveNonblock).unwrap()
    }

    #[test]
    fn lock_of_another_user_does_not_stop_the_daemon() {
        let dir = tempfile::tempdir().unwrap();
        let (state, other, run) = (dir.path().join("s"), dir.path().join("s2"), dir.path().join("r"));
        let _held = lock_readable_file(&run);
        let first = DirectoryLocks::acquire(&state, &run).unwrap();
        assert_eq!([mode(&state.join(FILE)), mode(&run.join(FILE))], [0o600; 2]);
        assert!(DirectoryLocks::acquire(&other, &run).is_err(), "two daemons share a run-time directory");
        drop(first);
        DirectoryLocks::acquire(&other, &run).unwrap();
    }

    #[test]
    fn daemon_of_an_earlier_release_keeps_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (state, run) = (dir.path().join("s"), dir.path().join("r"));
        let held = lock_readable_file(&run);
        let _socket = std::os::unix::net::UnixListener::bind(run.join(SOCKET)).unwrap();
        let refusal = DirectoryLocks::acquire(&state, &run).err().unwrap().to_string();
        assert!(refusal.contains("in use by another swarmd"), "{refusal}");
        drop(held);
        DirectoryLocks::acquire(&state, &run).unwrap();
    }
}
