//! The types of the engine's API, as far as they are used.
//!
//! Engines leave out fields or send `null` for them, and newer engines use values that older ones lack. So every field that is read has a
//! default, and such values stay strings.

use crate::{DRIVER, MACVLAN_DRIVER, NETWORK_OPTION};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct EngineVersion {
    #[serde(rename = "ApiVersion")]
    pub newest: String,
    #[serde(rename = "MinAPIVersion")]
    pub oldest: String,
}

/// Has no `Debug`, because the options of a network file system may include its password.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EngineVolume {
    pub driver: String,
    #[serde(deserialize_with = "null_as_default")]
    pub options: HashMap<String, String>,
    #[serde(deserialize_with = "null_as_default")]
    pub labels: HashMap<String, String>,
    pub mountpoint: PathBuf,
}

impl EngineVolume {
    /// False if its files are elsewhere, or are mounted only for containers.
    pub fn is_plain_directory(&self) -> bool {
        self.driver == "local" && self.options.is_empty() && self.mountpoint.is_absolute()
    }
}

/// A container in a list.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerSummary {
    pub id: String,
    #[serde(rename = "ImageID")]
    pub image_id: String,
    /// In seconds since 1970.
    pub created: i64,
    /// For example, `running` or `exited`.
    pub state: String,
    /// For example, `Up 2 hours (healthy)`.
    pub status: String,
    #[serde(deserialize_with = "null_as_default")]
    pub names: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    pub labels: HashMap<String, String>,
    #[serde(deserialize_with = "null_as_default")]
    pub network_settings: NetworkSettings,
    #[serde(deserialize_with = "null_as_default")]
    pub mounts: Vec<ListedMount>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ListedMount {
    /// Empty for a bind mount or a tmpfs.
    pub name: String,
    /// The path on the host.
    pub source: String,
    /// The path in the container.
    pub destination: String,
    #[serde(rename = "RW")]
    pub is_writable: bool,
}

impl ListedMount {
    /// Only its random name shows that a volume is anonymous.
    fn is_anonymous_volume(&self) -> bool {
        self.name.len() == 64 && self.name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

impl ContainerSummary {
    pub fn is_active(&self) -> bool {
        matches!(self.state.as_str(), "running" | "paused" | "restarting")
    }

    pub fn anonymous_volumes(&self) -> impl Iterator<Item = &ListedMount> {
        self.mounts.iter().filter(|mount| mount.is_anonymous_volume())
    }

    /// Its own name, without the slash. The other names are those of links, such as `/web/db`.
    pub fn name(&self) -> &str {
        let mut names = self.names.iter().map(|name| name.trim_start_matches('/'));
        names.find(|name| !name.contains('/')).unwrap_or_default()
    }
}

/// A container that was inspected.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerDetails {
    pub id: String,
    pub name: String,
    pub resolv_conf_path: PathBuf,
    #[serde(deserialize_with = "null_as_default")]
    pub state: ContainerState,
    #[serde(deserialize_with = "null_as_default")]
    pub config: ContainerConfig,
    #[serde(deserialize_with = "null_as_default")]
    pub host_config: HostConfig,
    #[serde(deserialize_with = "null_as_default")]
    pub network_settings: NetworkSettings,
    #[serde(deserialize_with = "null_as_default")]
    pub mounts: Vec<ListedMount>,
}

impl ContainerDetails {
    pub fn anonymous_volumes(&self) -> impl Iterator<Item = &ListedMount> {
        self.mounts.iter().filter(|mount| mount.is_anonymous_volume())
    }

