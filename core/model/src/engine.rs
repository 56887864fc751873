//! The managers' record of a node's container engine.

use crate::{Labels, Platform};
use alloc::collections::BTreeSet;
use alloc::string::String;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    pub version: String,
    pub platform: Platform,
    /// The host's total resources.
    pub resources: Resources,
    /// From the engine's configuration.
    #[serde(default)]
    pub labels: Labels,
    /// True if the node rejects tasks with host access.
    #[serde(default)]
    pub refuses_host_rights: bool,
    /// True if the engine does not respond now. It may be restarting, so its tasks stay for a while.
    #[serde(default)]
    pub is_away: bool,
    /// The names of its config-only networks. Since `MACVLAN_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub config_networks: BTreeSet<String>,
    /// True if it has no room for another image or container. Since `FULL_DISK_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_disk_full: bool,
    /// The mount points of file systems that other hosts can mount too. Since `SHARES_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shares: BTreeSet<String>,
}

/// CPU and memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// In billionths of a CPU.
    pub nano_cpus: u64,
    pub memory_bytes: u64,
}

impl Resources {
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            nano_cpus: self.nano_cpus.saturating_add(other.nano_cpus),
            memory_bytes: self.memory_bytes.saturating_add(other.memory_bytes),
        }
    }

    /// Subtracts `used`, but not below zero.
    pub fn minus(self, used: Self) -> Self {
        Self {
            nano_cpus: self.nano_cpus.saturating_sub(used.nano_cpus),
            memory_bytes: self.memory_bytes.saturating_sub(used.memory_bytes),
        }
    }

    pub fn contains(&self, wanted: &Self) -> bool {
        wanted.nano_cpus <= self.nano_cpus && wanted.memory_bytes <= self.memory_bytes
    }
}
