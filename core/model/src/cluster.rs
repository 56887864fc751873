//! The record of the cluster itself: settings, secrets, root CA and epoch.

use crate::ca::Issuer;
use crate::reschedule::MAX_RESCHEDULE_AFTER_MS;
use crate::zero::is_zero;
use crate::{
    ClusterId, Encryption, EncryptionSwitch, Epoch, GOSSIP_PORT, HttpSettings, ImageSettings, Lineage,
    RootRotation, SecretRing, UnlockSecret, pem,
};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::{Add, Div};
use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

/// The number of votes that a decision needs.
pub fn majority<N: From<u8> + Add<Output = N> + Div<Output = N>>(voters: N) -> N {
    voters / N::from(2) + N::from(1)
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub created_ms: u64,
    pub settings: ClusterSettings,
    pub join_secrets: JoinSecrets,
    /// PEM, exactly as proposed. It may contain the private key, because earlier releases stored an operator's whole file. Never
    /// send it to others; use [`Cluster::root_certificate`].
    pub root_ca_cert: String,
    /// PEM (PKCS#8). Secret. Replicated so that any manager can issue certificates; encrypted at rest.
    pub root_ca_key: String,
    /// Changes when the cluster continues with a single surviving manager or from a backup. Managers of an earlier epoch are
    /// fenced off.
    #[serde(default)]
    pub epoch: Epoch,
    /// Commands above this level are not proposed, because a manager may not know them.
    pub feature_level: u32,
    /// The epochs before this one, latest last.
    #[serde(default)]
    pub past: Vec<Epoch>,
    /// Unlocks the managers' files; `None` if they are not locked.
    #[serde(default)]
    pub unlock_key: Option<UnlockSecret>,
    /// Set while the root CA is being replaced.
    #[serde(default)]
    pub rotation: Option<RootRotation>,
    /// The valid key generations.
    #[serde(default)]
    pub ring: SecretRing,
    /// Since `TUNNELS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_switch: Option<EncryptionSwitch>,
    /// When an upgrade reached `REUNION_LEVEL`. Older tasks may be apart from their linked services, and the upgrade must not move them.
    #[serde(default, skip_serializing_if = "crate::zero::is_zero")]
    pub reunites_since_ms: u64,
}

impl Cluster {
    pub fn lineage(&self) -> Lineage {
        Lineage { epoch: self.epoch, past: self.past.clone() }
    }

    pub fn set_lineage(&mut self, lineage: Lineage) {
        self.epoch = lineage.epoch;
        self.past = lineage.past;
    }
}

/// The secret parts of the two join tokens that every cluster has, one for each role: 25 characters of base 36 each.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSecrets {
    pub worker: String,
    pub manager: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    pub default_addr_pools: Vec<Ipv4Net>,
    /// Prefix length of the subnets that are allocated from the pools.
    pub subnet_prefix: u8,
    /// A ULA /48 (RFC 4193), chosen at random at `init`. Networks with `--ipv6` get a /64 of it.
    pub ipv6_pool: Ipv6Net,
    /// UDP port of VXLAN.
    pub data_path_port: u16,
    pub cert_expiry_ms: u64,
    pub heartbeat_ms: u64,
    /// Log entries between two Raft snapshots.
    pub snapshot_interval: u64,
    /// How many old snapshots are kept beside the newest.
    pub max_snapshots: u32,
    /// True if there is an unlock key.
    pub autolock: bool,
    /// How long after its expiry a certificate can still be renewed.
    #[serde(default = "default_grace_ms")]
    pub cert_grace_ms: u64,
    /// How long a key generation is used before the next one is made.
    #[serde(default = "default_key_rotation_ms")]
    pub key_rotation_ms: u64,
    /// Ended tasks that are kept for each slot of a service, or for each node if it has a task on every node. Negative: all.
    #[serde(default = "default_task_history")]
    pub task_history: i64,
    /// Log entries that are kept behind a Raft snapshot. `None`: a fifth of `snapshot_interval`.
    #[serde(default)]
    pub log_entries_kept: Option<u64>,
    /// Docker's counter of requests for a new root CA. A client that raises it asks for another one.
    #[serde(default)]
    pub force_rotate: u64,
    /// While this is set, no task is placed, started or replaced. A restore sets it. Since `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_scheduling_paused: bool,
    /// Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "HttpSettings::is_default")]
    pub http: HttpSettings,
    /// Since `IMAGES_LEVEL`.
    #[serde(default, skip_serializing_if = "ImageSettings::is_default")]
    pub images: ImageSettings,
    /// Since `TUNNELS_LEVEL`.
    #[serde(default, skip_serializing_if = "Encryption::is_default")]
    pub encryption: Encryption,
    /// How long a Down node keeps its tasks. Since `RESCHEDULE_LEVEL`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub reschedule_after_ms: u64,
}

