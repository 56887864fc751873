//! Reads and writes the daemon's files in the state directory: `node.json` of a member, `join.json` of an unfinished join, keys and
//! Raft's directory.
//!
//! Files are replaced atomically, so a crash leaves either the old or the new one. A host without `node.json` and `join.json` is
//! outside any cluster. Its leftover files are removed at the start only if the file `unfinished` is there, which says that a join,
//! an init or a leave was interrupted. Otherwise `node.json` was lost, and the directory is left alone.

pub mod join_json;
pub mod keys;
pub mod node_json;

use join_json::PendingJoin;
use keys::{Keys, OpenKeys, UnlockError, file as key_file, is_locked};
use node_json::Membership;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_identity::{NodeIdentity, StoreError, UnlockKey};
use swarm_manager::{StoreKey, followed};
use swarm_worker::CopyMark;
use tokio::runtime::{Handle, RuntimeFlavor};

/// This file exists while the host is becoming a member or is leaving.
const UNFINISHED: &str = "unfinished";

/// The state directory, except for the files that the worker and the manager own.
#[derive(Debug, Clone)]
pub struct StateDir {
    path: PathBuf,
    /// All clones share the keys.
    keys: Arc<Keys>,
}

impl StateDir {
    pub fn new(dir: &Path) -> Self {
        Self { path: dir.to_path_buf(), keys: Arc::default() }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn certificates(&self) -> PathBuf {
        self.path.join("certificates")
    }

    pub fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }

    pub fn worker(&self) -> PathBuf {
        self.path.join("worker")
    }

    pub fn copy_mark(&self) -> CopyMark {
        CopyMark::in_dir(&self.worker())
    }

    /// # Errors
    /// The file exists and cannot be read or parsed. The daemon must not start then.
    pub fn member(&self) -> io::Result<Option<Membership>> {
        read(&self.path.join("node.json"))
    }

    pub fn pending(&self) -> io::Result<Option<PendingJoin>> {
        read(&self.path.join("join.json"))
    }

    /// Stores the membership. From then on this host is a member.
    pub fn set_member(&self, member: &Membership) -> io::Result<()> {
        write(&self.path, "node.json", member)?;
        remove(&self.path.join("join.json"))?;
        remove(&self.unfinished())
    }

    /// Marks the files written from now on as unfinished. If the daemon stops before `set_member`, the next start removes them.
    pub fn mark_unfinished(&self) -> io::Result<()> {
        write_bytes(&self.path, UNFINISHED, b"")
    }

    fn unfinished(&self) -> PathBuf {
        self.path.join(UNFINISHED)
    }

    /// Called when there is no `node.json`. Returns a file that only a member has, unless an interrupted join, init or leave
    /// explains why it is there.
    pub fn file_without_membership(&self) -> io::Result<Option<PathBuf>> {
        if self.unfinished().try_exists()? {
            return Ok(None);
        }
        let member_files = [self.raft(), key_file(&self.path), self.certificates()];
        Ok(member_files.into_iter().find(|path| path.exists()))
    }

    pub fn set_pending(&self, join: &PendingJoin) -> io::Result<()> {
        write(&self.path, "join.json", join)
    }

    /// The keys that this process has read.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// True if the keys are locked and were not unlocked since the start.
    pub fn is_locked(&self) -> io::Result<bool> {
        Ok(self.keys().held().is_none() && is_locked(&key_file(&self.path))?)
    }

    pub fn unlock(&self, key: UnlockKey) -> Result<(), UnlockError> {
        self.keys().unlock(&key_file(&self.path), key)
    }

    /// Replaces the keys that encrypt this host's files.
    pub fn set_keys(&self, held: OpenKeys) -> io::Result<()> {
        self.keys().replace(held, |bytes| write_bytes(&self.path, "raft.key", bytes))
    }

    /// The stored certificate, with its key decrypted.
    pub fn identity(&self) -> Result<Option<NodeIdentity>, StoreError> {
        NodeIdentity::load_with_sealing(&self.certificates(), &self.keys().node_key_sealing())
    }

    pub fn set_identity(&self, identity: &NodeIdentity) -> Result<(), StoreError> {
        run_blocking(|| identity.store_with_sealing(&self.certificates(), &self.keys().node_key_sealing()))
    }

