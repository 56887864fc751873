//! The fields of netavark's requests that this plugin uses.

use crate::container::{AttachmentRequest, Container, one_per_family};
use crate::daemon::SOCKET;
use crate::ports::{self, Mapping};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use swarm_model::{MacAddr, NETAVARK_OWNER};

/// The request of `setup` and `teardown`.
#[derive(Debug, Deserialize)]
pub struct NetworkRequest {
    container_id: String,
    container_name: String,
    #[serde(default)]
    port_mappings: Option<Vec<Mapping>>,
    pub network: Network,
    pub network_options: PerNetwork,
}

#[derive(Debug, Deserialize)]
pub struct Network {
    pub name: String,
    #[serde(default)]
    options: Option<Options>,
}

#[derive(Debug, Deserialize)]
pub struct PerNetwork {
    pub interface_name: String,
    #[serde(default)]
    aliases: Option<Vec<String>>,
    #[serde(default)]
    static_ips: Option<Vec<IpAddr>>,
    #[serde(default)]
    static_mac: Option<String>,
}

#[derive(Debug, Deserialize)]
pub struct Subnet {}

/// Options of `podman network create --opt KEY=VALUE`.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Options {
    /// The network's name in the cluster, if it differs from Podman's.
    pub network: Option<String>,
    pub socket: Option<PathBuf>,
    #[serde(flatten)]
    others: BTreeMap<String, String>,
}

impl Options {
    pub fn check(&self) -> Result<(), String> {
        match self.others.keys().next() {
            None => Ok(()),
            Some(other) => Err(format!("unknown option {other:?}; use `network=NAME` or `socket=PATH`")),
        }
    }
}

impl NetworkRequest {
    pub fn container(&self) -> Container {
        Container::new(NETAVARK_OWNER, &self.container_id, Some(&self.container_name), None)
    }

    pub fn socket(&self) -> &Path {
        self.network
            .options
            .as_ref()
            .and_then(|options| options.socket.as_deref())
            .unwrap_or(Path::new(SOCKET))
    }

    pub fn attachment_request(&self) -> Result<AttachmentRequest, String> {
        let options = &self.network_options;
        let named = self.network.options.as_ref().and_then(|options| options.network.clone());
        let ips = one_per_family(options.static_ips.as_deref().unwrap_or_default())?;
        let mac = options.static_mac.as_deref().filter(|mac| !mac.is_empty());
        Ok(AttachmentRequest {
            network: named.unwrap_or_else(|| self.network.name.clone()),
            ifname: options.interface_name.clone(),
            ips,
            mac: mac.map(|mac| mac.parse::<MacAddr>().map_err(|e| e.to_string())).transpose()?,
            aliases: options.aliases.clone().unwrap_or_default(),
            ports: ports::publications(self.port_mappings.as_deref().unwrap_or_default())?,
            configuration: String::new(),
            is_exposed: false,
        })
    }
}
