//! Changes of the settings of an existing cluster.

use crate::level::{
    FIRST_RELEASED_LEVEL, GROWTH_LEVEL, IMAGES_LEVEL, RESCHEDULE_LEVEL, ROUTES_LEVEL, SERVICES_LEVEL,
    SLOTS_LEVEL, TUNNELS_LEVEL, highest_level,
};
use crate::{ClusterSettings, Encryption, HttpSettingsChange, ImageSettings};
use alloc::vec::Vec;
use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

/// `None` leaves a setting as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    #[serde(default)]
    pub cert_expiry_ms: Option<u64>,
    #[serde(default)]
    pub cert_grace_ms: Option<u64>,
    #[serde(default)]
    pub heartbeat_ms: Option<u64>,
    #[serde(default)]
    pub key_rotation_ms: Option<u64>,
    #[serde(default)]
    pub snapshot_interval: Option<u64>,
    #[serde(default)]
    pub max_snapshots: Option<u32>,
    #[serde(default)]
    pub task_history: Option<i64>,
    #[serde(default)]
    pub log_entries_kept: Option<u64>,
    /// Since `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_scheduling_paused: Option<bool>,
    /// Since `GROWTH_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added_addr_pools: Vec<Ipv4Net>,
    /// Only with `added_addr_pools`: the routes of the proposer's host that subnets from the old and new pools must not overlap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub avoid: Vec<IpNet>,
    /// Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "HttpSettingsChange::is_empty")]
    pub http: HttpSettingsChange,
    /// This field and the next one exist since `IMAGES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_storage_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_retention_ms: Option<u64>,
    /// Begins a switch. This field and the next one exist since `TUNNELS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypts: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_port: Option<u16>,
    /// Since `RESCHEDULE_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reschedule_after_ms: Option<u64>,
}

impl SettingsChange {
    /// The lowest feature level at which managers know every part of it.
    pub fn level(&self) -> u32 {
        FIRST_RELEASED_LEVEL.max(highest_level(&[
            (self.task_history.is_some() || self.log_entries_kept.is_some(), SERVICES_LEVEL),
            (self.is_scheduling_paused.is_some(), SLOTS_LEVEL),
            (!self.added_addr_pools.is_empty(), GROWTH_LEVEL),
            (!self.http.is_empty(), ROUTES_LEVEL),
            (self.needs_images_level(), IMAGES_LEVEL),
            (self.changes_encryption(), TUNNELS_LEVEL),
            (self.reschedule_after_ms.is_some(), RESCHEDULE_LEVEL),
        ]))
    }

    pub fn changes_encryption(&self) -> bool {
        self.encrypts.is_some() || self.encryption_port.is_some()
    }

    pub fn needs_images_level(&self) -> bool {
        self.image_storage_bytes.is_some() || self.image_retention_ms.is_some()
    }

    pub fn applied_to(&self, settings: &ClusterSettings) -> ClusterSettings {
        // Pools are appended, because the allocator's cursor counts through them in order.
        let mut default_addr_pools = settings.default_addr_pools.clone();
        for pool in &self.added_addr_pools {
            if !default_addr_pools.contains(pool) {
                default_addr_pools.push(*pool);
            }
        }
        ClusterSettings {
            default_addr_pools,
            cert_expiry_ms: self.cert_expiry_ms.unwrap_or(settings.cert_expiry_ms),
            cert_grace_ms: self.cert_grace_ms.unwrap_or(settings.cert_grace_ms),
            key_rotation_ms: self.key_rotation_ms.unwrap_or(settings.key_rotation_ms),
            snapshot_interval: self.snapshot_interval.unwrap_or(settings.snapshot_interval),
            max_snapshots: self.max_snapshots.unwrap_or(settings.max_snapshots),
            heartbeat_ms: self.heartbeat_ms.unwrap_or(settings.heartbeat_ms),
            task_history: self.task_history.unwrap_or(settings.task_history),
            log_entries_kept: self.log_entries_kept.or(settings.log_entries_kept),
            is_scheduling_paused: self.is_scheduling_paused.unwrap_or(settings.is_scheduling_paused),
            http: self.http.applied_to(&settings.http),
            images: ImageSettings {
                storage_bytes: self.image_storage_bytes.unwrap_or(settings.images.storage_bytes),
                retention_ms: self.image_retention_ms.unwrap_or(settings.images.retention_ms),
            },
            encryption: Encryption {
                port: self.encryption_port.unwrap_or(settings.encryption.port),
                ..settings.encryption
            },
            reschedule_after_ms: self.reschedule_after_ms.unwrap_or(settings.reschedule_after_ms),
            ..settings.clone()
        }
    }
}
