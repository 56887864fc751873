//! The configuration that a Raft node starts with.

use crate::disk_space::{FreeSpace, RESERVE_BYTES};
use crate::timing::Timing;
use std::path::PathBuf;

use tokio::sync::watch;
use zeroize::Zeroizing;

/// The 256-bit key that seals all of one manager's files, and the earlier keys that may still be needed to open some of
/// them. Wiped from memory on drop, never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreKey {
    current: Zeroizing<[u8; 32]>,
    earlier: Vec<Zeroizing<[u8; 32]>>,
}

impl StoreKey {
    pub fn new(bytes: [u8; 32]) -> Self {
        Self { current: Zeroizing::new(bytes), earlier: Vec::new() }
    }

    /// Builds the key from a key ring: the current key, then the earlier ones. Returns `None` if the ring is empty.
    pub fn from_ring(keys: &[[u8; 32]]) -> Option<Self> {
        let (current, earlier) = keys.split_first()?;
        let earlier = earlier.iter().copied().map(Zeroizing::new).collect();
        Some(Self { current: Zeroizing::new(*current), earlier })
    }

    /// All keys, the current one first.
    pub fn ring(&self) -> impl Iterator<Item = &[u8; 32]> {
        std::iter::once(&self.current).chain(&self.earlier).map(|key| &**key)
    }

    /// Makes `fresh` the current key and keeps all existing keys as earlier ones.
    #[must_use]
    pub fn succeeded_by(&self, fresh: [u8; 32]) -> Self {
        let earlier = self.ring().copied().map(Zeroizing::new).collect();
        Self { current: Zeroizing::new(fresh), earlier }
    }

    /// Returns the current key without the earlier ones.
    #[must_use]
    pub fn without_earlier_keys(&self) -> Self {
        Self { current: self.current.clone(), earlier: Vec::new() }
    }

    pub fn has_only_current_key(&self) -> bool {
        self.earlier.is_empty()
    }
}

impl std::fmt::Debug for StoreKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StoreKey(…)")
    }
}

/// How often a snapshot is taken, and how many older ones and log entries are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotSettings {
    /// Number of entries between two snapshots.
    pub interval: u64,
    /// Number of older snapshot files kept beside the newest.
    pub keep: usize,
    /// Number of log entries kept behind a snapshot. `None`: a fifth of `interval`.
    pub log_entries: Option<u64>,
}

impl Default for SnapshotSettings {
    /// Used until the cluster's settings are known. Until then `keep` has no limit, so that no snapshot is removed too
    /// early.
    fn default() -> Self {
        Self { interval: 10_000, keep: usize::MAX, log_entries: None }
    }
}

impl SnapshotSettings {
    /// Returns a receiver whose value never changes.
    pub fn fixed(self) -> watch::Receiver<Self> {
        watch::Sender::new(self).subscribe()
    }
}

/// Everything a Raft node needs to start.
#[derive(Debug, Clone)]
pub struct RaftConfig {
    /// This manager's Raft ID: random and never used again. A manager that lost its files needs a new ID.
    pub id: u64,
    /// The node's own directory, created if missing (mode 0700). It contains `log/` and `snapshots/`.
    pub dir: PathBuf,
    pub key: StoreKey,
    pub timing: Timing,
    /// May change while the node runs.
    pub snapshot_settings: watch::Receiver<SnapshotSettings>,
    /// A manager takes no changes while less than this, plus space for two snapshots, is free on its disk. 0 turns the
    /// check off.
    pub reserve_bytes: u64,
    pub free_space: FreeSpace,
    /// A directory that is emptied by a reboot. A file in it shows after a restart whether `dir` was replaced by an
    /// earlier copy in the meantime.
    pub run_dir: Option<PathBuf>,
    /// If true, this manager holds back votes and acknowledgments until [`crate::RaftNode::confirm_files`] is called.
    /// Ignored if it is the only voter or its log is empty.
    pub awaits_file_check: bool,
}

impl RaftConfig {
    /// A configuration with default timeouts and default snapshot settings.
    pub fn new(id: u64, dir: PathBuf, key: StoreKey) -> Self {
        Self {
            id,
            dir,
            key,
            timing: Timing::default(),
            snapshot_settings: SnapshotSettings::default().fixed(),
            reserve_bytes: RESERVE_BYTES,
            free_space: FreeSpace::default(),
            run_dir: None,
            awaits_file_check: false,
        }
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.dir.join("log")
    }

    pub(crate) fn acknowledged_file(&self) -> PathBuf {
        self.dir.join("log.mark")
    }

    /// The path of the file that records that the files in `dir` are outdated, and why.
    pub(crate) fn outdated_file(&self) -> PathBuf {
        self.dir.join("outdated")
    }

    pub(crate) fn snapshots_dir(&self) -> PathBuf {
        self.dir.join("snapshots")
    }
}