fn default_grace_ms() -> u64 {
    ClusterSettings::DEFAULT_CERT_GRACE_MS
}

fn default_key_rotation_ms() -> u64 {
    ClusterSettings::DEFAULT_KEY_ROTATION_MS
}

fn default_task_history() -> i64 {
    ClusterSettings::DEFAULT_TASK_HISTORY
}

impl ClusterSettings {
    pub const DEFAULT_POOL: &'static str = "10.0.0.0/8";
    pub const DEFAULT_SUBNET_PREFIX: u8 = 24;
    pub const DEFAULT_DATA_PATH_PORT: u16 = 4789;
    pub const DEFAULT_CERT_EXPIRY_MS: u64 = 90 * 24 * 3_600_000;
    pub const DEFAULT_CERT_GRACE_MS: u64 = 30 * 24 * 3_600_000;
    pub const DEFAULT_KEY_ROTATION_MS: u64 = 12 * 3_600_000;
    pub const DEFAULT_HEARTBEAT_MS: u64 = 1_500;
    pub const DEFAULT_SNAPSHOT_INTERVAL: u64 = 10_000;
    pub const DEFAULT_TASK_HISTORY: i64 = 5;

    /// True if the address pools are the default, so the operator has probably not chosen them.
    pub fn has_default_pools(&self) -> bool {
        matches!(self.default_addr_pools.as_slice(), [pool] if pool.to_string() == Self::DEFAULT_POOL)
    }

    /// The default settings, with these address pools.
    pub fn with_defaults(default_addr_pools: Vec<Ipv4Net>, ipv6_pool: Ipv6Net) -> Self {
        Self {
            default_addr_pools,
            subnet_prefix: Self::DEFAULT_SUBNET_PREFIX,
            ipv6_pool,
            data_path_port: Self::DEFAULT_DATA_PATH_PORT,
            cert_expiry_ms: Self::DEFAULT_CERT_EXPIRY_MS,
            heartbeat_ms: Self::DEFAULT_HEARTBEAT_MS,
            snapshot_interval: Self::DEFAULT_SNAPSHOT_INTERVAL,
            max_snapshots: 0,
            autolock: false,
            cert_grace_ms: Self::DEFAULT_CERT_GRACE_MS,
            key_rotation_ms: Self::DEFAULT_KEY_ROTATION_MS,
            task_history: Self::DEFAULT_TASK_HISTORY,
            log_entries_kept: None,
            force_rotate: 0,
            is_scheduling_paused: false,
            http: HttpSettings::default(),
            images: ImageSettings::default(),
            encryption: Encryption::default(),
            reschedule_after_ms: 0,
        }
    }

    /// The time between two heartbeats of each of `nodes` nodes. In a large cluster it is longer than the setting, so that the
    /// managers get at most about 2,000 heartbeats per second.
    pub fn heartbeat_of_each_ms(&self, nodes: usize) -> u64 {
        const MAX_PER_SECOND: u64 = 2_000;
        self.heartbeat_ms.max(nodes as u64 * 1_000 / MAX_PER_SECOND)
    }

