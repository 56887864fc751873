//! The printed form of volume records and moves.

use super::backup::BackupState;
use super::pretty::Lines;
use super::words::{binary_size, capital};
use super::{Object, Row, View};
use serde::Serialize;
use swarm_proto::v1::{self, MoveStage, VolumeStatus};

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
    moving_to: String,
    size: String,
    /// `None` unless all files were counted.
    size_bytes: Option<u64>,
    backup: BackupState,
}

impl VolumeRow {
    pub fn new(volume: v1::Volume) -> Self {
        let status = status(&volume);
        let backup = BackupState::new(volume.backup.as_ref(), swarm_os::now_ms());
        let v1::Volume { name, service, slot, node, hostname, size, moving_to, .. } = volume;
        let size_bytes = size.filter(|size| !size.is_partial).map(|size| size.bytes);
        let size = size.map_or("-".into(), size_text);
        Self {
            name,
            node_id: node,
            node: hostname,
            service,
            slot,
            status,
            moving_to,
            size,
            size_bytes,
            backup,
        }
    }
}

pub fn status(volume: &v1::Volume) -> &'static str {
    match volume.status() {
        VolumeStatus::InUse => "in use",
        VolumeStatus::Unused => "unused",
        VolumeStatus::Reserved => "reserved",
        VolumeStatus::NodeDown => "node down",
        VolumeStatus::NodeGone => "node gone",
        VolumeStatus::Moving => "moving",
        VolumeStatus::Outdated => "outdated",
        VolumeStatus::Missing => "missing",
        VolumeStatus::Restoring => "restoring",
        VolumeStatus::Unspecified => "unknown",
    }
}

impl View for VolumeRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for VolumeRow {
    const HEADERS: &'static [&'static str] =
        &["NAME", "NODE", "SIZE", "SERVICE", "SLOT", "STATUS", "BACKUP", "VERIFIED"];

    fn cells(&self, _: bool) -> Vec<String> {
        let (service, slot) = match self.service.as_str() {
            "" => ("-".to_owned(), "-".to_owned()),
            service if self.slot == 0 => (service.to_owned(), "-".to_owned()),
            service => (service.to_owned(), self.slot.to_string()),
        };
        let status = match self.moving_to.as_str() {
            "" => capital(self.status),
            target => format!("Moving to {target}"),
        };
        vec![
            self.name.clone(),
            self.node.clone(),
            self.size.clone(),
            service,
            slot,
            status,
            self.backup.text.clone(),
            self.backup.verified_text.clone(),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.name
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeObject {
    name: String,
    /// Always `local`, because the cluster does not track the volumes of plugins.
    driver: &'static str,
    /// The rows of `volume ls` that have this name.
    locations: Vec<VolumeRow>,
}

impl VolumeObject {
    pub fn new(name: &str, records: Vec<v1::Volume>) -> Self {
        let locations = records.into_iter().map(VolumeRow::new).collect();
        Self { name: name.to_owned(), driver: "local", locations }
    }
}

impl View for VolumeObject {
    fn example() -> Self {
        Self::default()
    }
}

impl Object for VolumeObject {
    fn id(&self) -> &str {
        &self.name
    }

    fn pretty(&self) -> String {
        let mut lines = Lines::default();
        lines.put("Name", &self.name).put("Driver", self.driver);
        for location in &self.locations {
            lines.heading("Location").indented(1, "Node", &location.node);
            lines.indented(1, "Node ID", &location.node_id).indented(1, "Service", &location.service);
            if location.slot > 0 {
                lines.indented(1, "Slot", location.slot);
            }
            lines.indented(1, "Status", capital(location.status));
            lines.indented(1, "Moving to", &location.moving_to).indented(1, "Size", &location.size);
            lines.indented(1, "Backup", &location.backup.text).indented(
                1,
                "Backup error",
                &location.backup.error,
            );
            if location.backup.status != "off" {
                lines.indented(1, "Verified", &location.backup.verified_text);
            }
        }
        lines.finish()
    }
}

fn size_text(size: v1::VolumeSize) -> String {
    format!("{}{}", if size.is_partial { ">" } else { "" }, binary_size(size.bytes))
}

/// Follows "Moving" or "Would move".
pub fn move_plan(v1::MoveProgress { volumes, services, from, to, size, .. }: &v1::MoveProgress) -> String {
    let size = size.map(|size| format!(" ({})", size_text(size))).unwrap_or_default();
    let stops = if services.is_empty() {
        String::new()
    } else {
        format!(", which stops {} during the copy", services.join(", "))
    };
    format!("{}{size} from {from} to {to}{stops}.", volumes.join(", "))
}

pub fn move_stage(progress: &v1::MoveProgress) -> String {
    let v1::MoveProgress { from, to, attempt, copied_bytes, .. } = progress;
    match progress.stage() {
        MoveStage::Preparing => format!("preparing {to}"),
        MoveStage::Stopping => format!("stopping tasks on {from}"),
        MoveStage::Copying if *copied_bytes > 0 => format!("copied {}", binary_size(*copied_bytes)),
        MoveStage::Copying if *attempt > 1 && progress.return_reason.is_empty() => {
            format!("copying again after an interruption (attempt {attempt})")
        }
        MoveStage::Copying => "copying".into(),
        MoveStage::Starting => format!("verified; starting tasks on {to}"),
    }
}
