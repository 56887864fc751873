//! Backups: when a volume is due for one, what the repository holds, and how the last attempts have ended.

mod origin;
mod repository;
mod restore;
mod verification;

pub use origin::{Ancestor, BackupOrigin, BackupReason, Fork, Successors};
pub use repository::{Repository, RepositoryError, SSH_KEY_VARIABLE, SSH_KNOWN_HOSTS_VARIABLE};
pub use restore::{RestorePhase, VolumeRestore};
pub use verification::{RepositoryDamage, Verification};

use crate::{ClusterId, Epoch, JobSchedule, KeyText, NodeId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A service label of this prefix and a volume's name holds the volume's [`BackupPolicy`].
pub const BACKUP_LABEL_PREFIX: &str = "swarm.backup.";
/// A node label of this prefix and a hostname holds the ID of a node that this one has replaced.
pub const REPLACES_LABEL_PREFIX: &str = "swarm.replaces.";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    pub schedule: JobSchedule,
    /// A backup fails rather than pause the volume's writers for longer.
    pub max_pause_ms: u64,
    /// False if the service mounts the volume read-only.
    pub is_writer: bool,
}

impl BackupPolicy {
    pub const DEFAULT_PAUSE_MS: u64 = 5_000;
    pub const LONGEST_PAUSE_MS: u64 = 10 * 60_000;
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSettings {
    pub repository: Option<Repository>,
    /// The leader calls this URL while all backups are current. Whoever knows it can silence the monitor.
    pub ping: Option<KeyText>,
    /// The cluster only reads the repository. A restore sets this, because the original cluster may still run.
    pub is_paused: bool,
    /// The highest [`Backup::order`] so far.
    pub last_order: u64,
    /// Lacks the epochs that an older swarmd has ended. Only plans depend on this field and the next two, so managers need not agree.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<Ancestor>,
    /// The last backup that a node has made without an origin since a recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_order_of_older_node: Option<u64>,
    /// The other epochs of this cluster that an operator has decided against.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub dismissed: BTreeSet<Epoch>,
    /// Set if they are why the backups are paused. Since `RESTORE_POINTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successors: Option<Successors>,
    /// Since `RESTORE_POINTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Verification::is_default")]
    pub verification: Verification,
}

impl BackupSettings {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// One snapshot in the repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// restic's ID, or its beginning.
    pub id: String,
    pub cluster: ClusterId,
    /// When it began. It has every write before this time.
    pub at_ms: u64,
    /// Like `at_ms`, but higher for each later backup even if a clock was wrong. The backups of one restore point share it.
    pub order: u64,
    pub pause_ms: u64,
    /// Captured at one moment. Empty if this is a backup of the cluster's state and images.
    pub volumes: Vec<SavedVolume>,
    /// `None` if an older swarmd has made it.
    #[serde(skip)]
    pub origin: Option<BackupOrigin>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVolume {
    pub name: String,
    /// The lowest slot that had this copy. Replicas on different nodes have different volumes of one name.
    pub slot: u32,
    pub stack: Option<Arc<str>>,
    /// The number of files of any type. A restore must produce exactly this and `bytes`.
    pub entries: u64,
    pub bytes: u64,
    /// The part of `bytes` that took no space on the disk.
    #[serde(default)]
    pub hole_bytes: u64,
    #[serde(skip)]
    pub version: DataVersion,
}

/// The programs that had a volume open. Only the repository records this.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataVersion {
    /// The stack's last release that had succeeded.
    pub release: Option<u32>,
    /// By the name of each service that writes to the volume.
    pub images: BTreeMap<String, String>,
    /// True if none of those services was up on this data, or a migration was running.
    pub is_unproven: bool,
    /// True if the stack's last migration had failed on this data. The backup has the writes since then, so it can be the default.
    pub follows_failed_migration: bool,
}

/// As restic shows it.
pub fn short_backup_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

impl Backup {
    pub fn short_id(&self) -> &str {
        short_backup_id(&self.id)
    }

    pub fn epoch(&self) -> Option<Epoch> {
        self.origin.as_ref().map(|origin| origin.epoch)
    }

    pub fn reason(&self) -> Option<BackupReason> {
        self.origin.as_ref().map(|origin| origin.reason)
    }

    /// The part that the replicated state stores.
    pub fn recorded(&self) -> Self {
        let plain = |saved: &SavedVolume| SavedVolume { version: DataVersion::default(), ..saved.clone() };
        Self { origin: None, volumes: self.volumes.iter().map(plain).collect(), ..self.clone() }
    }

    pub fn volume(&self, name: &str) -> Option<&SavedVolume> {
        self.volumes.iter().find(|volume| volume.name == name)
    }
}

/// A recurring duty of the leader. Each has its own `BackupStatus`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BackupSubject {
    /// The cluster's state and images.
    Cluster,
    Volume {
        name: String,
        node: NodeId,
    },
    Pruning,
    Ping,
    /// Since `RESTORE_POINTS_LEVEL`.
    Check,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStatus {
    pub subject: BackupSubject,
    /// No backup could have been made before this time, so none was overdue.
    pub since_ms: u64,
    pub success: Option<BackupSuccess>,
    /// Set if the last attempt has failed.
    pub failure: Option<BackupFailure>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSuccess {
    /// This field and the next two are as in [`Backup`].
    pub at_ms: u64,
    pub order: u64,
    pub pause_ms: u64,
    pub took_ms: u64,
    /// For the cluster's state: differs after each change that is worth another backup.
    pub fingerprint: u64,
    /// As in [`DataVersion`]. Since `RESTORE_POINTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_unproven: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    pub at_ms: u64,
    pub reason: String,
    /// Failures in a row.
    pub count: u32,
}

/// The state of a subject whose backups need attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupProblem {
    Failed(String),
    Overdue,
}