    /// Checks settings that an operator asks for. This is stricter than `check`. `apply` uses only `check`, because it must
    /// decide as older managers do, and existing clusters may have values beyond these bounds.
    pub fn check_requested(&self) -> Result<(), SettingsError> {
        if self.snapshot_interval > 1_000_000 {
            return Err(SettingsError::SnapshotInterval);
        }
        if self.max_snapshots > 100 {
            return Err(SettingsError::MaxSnapshots);
        }
        if self.log_entries_kept.is_some_and(|entries| !(1..=1_000_000).contains(&entries)) {
            return Err(SettingsError::LogEntriesKept);
        }
        self.check()
    }

    pub fn check(&self) -> Result<(), SettingsError> {
        const HOUR_MS: u64 = 3_600_000;
        const YEAR_MS: u64 = 365 * 24 * HOUR_MS;
        if !(1024..=49151).contains(&self.data_path_port) {
            return Err(SettingsError::DataPathPort { port: self.data_path_port });
        }
        // Ten years have up to three leap days.
        if !(HOUR_MS..=10 * YEAR_MS + 3 * 24 * HOUR_MS).contains(&self.cert_expiry_ms) {
            return Err(SettingsError::CertExpiry);
        }
        if self.cert_grace_ms > 10 * YEAR_MS {
            return Err(SettingsError::CertGrace);
        }
        if !(10_000..=30 * 24 * HOUR_MS).contains(&self.key_rotation_ms) {
            return Err(SettingsError::KeyRotation);
        }
        if !(100..=60_000).contains(&self.heartbeat_ms) {
            return Err(SettingsError::Heartbeat);
        }
        if self.reschedule_after_ms > MAX_RESCHEDULE_AFTER_MS {
            return Err(SettingsError::RescheduleAfter);
        }
        if self.snapshot_interval == 0 {
            return Err(SettingsError::SnapshotInterval);
        }
        if self.encryption.phase.has_tunnels() || self.encryption.port != Encryption::DEFAULT_PORT {
            self.check_encryption_port()?;
        }
        self.http.check().map_err(SettingsError::Http)?;
        self.check_pools()
    }

    pub fn check_encryption_port(&self) -> Result<(), SettingsError> {
        let port = self.encryption.port;
        let is_usable = (1024..=49151).contains(&port) && ![self.data_path_port, GOSSIP_PORT].contains(&port);
        if is_usable { Ok(()) } else { Err(SettingsError::EncryptionPort { port }) }
    }