    /// Removes the lock from this host's keys, because it stops being a manager. Workers have no lock.
    pub fn remove_lock(&self) -> io::Result<()> {
        let Some(held) = self.keys().held().filter(|held| held.unlock.is_some()) else { return Ok(()) };
        // The node's key is stored unsealed first, so that it is readable whether or not the next step happens.
        if let Some(identity) = self.identity().map_err(io::Error::other)? {
            identity.store(&self.certificates()).map_err(io::Error::other)?;
        }
        self.set_keys(OpenKeys { unlock: None, ..held })
    }

    /// The key that encrypts Raft's files. Created at first use with mode 0600.
    pub fn raft_key(&self) -> io::Result<StoreKey> {
        self.keys().load(&key_file(&self.path), |bytes| write_bytes(&self.path, "raft.key", bytes))
    }

    /// The directory in which Raft's former files are kept after a recovery, or after the cluster continued without this manager.
    pub fn old_raft(&self) -> PathBuf {
        self.path.join("raft.old")
    }

    /// Raft's directory, the old one that a recovery keeps, and the new one that an interrupted recovery leaves. Raft's own directory is
    /// last, so that it exists until everything else is removed.
    fn raft_dirs(&self) -> [PathBuf; 3] {
        [self.old_raft(), self.path.join("raft.new"), self.raft()]
    }

    /// Removes Raft's files, because this host stops being a manager or starts again as a new member of Raft.
    ///
    /// If the cluster continued without this manager, its files may hold entries that exist nowhere else. They are then kept as
    /// `raft.old`, with their key. Can be repeated after a crash.
    pub fn remove_raft(&self) -> io::Result<()> {
        // `followed` returns the later epoch in which the cluster continued, if the directory records one.
        if followed(&self.raft()).is_some() {
            remove_dir(&self.old_raft())?;
            std::fs::rename(self.raft(), self.old_raft())?;
        }
        // If the files were kept as `raft.old`, just now or before a crash, their key must stay too.
        let is_kept_as_old = !self.raft().try_exists()? && followed(&self.old_raft()).is_some();
        if is_kept_as_old {
            remove_dir(&self.path.join("raft.new"))?;
            return sync(&self.path);
        }
        // The key is removed first. Without it the files cannot be read, even if removing them is interrupted.
        self.forget_keys()?;
        self.raft_dirs().iter().try_for_each(|dir| remove_dir(dir))?;
        sync(&self.path)
    }

    /// Removes Raft's files, because this manager joins Raft again as a new member. Keeps their key, and the files of an earlier
    /// recovery.
    pub fn discard_raft(&self) -> io::Result<()> {
        // Moved first, so that a crash leaves all files or none. An interrupted recovery leaves the same directory, and it is removed
        // in the same way.
        let discarded = self.path.join("raft.new");
        remove_dir(&discarded)?;
        ignore_not_found(std::fs::rename(self.raft(), &discarded))?;
        sync(&self.path)?;
        remove_dir(&discarded)
    }

    /// Removes the files of images. The caller must know that no cluster needs them. Leftover files only take space, so a failure is
    /// just logged.
    pub fn remove_images(&self) {
        if let Err(error) = run_blocking(|| remove_dir(&self.path.join("images"))) {
            tracing::warn!(%error, "cannot remove the image directory");
        }
    }

    /// Tells the operator of a former manager about its files of images, if it has any.
    pub fn kept_images_warning(&self) -> Option<String> {
        let dir = self.path.join("images");
        std::fs::read_dir(&dir).ok()?.next()?.ok()?;
        Some(format!(
            "keeping {}, which may hold the last copies of images; to use them, make this host a manager of the cluster again or \
             run `swarmctl restore` here, or else delete the directory",
            dir.display()
        ))
    }

    pub fn log_kept_images(&self) {
        if let Some(warning) = self.kept_images_warning() {
            tracing::warn!("{warning}");
        }
    }

    fn forget_keys(&self) -> io::Result<()> {
        self.keys().forget();
        remove(&key_file(&self.path))
    }

