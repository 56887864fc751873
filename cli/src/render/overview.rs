//! The printed form of the whole cluster with its traffic, for `top`.

use super::event::EventObject;
use super::finding::FindingObject;
use super::pretty::Lines;
use super::time::Time;
use super::usage::Usage;
use super::{Object, View, plain, table};
use serde::Serialize;
use std::ops::Add;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct OverviewObject {
    /// The host or manager that responded.
    pub source: String,
    /// The leader's host name; empty if there is none.
    pub leader: String,
    pub managers: u32,
    pub reachable_managers: u32,
    pub nodes: Vec<NodeEntry>,
    pub networks: Vec<NetworkEntry>,
    pub endpoints: Vec<EndpointEntry>,
    pub services: Vec<ServiceEntry>,
    /// Each with its host and path.
    pub down_sites: Vec<String>,
    /// The findings, the worst first.
    pub problems: Vec<FindingObject>,
    /// Replaces an empty list of problems on the screen.
    #[serde(skip)]
    pub all_clear: String,
    /// Newest first. A snapshot has none.
    #[serde(skip)]
    pub events: Vec<EventObject>,
}

/// Traffic in one second, rounded up. "In" is what endpoints receive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rate {
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub packets_in: u64,
    pub packets_out: u64,
    pub dropped: u64,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeEntry {
    #[serde(rename = "ID")]
    pub id: String,
    pub hostname: String,
    /// ready, unknown, down, pending or disconnected.
    pub status: String,
    pub availability: String,
    /// leader, manager or worker.
    pub role: String,
    pub addr: String,
    /// Number of problems that `swarmctl doctor` explains.
    pub problems: usize,
    pub endpoints: usize,
    /// `null` if the node does not respond.
    pub per_second: Option<Rate>,
    /// The total of its tasks.
    pub usage: Usage,
    /// The node's labels. The filter searches them.
    #[serde(skip)]
    pub labels: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkEntry {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub subnets: Vec<String>,
    pub encrypted: bool,
    /// Number of nodes with endpoints on it.
    pub nodes: usize,
    pub endpoints: usize,
    pub per_second: Option<Rate>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceEntry {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub running: u32,
    pub wanted: u32,
    /// As in `2/3`, or `1/1 completed` for a job.
    pub containers: String,
    #[serde(skip)]
    pub is_job: bool,
    pub image: String,
    /// Number of nodes that run it.
    pub nodes: usize,
    pub usage: Usage,
    /// The sum of the traffic of its endpoints.
    pub per_second: Option<Rate>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EndpointEntry {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub node: String,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub network: String,
    #[serde(rename = "NetworkID")]
    pub network_id: String,
    #[serde(rename = "SandboxID")]
    pub sandbox_id: String,
    /// Empty if it belongs to no service.
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub addresses: Vec<String>,
    pub mac_address: String,
    pub aliases: Vec<String>,
    pub ports: Vec<String>,
    pub created_at: Time,
    pub per_second: Option<Rate>,
}

/// A column of a list.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    pub title: &'static str,
    /// The width in a narrow terminal.
    pub width: u16,
    pub kind: ColumnKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnKind {
    /// Gets wider if there is space.
    Name,
    /// Gets all the space that is left.
    Text,
    Word,
    Number,
}

pub const fn column(title: &'static str, width: u16, kind: ColumnKind) -> Column {
    Column { title, width, kind }
}

const CPU: Column = column("CPU", 7, ColumnKind::Number);
const MEMORY: Column = column("MEMORY", 8, ColumnKind::Number);
const IN: Column = column("IN/S", 6, ColumnKind::Number);
const OUT: Column = column("OUT/S", 6, ColumnKind::Number);
const PACKETS: Column = column("PACKETS", 7, ColumnKind::Number);
const DROPS: Column = column("DROPS", 5, ColumnKind::Number);

/// A line of a list. All lists have the same four columns for traffic.
pub trait Entry {
    const COLUMNS: &'static [Column];
    fn cells(&self) -> Vec<String>;
}

impl Entry for NodeEntry {
    const COLUMNS: &'static [Column] = &[
        column("NODE", 12, ColumnKind::Name),
        column("STATE", 7, ColumnKind::Word),
        column("ROLE", 7, ColumnKind::Word),
        column("PROBLEMS", 8, ColumnKind::Number),
        column("ENDPOINTS", 9, ColumnKind::Number),
        IN,
        OUT,
        PACKETS,
        DROPS,
        CPU,
        MEMORY,
    ];

    fn cells(&self) -> Vec<String> {
        let state = match (self.status.as_str(), self.availability.as_str()) {
            ("ready", "drain") => "drained",
            ("ready", "pause") => "paused",
            (state, _) => state,
        };
        let cells = vec![
            self.hostname.clone(),
            state.to_owned(),
            self.role.clone(),
            self.problems.to_string(),
            self.endpoints.to_string(),
        ];
        let [cpu, memory, _] = self.usage.cells();
        [with_traffic(cells, self.per_second), vec![cpu, memory]].concat()
    }
}

impl Entry for NetworkEntry {
    const COLUMNS: &'static [Column] = &[
        column("NETWORK", 12, ColumnKind::Name),
        column("SUBNET", 15, ColumnKind::Name),
        column("NODES", 5, ColumnKind::Number),
        column("ENDPOINTS", 9, ColumnKind::Number),
        IN,
        OUT,
        PACKETS,
        DROPS,
    ];

    fn cells(&self) -> Vec<String> {
        let cells = vec![
            self.name.clone(),
            self.subnets.join(" "),
            self.nodes.to_string(),
            self.endpoints.to_string(),
        ];
        with_traffic(cells, self.per_second)
    }
}

impl Entry for ServiceEntry {
    const COLUMNS: &'static [Column] = &[
        column("SERVICE", 12, ColumnKind::Name),
        column("CONTAINERS", 10, ColumnKind::Word),
        column("NODES", 5, ColumnKind::Number),
        column("IMAGE", 12, ColumnKind::Name),
        CPU,
        MEMORY,
        column("LIMIT", 5, ColumnKind::Number),
        IN,
        OUT,
        PACKETS,
        DROPS,
    ];

    fn cells(&self) -> Vec<String> {
        let cells =
            vec![self.name.clone(), self.containers.clone(), self.nodes.to_string(), self.image.clone()];
        with_traffic([cells, self.usage.cells().to_vec()].concat(), self.per_second)
    }
}