    fn check_pools(&self) -> Result<(), SettingsError> {
        let pools = &self.default_addr_pools;
        if pools.is_empty() {
            return Err(SettingsError::NoPool);
        }
        for (i, pool) in pools.iter().enumerate() {
            let [first_octet, ..] = pool.network().octets();
            if pool.addr() != pool.network() {
                return Err(SettingsError::PoolHostBits { pool: *pool });
            }
            // 0.0.0.0/8 is reserved, 127.0.0.0/8 is loopback, and from 224 on come multicast and reserved addresses.
            if first_octet == 0 || first_octet == 127 || first_octet >= 224 {
                return Err(SettingsError::PoolNotUnicast { pool: *pool });
            }
            if self.subnet_prefix < pool.prefix_len() || !(16..=30).contains(&self.subnet_prefix) {
                return Err(SettingsError::SubnetPrefix { prefix: self.subnet_prefix, pool: *pool });
            }
            let overlaps = |other: &&Ipv4Net| other.contains(pool) || pool.contains(*other);
            if let Some(other) = pools.iter().skip(i + 1).find(overlaps) {
                return Err(SettingsError::PoolOverlap { one: *pool, other: *other });
            }
        }
        Ok(())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    #[error("data path port {port} is not in valid range: 1024 to 49151")]
    DataPathPort { port: u16 },
    #[error(
        "encryption cannot use port {port}: it must be 1024 to 49151, and differ from the ports of the data path and of gossip; choose \
         another with `--encryption-port`"
    )]
    EncryptionPort { port: u16 },
    #[error("certificate expiry is out of range: 1h to 10 years")]
    CertExpiry,
    #[error("grace period of certificates is out of range: 0s to 10 years")]
    CertGrace,
    #[error("key rotation is out of range: 10s to 30 days")]
    KeyRotation,
    #[error("dispatcher heartbeat is out of range: 100ms to 60s")]
    Heartbeat,
    #[error("time before rescheduling is out of range: 0s to 24h")]
    RescheduleAfter,
    #[error("snapshot interval is out of range: 1 to 1000000 entries")]
    SnapshotInterval,
    #[error("number of old snapshots is out of range: 0 to 100")]
    MaxSnapshots,
    #[error("number of log entries for slow followers is out of range: 1 to 1000000")]
    LogEntriesKept,
    #[error("{0}")]
    Http(&'static str),
    #[error("at least one default address pool is needed")]
    NoPool,
    #[error("default address pool {pool} has host bits set: did you mean {}?", .pool.trunc())]
    PoolHostBits { pool: Ipv4Net },
    #[error("default address pool {pool} is not for hosts (loopback, multicast or reserved)")]
    PoolNotUnicast { pool: Ipv4Net },
    #[error("default address pools {one} and {other} overlap")]
    PoolOverlap { one: Ipv4Net, other: Ipv4Net },
    #[error(
        "subnets of length /{prefix} cannot be cut from pool {pool}: the length must be 16 to 30 and not \
         shorter than the pool's"
    )]
    SubnetPrefix { prefix: u8, pool: Ipv4Net },
}

impl Cluster {
    /// PEM: only the certificate of the root that join tokens name.
    pub fn root_certificate(&self) -> String {
        pem::certificates(&self.root_ca_cert)
    }

    /// PEM: every valid root. The first is the one that join tokens name, the last is the one that issues certificates.
    pub fn roots(&self) -> String {
        let next = self.rotation.as_ref().map(RootRotation::root_certificate).unwrap_or_default();
        self.root_certificate() + &next
    }

    /// True if every node may know the key of the issuing root. Earlier releases sent nodes the whole text that was proposed,
    /// and an operator's file may have contained the key too.
    pub fn is_root_key_exposed(&self) -> bool {
        pem::has_private_key(self.issuer().cert)
    }

    pub fn issuer(&self) -> Issuer<'_> {
        match &self.rotation {
            None => Issuer { cert: &self.root_ca_cert, key: &self.root_ca_key, intermediate: "" },
            Some(rotation) => Issuer {
                cert: &rotation.root_ca_cert,
                key: &rotation.root_ca_key,
                intermediate: &rotation.cross_cert,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_of_a_large_cluster_are_bounded() {
        let pool = "fd00::/48".parse().unwrap();
        let settings =
            ClusterSettings { heartbeat_ms: 1_500, ..ClusterSettings::with_defaults(Vec::new(), pool) };
        assert_eq!([0, 3, 3_000].map(|nodes| settings.heartbeat_of_each_ms(nodes)), [1_500; 3]);
        assert_eq!([6_000, 10_000].map(|nodes| settings.heartbeat_of_each_ms(nodes)), [3_000, 5_000]);
    }

    #[test]
    fn log_entries_out_of_range_are_rejected() {
        let settings = |log_entries_kept| ClusterSettings {
            log_entries_kept,
            ..ClusterSettings::with_defaults(
                alloc::vec!["10.0.0.0/8".parse().unwrap()],
                "fd00::/48".parse().unwrap(),
            )
        };
        for entries in [None, Some(1), Some(1_000_000)] {
            assert_eq!(settings(entries).check_requested(), Ok(()), "{entries:?}");
        }
        for entries in [Some(0), Some(1_000_001)] {
            assert_eq!(
                settings(entries).check_requested(),
                Err(SettingsError::LogEntriesKept),
                "{entries:?}"
            );
        }
    }
}
