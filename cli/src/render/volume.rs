//! The printed form of volume records, for `volume ls`.

use super::words::capital;
use super::{Row, View};
use serde::Serialize;
use swarm_proto::v1::{self, VolumeStatus};

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeRow {
    name: String,
    #[serde(rename = "NodeID")]
    node_id: String,
    /// The node's hostname.
    node: String,
    service: String,
    slot: u32,
    status: &'static str,
}

impl VolumeRow {
    pub fn new(volume: v1::Volume) -> Self {
        let status = match volume.status() {
            VolumeStatus::InUse => "in use",
            VolumeStatus::Unused => "unused",
            VolumeStatus::Reserved => "reserved",
            VolumeStatus::NodeDown => "node down",
            VolumeStatus::NodeGone => "node gone",
            VolumeStatus::Unspecified => "unknown",
        };
        let v1::Volume { name, service, slot, node, hostname, .. } = volume;
        Self { name, node_id: node, node: hostname, service, slot, status }
    }
}

impl View for VolumeRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for VolumeRow {
    const HEADERS: &'static [&'static str] = &["NAME", "NODE", "SERVICE", "SLOT", "STATUS"];

    fn cells(&self, _: bool) -> Vec<String> {
        let (name, node, service) = (self.name.clone(), self.node.clone(), self.service.clone());
        vec![name, node, service, self.slot.to_string(), capital(self.status)]
    }

    fn id(&self, _: bool) -> &str {
        &self.name
    }
}