impl Entry for EndpointEntry {
    const COLUMNS: &'static [Column] = &[
        column("ENDPOINT", 12, ColumnKind::Name),
        column("NETWORK", 10, ColumnKind::Name),
        column("NODE", 8, ColumnKind::Name),
        column("ADDRESS", 15, ColumnKind::Name),
        IN,
        OUT,
        PACKETS,
        DROPS,
    ];

    fn cells(&self) -> Vec<String> {
        let without_prefix = |address: &String| address.split('/').next().unwrap_or_default().to_owned();
        let address = self.addresses.first().map(without_prefix).unwrap_or_default();
        with_traffic(
            vec![self.name.clone(), self.network.clone(), self.node.clone(), address],
            self.per_second,
        )
    }
}

fn with_traffic(mut cells: Vec<String>, rate: Option<Rate>) -> Vec<String> {
    match rate {
        Some(rate) => cells.extend([rate.bytes_in, rate.bytes_out, rate.packets(), rate.dropped].map(short)),
        None => cells.extend(["-", "-", "-", "-"].map(str::to_owned)),
    }
    cells
}

impl Rate {
    pub fn bytes(self) -> u64 {
        self.bytes_in.saturating_add(self.bytes_out)
    }

    pub fn packets(self) -> u64 {
        self.packets_in.saturating_add(self.packets_out)
    }
}

impl Add for Rate {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes_in: self.bytes_in.saturating_add(other.bytes_in),
            bytes_out: self.bytes_out.saturating_add(other.bytes_out),
            packets_in: self.packets_in.saturating_add(other.packets_in),
            packets_out: self.packets_out.saturating_add(other.packets_out),
            dropped: self.dropped.saturating_add(other.dropped),
        }
    }
}

/// A number in at most five characters: `999`, `1.2k`, `340M`.
pub fn short(number: u64) -> String {
    if number < 1000 {
        return number.to_string();
    }
    let mut tenths = number / 100;
    let mut unit = "k";
    for larger in ["M", "G", "T", "P", "E"] {
        if tenths / 10 < 1000 {
            break;
        }
        tenths /= 1000;
        unit = larger;
    }
    let (whole, decimal) = (tenths / 10, tenths % 10);
    if whole < 10 { format!("{whole}.{decimal}{unit}") } else { format!("{whole}{unit}") }
}

