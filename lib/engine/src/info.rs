//! The engine's description of itself (`GET /info`).

use crate::api::null_as_default;
use serde::Deserialize;
use std::path::PathBuf;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EngineInfo {
    #[serde(deserialize_with = "null_as_default")]
    pub swarm: SwarmInfo,
    pub server_version: String,
    #[serde(rename = "OSType")]
    pub os: String,
    pub architecture: String,
    #[serde(rename = "NCPU")]
    pub cpus: u64,
    #[serde(rename = "MemTotal")]
    pub memory_bytes: u64,
    /// `KEY=VALUE`, from the engine's configuration.
    #[serde(deserialize_with = "null_as_default")]
    pub labels: Vec<String>,
    /// True if containers keep running while the engine is stopped.
    pub live_restore_enabled: bool,
    /// The engine's `data-root`.
    pub docker_root_dir: PathBuf,
    /// For example, `name=userns` or `name=seccomp,profile=builtin`.
    #[serde(deserialize_with = "null_as_default")]
    pub security_options: Vec<String>,
    /// Pairs of a name and a value that describe the image store.
    #[serde(deserialize_with = "null_as_default")]
    pub driver_status: Vec<Vec<String>>,
    /// Engines before 27 do not send this.
    #[serde(deserialize_with = "null_as_default")]
    pub containerd: ContainerdInfo,
    /// Empty if the engine uses its built-in pools.
    #[serde(deserialize_with = "null_as_default")]
    pub default_address_pools: Vec<AddressPool>,
}

impl EngineInfo {
    /// True also while the engine is joining a swarm, or fails to.
    pub fn is_in_swarm_mode(&self) -> bool {
        !matches!(self.swarm.local_node_state.as_str(), "" | "inactive")
    }

    /// True if containerd stores the images and the containers' files.
    pub fn has_containerd_store(&self) -> bool {
        self.driver_status.iter().any(|pair| *pair == ["driver-type", "io.containerd.snapshotter.v1"])
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SwarmInfo {
    pub local_node_state: String,
    /// The engine is a manager of its swarm.
    pub control_available: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerdInfo {
    /// The path of containerd's socket.
    pub address: Option<PathBuf>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AddressPool {
    /// In CIDR format.
    pub base: String,
}
