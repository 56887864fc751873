//! The printed form of sandboxes, for `ps` and `attach --tap`.

use super::pretty::Lines;
use super::words::{self, capital, short};
use super::{Row, View};
use serde::Serialize;
use swarm_model::rfc3339;
use swarm_proto::v1;

/// Longest command shown in a table, in characters.
const COMMAND_WIDTH: usize = 40;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SandboxRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// run, attached or tap.
    pub kind: String,
    /// Created, Running or Exited.
    pub status: String,
    /// 0 if no process runs.
    pub pid: i32,
    pub networks: Vec<String>,
    /// Without prefix lengths, in the order of the networks.
    pub addresses: Vec<String>,
    /// `*:8080->80/tcp` for a port that is published on every node. For a port published on this host only, an address replaces the `*`.
    pub ports: Vec<String>,
    pub command: Vec<String>,
    pub hostname: String,
    pub netns: String,
    pub created_at: String,
    pub endpoints: Vec<EndpointView>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EndpointView {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "NetworkID")]
    network_id: String,
    network: String,
    addresses: Vec<String>,
    mac_address: String,
    interface: String,
    aliases: Vec<String>,
    #[serde(rename = "MTU")]
    mtu: u32,
    /// ready, starting, unhealthy, paused or stopping.
    readiness: &'static str,
}

impl SandboxRow {
    pub fn new(sandbox: v1::Sandbox) -> Self {
        let endpoints = &sandbox.endpoints;
        let bare = |cidr: &String| cidr.split('/').next().unwrap_or_default().to_owned();
        Self {
            networks: endpoints.iter().map(|endpoint| endpoint.network_name.clone()).collect(),
            addresses: endpoints.iter().flat_map(|endpoint| endpoint.addresses.iter().map(bare)).collect(),
            ports: sandbox.publish.into_iter().map(words::publication).collect(),
            id: sandbox.id,
            name: sandbox.name,
            kind: words::sandbox_kind(sandbox.kind).to_owned(),
            status: capital(words::sandbox_state(sandbox.state)),
            pid: sandbox.pid,
            command: sandbox.command,
            hostname: sandbox.hostname,
            netns: sandbox.netns,
            created_at: rfc3339(sandbox.created_ms),
            endpoints: sandbox.endpoints.into_iter().map(endpoint).collect(),
        }
    }
}

fn endpoint(endpoint: v1::SandboxEndpoint) -> EndpointView {
    EndpointView {
        id: endpoint.id,
        network_id: endpoint.network,
        network: endpoint.network_name,
        addresses: endpoint.addresses,
        mac_address: endpoint.mac,
        interface: endpoint.ifname,
        aliases: endpoint.aliases,
        mtu: endpoint.mtu,
        readiness: words::readiness(endpoint.readiness),
    }
}

/// The settings to configure in the virtual machine behind a tap device.
pub fn tap(sandbox: &v1::Sandbox) -> String {
    let mut lines = Lines::default();
    lines.put("ID", &sandbox.id).put("Name", &sandbox.name);
    for endpoint in &sandbox.endpoints {
        lines.put("Network", &endpoint.network_name).put("Tap", &endpoint.ifname).put("MAC", &endpoint.mac);
        lines.put("Address", endpoint.addresses.join(", ")).put("MTU", endpoint.mtu);
        lines.put("Gateway", "none (the network has no router)");
    }
    lines.finish()
}

impl View for SandboxRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for SandboxRow {
    const HEADERS: &'static [&'static str] =
        &["SANDBOX ID", "NAME", "KIND", "STATUS", "PID", "NETWORKS", "ADDRESSES", "PORTS", "COMMAND"];

    fn cells(&self, full: bool) -> Vec<String> {
        let not_ready = self
            .endpoints
            .iter()
            .map(|endpoint| endpoint.readiness)
            .find(|readiness| *readiness != words::READY);
        let status = match not_ready {
            Some(readiness) => format!("{} ({readiness})", self.status),
            None => self.status.clone(),
        };
        let mut command = self.command.join(" ");
        if !full && command.chars().count() > COMMAND_WIDTH {
            command = command.chars().take(COMMAND_WIDTH).chain(['…']).collect();
        }
        vec![
            self.id(full).to_owned(),
            self.name.clone(),
            self.kind.clone(),
            status,
            if self.pid == 0 { String::new() } else { self.pid.to_string() },
            self.networks.join(","),
            self.addresses.join(","),
            self.ports.join(","),
            command,
        ]
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}