    /// Removes all files that belong to the membership. From then on this host is outside any cluster. `node.json` is removed
    /// first, so that an interrupted removal continues at the next start.
    pub fn forget(&self) -> io::Result<()> {
        self.mark_unfinished()?;
        remove(&self.path.join("node.json"))?;
        remove(&self.path.join("join.json"))?;
        sync(&self.path)?;
        self.forget_keys()?;
        for name in ["node.json.new", "join.json.new", "raft.key.new"] {
            remove(&self.path.join(name))?;
        }
        NodeIdentity::erase(&self.certificates()).map_err(io::Error::other)?;
        self.raft_dirs().iter().chain([&self.worker()]).try_for_each(|dir| remove_dir(dir))?;
        sync(&self.path)?;
        remove(&self.unfinished())?;
        sync(&self.path)
    }
}

fn read<T: for<'de> Deserialize<'de>>(path: &Path) -> io::Result<Option<T>> {
    let text = match std::fs::read(path) {
        Ok(text) => text,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io::Error::new(e.kind(), format!("{}: {e}", path.display()))),
    };
    serde_json::from_slice(&text).map(Some).map_err(|e| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged: {e}", path.display()))
    })
}

fn write<T: Serialize>(dir: &Path, name: &str, content: &T) -> io::Result<()> {
    write_bytes(dir, name, &serde_json::to_vec_pretty(content)?)
}

fn write_bytes(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    run_blocking(|| swarm_os::write_atomically(&dir.join(name), content, 0o600))
}

/// Does work that blocks, and lets the other tasks continue on another thread. If the disk hangs, this host must still answer
/// its operator and the other nodes.
fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            tokio::task::block_in_place(work)
        }
        _ => work(),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    ignore_not_found(std::fs::remove_file(path))
}

fn remove_dir(path: &Path) -> io::Result<()> {
    ignore_not_found(std::fs::remove_dir_all(path))
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_dir::node_json::tests::member;

    #[test]
    fn membership_is_stored_and_removed_completely() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path());
        assert_eq!(state.member().unwrap(), None);
        state.set_member(&member()).unwrap();
        assert_eq!(state.member().unwrap(), Some(member()));
        std::fs::create_dir_all(state.raft()).unwrap();
        std::fs::write(state.raft().join("x"), "x").unwrap();
        state.forget().unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn files_without_node_json_are_not_taken_for_a_failed_join() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path());
        assert_eq!(state.file_without_membership().unwrap(), None);
        state.mark_unfinished().unwrap();
        state.raft_key().unwrap();
        assert_eq!(state.file_without_membership().unwrap(), None);
        state.set_member(&member()).unwrap();
        std::fs::remove_file(dir.path().join("node.json")).unwrap();
        assert_eq!(state.file_without_membership().unwrap(), Some(dir.path().join("raft.key")));
        state.forget().unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn remove_raft_leaves_no_files() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path());
        state.raft_key().unwrap();
        for raft in [state.raft(), state.old_raft()] {
            std::fs::create_dir_all(&raft).unwrap();
            std::fs::write(raft.join("log"), "x").unwrap();
        }
        state.remove_raft().unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        state.remove_raft().unwrap();
    }

    #[test]
    fn discarded_raft_files_leave_their_key() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path());
        state.raft_key().unwrap();
        for raft in [state.raft(), dir.path().join("raft.new")] {
            std::fs::create_dir_all(&raft).unwrap();
            std::fs::write(raft.join("log"), "x").unwrap();
        }
        state.discard_raft().unwrap();
        let left: Vec<_> =
            std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
        assert_eq!(left, ["raft.key"]);
        state.discard_raft().unwrap();
    }

    #[test]
    fn images_outlive_raft_and_the_membership_files() {
        let dir = tempfile::tempdir().unwrap();
        let (state, images) = (StateDir::new(dir.path()), dir.path().join("images"));
        std::fs::create_dir(&images).unwrap();
        state.discard_raft().unwrap();
        state.remove_raft().unwrap();
        state.forget().unwrap();
        assert!(images.exists());
        state.remove_images();
        assert!(!images.exists());
    }

    #[test]
    fn damaged_node_json_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("node.json"), "{").unwrap();
        let error = StateDir::new(dir.path()).member().unwrap_err().to_string();
        assert!(error.contains("node.json is damaged"), "{error}");
    }
}
