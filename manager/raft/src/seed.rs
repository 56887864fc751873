//! Creates a Raft directory without running Raft: a group of one voter that starts from a given snapshot.
//!
//! The directory is written completely beside its final path and then renamed, so after a crash it is there completely
//! or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use openraft::Membership;
use openraft::vote::RaftLeaderId;

use crate::api::Member;
use crate::config::RaftConfig;
use crate::error::SeedError;
use crate::log::{create_log_after, run_blocking};
use crate::snapshots::Snapshots;
use crate::types::{LogId, SnapshotMeta, StoredMembership, Types, Vote};

/// The member and the state that a new group starts with.
#[derive(Debug, Clone)]
pub struct Seed {
    /// The only voter. Its Raft ID is the one in the configuration, which must never have been used before.
    pub me: Member,
    /// The highest term of the group that the state comes from. The new group starts with a higher one.
    pub term: u64,
    /// The last entry that the state covers. The log continues after it.
    pub index: u64,
    /// The state as [`crate::ReplicatedStateMachine::snapshot`] encodes it.
    pub state: Vec<u8>,
}

/// A complete directory on disk, beside its final path. If it is dropped without being installed, the next
/// [`PreparedRaftDir::prepare`] removes it.
#[derive(Debug)]
pub struct PreparedRaftDir {
    dir: PathBuf,
    final_path: PathBuf,
}

impl PreparedRaftDir {
    /// Writes everything that [`crate::RaftNode::start`] needs, beside the final path.
    pub async fn prepare(config: &RaftConfig, seed: Seed) -> Result<Self, SeedError> {
        let final_path = config.dir.clone();
        let prepared = Self { dir: beside(&final_path, ".new"), final_path };
        let config = RaftConfig { dir: prepared.dir.clone(), ..config.clone() };
        run_blocking(move || write(&config, seed)).await.map_err(|reason| prepared.failed(reason))?;
        Ok(prepared)
    }

    /// The temporary path of the directory. The caller can add its own files here before installing it.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Moves the directory to its final path, which must be empty or missing. After a crash it is there completely or
    /// not at all. Blocks.
    pub fn install(self) -> Result<(), SeedError> {
        self.rename_durably(|| match fs::rename(&self.dir, &self.final_path) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                Err(io::Error::other("manager state already exists"))
            }
            result => result,
        })
    }

    /// Exchanges the directory with the existing one. After a crash either the old or the new one is in place. Then
    /// moves the old one to the returned path, and replaces any directory that an earlier call has left there. Blocks.
    pub fn replace(self) -> Result<PathBuf, SeedError> {
        let old_path = beside(&self.final_path, ".old");
        self.rename_durably(|| {
            renameat2(
                AT_FDCWD,
                self.dir.as_path(),
                AT_FDCWD,
                self.final_path.as_path(),
                RenameFlags::RENAME_EXCHANGE,
            )?;
            sync(parent(&self.final_path))?;
            // After the exchange, the old directory is at `self.dir`.
            remove(&old_path)?;
            fs::rename(&self.dir, &old_path)
        })?;
        Ok(old_path)
    }

    /// Syncs the prepared directory, runs `rename`, and syncs the parent directory so that the new name survives a crash.
    fn rename_durably(&self, rename: impl FnOnce() -> io::Result<()>) -> Result<(), SeedError> {
        let work = sync_tree(&self.dir).and_then(|()| rename()).and_then(|()| sync(parent(&self.final_path)));
        work.map_err(|error| self.failed(error.to_string()))
    }

    fn failed(&self, reason: String) -> SeedError {
        SeedError { dir: self.final_path.display().to_string(), reason }
    }
}

fn write(config: &RaftConfig, seed: Seed) -> Result<(), String> {
    let failed = |error: io::Error| error.to_string();
    remove(&config.dir).map_err(failed)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&config.dir).map_err(failed)?;
    let term = seed.term.checked_add(1).ok_or("the old group has reached the maximum term")?;
    let leader = openraft::alias::LeaderIdOf::<Types>::new(term, config.id).to_committed();
    let last = LogId::new(leader, seed.index);
    let voters = vec![BTreeSet::from([config.id])];
    let membership = Membership::new(voters, BTreeMap::from([(config.id, seed.me)]));
    let membership = StoredMembership::new(Some(last), membership.map_err(|e| e.to_string())?);
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: membership };
    let snapshots = Snapshots::open(config.snapshots_dir(), &config.key, config.snapshot_settings.clone())
        .map_err(|e| e.to_string())?;
    snapshots.save(&meta, &Bytes::from(seed.state)).map_err(|e| e.to_string())?;
    create_log_after(config, last, Vote::new(term, config.id)).map_err(|e| e.to_string())
}

fn beside(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    dir.with_file_name(name)
}

fn parent(dir: &Path) -> &Path {
    dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Syncs every file and every directory below `dir`. Must be done before `dir` itself is moved.
fn sync_tree(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_tree(&entry.path())?;
        } else {
            sync(&entry.path())?;
        }
    }
    sync(dir)
}