impl EndpointEntry {
    /// Formats the details as key-value lines.
    pub fn details(&self) -> String {
        let mut lines = Lines::default();
        lines.put("Endpoint", &self.name).put("ID", &self.id).put("Node", &self.node);
        lines.put("Network", &self.network).put("Addresses", self.addresses.join(", "));
        lines.put("MAC address", &self.mac_address).put("Aliases", self.aliases.join(", "));
        lines.put("Published", self.ports.join(", ")).put("Sandbox", &self.sandbox_id);
        lines.put("Created", self.created_at.in_full());
        let Some(rate) = self.per_second else {
            return lines.put("Traffic", "unknown (the node is not responding)").finish();
        };
        lines.heading("Per second");
        let traffic = |bytes, packets| format!("{}B in {} packets", short(bytes), short(packets));
        lines.indented(1, "Received", traffic(rate.bytes_in, rate.packets_in));
        lines.indented(1, "Sent", traffic(rate.bytes_out, rate.packets_out));
        lines.indented(1, "Dropped", format!("{} packets", short(rate.dropped))).finish()
    }
}

impl OverviewObject {
    /// The cluster in one line.
    pub fn summary(&self) -> String {
        let count = |number: usize, noun: &str| {
            let plural = if number == 1 { "" } else { "s" };
            format!("{number} {noun}{plural}")
        };
        // A disconnected node has left the cluster, so it is not counted as "not ready".
        let is_not_ready = |node: &&NodeEntry| !["ready", "disconnected"].contains(&node.status.as_str());
        let not_ready = match self.nodes.iter().filter(is_not_ready).count() {
            0 => String::new(),
            not_ready => format!(" ({not_ready} not ready)"),
        };
        let leader = match self.leader.as_str() {
            "" => "no leader".to_owned(),
            name => format!("leader {name}"),
        };
        plain::line(&format!(
            "{}{not_ready}, {}, {}; {} of {} managers, {leader}",
            count(self.nodes.len(), "node"),
            count(self.networks.len(), "network"),
            count(self.endpoints.len(), "endpoint"),
            self.reachable_managers,
            self.managers,
        ))
    }
}

impl View for OverviewObject {
    fn example() -> Self {
        let per_second = Some(Rate::default());
        Self {
            nodes: vec![NodeEntry { per_second, ..NodeEntry::default() }],
            networks: vec![NetworkEntry { per_second, ..NetworkEntry::default() }],
            endpoints: vec![EndpointEntry { per_second, ..EndpointEntry::default() }],
            services: vec![ServiceEntry { per_second, ..ServiceEntry::default() }],
            problems: vec![FindingObject::default()],
            ..Self::default()
        }
    }
}

impl OverviewObject {
    /// `None` if no site is down.
    pub fn outage(&self) -> Option<String> {
        (!self.down_sites.is_empty())
            .then(|| plain::line(&format!("Down: {}", swarm_model::some_of(&self.down_sites))))
    }
}

impl Object for OverviewObject {
    fn id(&self) -> &str {
        &self.source
    }

    fn pretty(&self) -> String {
        let mut parts = vec![self.summary() + "\n"];
        parts.extend(self.outage().map(|line| line + "\n"));
        parts.extend(self.problems.iter().map(Object::pretty));
        let lists = [grid(&self.nodes), grid(&self.services), grid(&self.networks), grid(&self.endpoints)];
        parts.extend(lists.into_iter().flatten());
        parts.join("\n")
    }
}

/// `None` if there are no entries.
fn grid<E: Entry>(entries: &[E]) -> Option<String> {
    let titles: Vec<&str> = E::COLUMNS.iter().map(|column| column.title).collect();
    (!entries.is_empty()).then(|| table::grid(&titles, entries.iter().map(Entry::cells)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_fit_into_five_characters() {
        let expected = [
            (0, "0"),
            (999, "999"),
            (1_000, "1.0k"),
            (9_999, "9.9k"),
            (10_000, "10k"),
            (999_999, "999k"),
            (1_500_000, "1.5M"),
            (u64::MAX, "18E"),
        ];
        for (number, text) in expected {
            assert_eq!(short(number), text);
        }
    }
}