    /// True if the container should run whenever its host does.
    pub fn restarts(&self) -> bool {
        matches!(self.host_config.restart_policy.name.as_str(), "always" | "unless-stopped")
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerState {
    /// Why the container could not be started.
    pub error: String,
    /// `created`, `running`, `exited` and others.
    pub status: String,
    pub running: bool,
    /// The main process, in the engine's PID namespace; 0 if there is none.
    pub pid: i32,
    pub exit_code: i32,
    pub paused: bool,
    #[serde(rename = "OOMKilled")]
    pub oom_killed: bool,
    /// `null` without a health check.
    #[serde(deserialize_with = "null_as_default")]
    pub health: HealthState,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthState {
    pub status: String,
    /// How many checks have failed in a row.
    pub failing_streak: u32,
    /// The last checks, the newest last.
    #[serde(deserialize_with = "null_as_default")]
    pub log: Vec<HealthCheck>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthCheck {
    pub exit_code: i64,
    pub output: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthConfig {
    #[serde(deserialize_with = "null_as_default")]
    pub test: Vec<String>,
    pub retries: i64,
    /// In nanoseconds, like the fields below.
    pub start_period: i64,
    pub start_interval: i64,
    pub interval: i64,
    pub timeout: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerConfig {
    #[serde(deserialize_with = "null_as_default")]
    pub labels: HashMap<String, String>,
    /// `USER[:GROUP]`, from the image unless it is set. Empty: root.
    #[serde(deserialize_with = "null_as_default")]
    pub user: String,
    /// Includes the settings from the image.
    #[serde(deserialize_with = "null_as_default")]
    pub healthcheck: HealthConfig,
    /// Runs a health check of the kind `CMD-SHELL`. Empty: `/bin/sh -c`.
    #[serde(deserialize_with = "null_as_default")]
    pub shell: Vec<String>,
    /// Empty: SIGTERM.
    #[serde(deserialize_with = "null_as_default")]
    pub stop_signal: String,
    /// In seconds.
    pub stop_timeout: Option<i64>,
    /// True if it has a terminal.
    pub tty: bool,
    /// From `--mac-address`. It applies on the network in [`HostConfig::network_mode`].
    #[serde(deserialize_with = "null_as_default")]
    pub mac_address: String,
}

impl ContainerConfig {
    /// How long the engine waits between the stop signal and SIGKILL. An unlimited timeout is treated as the default.
    pub fn grace_period(&self) -> Duration {
        const DEFAULT_SECONDS: u32 = 10;
        let seconds = self.stop_timeout.and_then(|seconds| u32::try_from(seconds).ok());
        Duration::from_secs(seconds.unwrap_or(DEFAULT_SECONDS).into())
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HostConfig {
    #[serde(deserialize_with = "null_as_default")]
    pub restart_policy: RestartPolicy,
    /// The name or ID of the network that the container was created with.
    #[serde(deserialize_with = "null_as_default")]
    pub network_mode: String,
    #[serde(deserialize_with = "null_as_default")]
    pub log_config: LogConfig,
    /// The servers of `--dns`, without those of the engine's own setting.
    #[serde(deserialize_with = "null_as_default")]
    pub dns: Vec<String>,
}

/// Includes the engine's defaults.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LogConfig {
    #[serde(rename = "Type")]
    pub driver: String,
    #[serde(rename = "Config", deserialize_with = "null_as_default")]
    pub options: HashMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RestartPolicy {
    pub name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkSettings {
    /// The path of the container's network namespace; empty while the container is stopped.
    pub sandbox_key: PathBuf,
    /// Keyed by the port in the container, as in `80/tcp`.
    #[serde(deserialize_with = "null_as_default")]
    pub ports: HashMap<String, Option<Vec<PortBinding>>>,
    /// Keyed by network name.
    #[serde(deserialize_with = "null_as_default")]
    pub networks: HashMap<String, EndpointSettings>,
}

/// A host port that is mapped to a container.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct PortBinding {
    pub host_port: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct EndpointSettings {
    #[serde(rename = "NetworkID")]
    pub network_id: String,
    #[serde(rename = "EndpointID")]
    pub endpoint_id: String,
    /// Empty while the container is stopped.
    #[serde(rename = "IPAddress")]
    pub ip_address: String,
    /// Empty if the network has no gateway, and while the container is stopped.
    #[serde(rename = "Gateway")]
    pub gateway: String,
    #[serde(rename = "IPv6Gateway")]
    pub ipv6_gateway: String,
    #[serde(rename = "Aliases", deserialize_with = "null_as_default")]
    pub aliases: Vec<String>,
    #[serde(rename = "DNSNames", deserialize_with = "null_as_default")]
    pub dns_names: Vec<String>,
    #[serde(flatten)]
    pub options: EndpointOptions,
}

/// The settings that a container was connected with. They are sent back unchanged when it is connected again.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointOptions {
    #[serde(rename = "IPAMConfig", skip_serializing_if = "Value::is_null")]
    pub addresses: Value,
    #[serde(rename = "Links", skip_serializing_if = "Value::is_null")]
    pub links: Value,
    #[serde(rename = "DriverOpts", skip_serializing_if = "Value::is_null")]
    pub driver_options: Value,
    #[serde(rename = "GwPriority", skip_serializing_if = "Value::is_null")]
    pub gateway_priority: Value,
    #[serde(rename = "MacAddress", skip_serializing_if = "String::is_empty")]
    #[serde(deserialize_with = "null_as_default")]
    pub mac_address: String,
}

/// A network as the engine has it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EngineNetwork {
    pub id: String,
    pub name: String,
    pub driver: String,
    pub attachable: bool,
    pub internal: bool,
    /// True if it only holds settings for other networks.
    pub config_only: bool,
    /// `None` before Docker 28.
    #[serde(rename = "EnableIPv4")]
    pub enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    pub enable_ipv6: bool,
    #[serde(deserialize_with = "null_as_default")]
    pub options: HashMap<String, String>,
    #[serde(deserialize_with = "null_as_default")]
    pub labels: HashMap<String, String>,
    /// Keyed by container ID. Lists of networks leave them out.
    #[serde(deserialize_with = "null_as_default")]
    pub containers: HashMap<String, ConnectedContainer>,
    #[serde(rename = "IPAM", deserialize_with = "null_as_default")]
    pub ipam: Ipam,
}

/// Chooses the map in which a network with this driver has `NETWORK_OPTION`.
pub fn cluster_id_holder<M>(driver: &str, options: M, labels: M) -> Option<M> {
    match driver {
        DRIVER => Some(options),
        MACVLAN_DRIVER => Some(labels),
        _ => None,
    }
}

impl EngineNetwork {
    /// The cluster's ID of this network.
    pub fn cluster_id(&self) -> Option<&str> {
        cluster_id_holder(&self.driver, &self.options, &self.labels)?.get(NETWORK_OPTION).map(String::as_str)
    }

    pub fn is_of_cluster(&self) -> bool {
        self.driver == DRIVER || self.cluster_id().is_some()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ConnectedContainer {
    #[serde(rename = "EndpointID")]
    pub endpoint_id: String,
    #[serde(rename = "Name")]
    pub name: String,
    /// With its prefix length.
    #[serde(rename = "IPv4Address")]
    pub ipv4_address: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Event {
    #[serde(rename = "Type")]
    pub kind: String,
    pub action: String,
    #[serde(deserialize_with = "null_as_default")]
    pub actor: Actor,
}

/// The object that an event is about.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Actor {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Attributes", deserialize_with = "null_as_default")]
    pub attributes: HashMap<String, String>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateNetwork {
    pub name: String,
    pub driver: String,
    pub internal: bool,
    pub attachable: bool,
    #[serde(rename = "EnableIPv4", skip_serializing_if = "Option::is_none")]
    pub enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    pub enable_ipv6: bool,
    #[serde(rename = "IPAM")]
    pub ipam: Ipam,
    pub options: HashMap<String, String>,
    pub labels: HashMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Ipam {
    pub driver: String,
    #[serde(deserialize_with = "null_as_default")]
    pub config: Vec<IpamConfig>,
    #[serde(deserialize_with = "null_as_default")]
    pub options: HashMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct IpamConfig {
    /// In CIDR format.
    pub subnet: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub gateway: String,
    #[serde(rename = "IPRange", skip_serializing_if = "String::is_empty")]
    pub ip_range: String,
    #[serde(skip_serializing_if = "HashMap::is_empty", deserialize_with = "null_as_default")]
    pub auxiliary_addresses: HashMap<String, String>,
}

/// The engine's response to a request for a new container.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CreatedContainer {
    pub id: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConnectContainer {
    pub container: String,
    pub endpoint_config: EndpointConfig,
}

#[derive(Debug, Serialize)]
pub struct EndpointConfig {
    #[serde(rename = "Aliases")]
    pub aliases: Vec<String>,
    #[serde(flatten)]
    pub options: EndpointOptions,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DisconnectContainer {
    pub container: String,
    /// Disconnects stopped containers too.
    pub force: bool,
}
