//! The lists that can be shown: their entries, filters and sort orders.

use crate::render::Object;
use crate::render::event::EventObject;
use crate::render::finding::FindingObject;
use crate::render::overview::{
    Column, ColumnKind, EndpointEntry, Entry, NetworkEntry, NodeEntry, OverviewObject, Rate, ServiceEntry,
    column,
};
use crate::render::usage::Usage;
use std::borrow::Cow;
use std::cmp::Reverse;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum List {
    #[default]
    Nodes,
    Services,
    Networks,
    Endpoints,
    Problems,
    Events,
}

/// The sort order. Entries with problems come first, then those with the largest value. `Name` sorts by name alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    #[default]
    Traffic,
    Packets,
    Drops,
    Name,
    Cpu,
    Memory,
}

/// Which entries of a list are shown.
#[derive(Debug, Default)]
pub struct Query {
    pub list: List,
    /// Only the endpoints of this node, network or service, by its id.
    pub of: Option<String>,
    /// Words that must all occur.
    pub filter: String,
    pub order: Order,
}

#[derive(Debug, Clone, Copy)]
pub enum Item<'a> {
    Node(&'a NodeEntry),
    Service(&'a ServiceEntry),
    Network(&'a NetworkEntry),
    Endpoint(&'a EndpointEntry),
    Problem(&'a FindingObject),
    Event(&'a EventObject),
}

impl List {
    pub const ALL: [Self; 6] =
        [Self::Nodes, Self::Services, Self::Networks, Self::Endpoints, Self::Problems, Self::Events];

    pub fn name(self) -> &'static str {
        match self {
            Self::Nodes => "Nodes",
            Self::Services => "Services",
            Self::Networks => "Networks",
            Self::Endpoints => "Endpoints",
            Self::Problems => "Problems",
            Self::Events => "Events",
        }
    }

    pub fn columns(self) -> &'static [Column] {
        const PROBLEM: &[Column] =
            &[column("SEVERITY", 8, ColumnKind::Word), column("PROBLEM", 20, ColumnKind::Text)];
        const EVENT: &[Column] = &[column("EVENT", 20, ColumnKind::Text)];
        match self {
            Self::Nodes => NodeEntry::COLUMNS,
            Self::Services => ServiceEntry::COLUMNS,
            Self::Networks => NetworkEntry::COLUMNS,
            Self::Endpoints => EndpointEntry::COLUMNS,
            Self::Problems => PROBLEM,
            Self::Events => EVENT,
        }
    }

    pub fn has_usage(self) -> bool {
        matches!(self, Self::Nodes | Self::Services)
    }

    /// True if its entries have traffic, and so can be sorted.
    pub fn has_traffic(self) -> bool {
        matches!(self, Self::Nodes | Self::Services | Self::Networks | Self::Endpoints)
    }
}

impl Order {
    pub fn applies_to(self, list: List) -> bool {
        list.has_usage() || !matches!(self, Self::Cpu | Self::Memory)
    }

    pub fn next(self, list: List) -> Self {
        match self {
            Self::Traffic => Self::Packets,
            Self::Packets => Self::Drops,
            Self::Drops => Self::Name,
            Self::Name if list.has_usage() => Self::Cpu,
            Self::Cpu => Self::Memory,
            Self::Name | Self::Memory => Self::Traffic,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Traffic => "traffic",
            Self::Packets => "packets",
            Self::Drops => "drops",
            Self::Name => "name",
            Self::Cpu => "CPU",
            Self::Memory => "memory",
        }
    }

    fn key(self, item: Item<'_>) -> Option<u64> {
        let rate = item.per_second();
        match self {
            Self::Traffic => rate.map(Rate::bytes),
            Self::Packets => rate.map(Rate::packets),
            Self::Drops => rate.map(|rate| rate.dropped),
            Self::Name => None,
            Self::Cpu => item.usage()?.cpu_percent.map(|percent| (percent * 100.0) as u64),
            Self::Memory => item.usage()?.memory_bytes,
        }
    }
}

impl Query {
    /// Entries with equal traffic stay in the order of their names.
    pub fn items<'a>(&self, overview: &'a OverviewObject) -> Vec<Item<'a>> {
        let belongs_to_owner = |endpoint: &&EndpointEntry| match &self.of {
            Some(id) => [&endpoint.node_id, &endpoint.network_id, &endpoint.service_id].contains(&id),
            None => true,
        };
        let mut items: Vec<Item<'_>> = match self.list {
            List::Nodes => overview.nodes.iter().map(Item::Node).collect(),
            List::Services => overview.services.iter().map(Item::Service).collect(),
            List::Networks => overview.networks.iter().map(Item::Network).collect(),
            List::Endpoints => {
                overview.endpoints.iter().filter(belongs_to_owner).map(Item::Endpoint).collect()
            }
            List::Problems => overview.problems.iter().map(Item::Problem).collect(),
            List::Events => overview.events.iter().map(Item::Event).collect(),
        };
        let filter = self.filter.to_lowercase();
        if !filter.trim().is_empty() {
            items.retain(|item| {
                let text = item.search_text().to_lowercase();
                filter.split_whitespace().all(|word| text.contains(word))
            });
        }
        // The overview is already sorted by name, its problems by severity and its events by time.
        if self.list.has_traffic() && self.order != Order::Name {
            items.sort_by_key(|item| (item.condition(), Reverse(self.order.key(*item))));
        }
        items
    }
}

/// The worst comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    Broken,
    AtRisk,
    /// Nothing is known to be wrong.
    Well,
}

impl<'a> Item<'a> {
    /// Stays the same while the entry changes.
    pub fn id(self) -> Cow<'a, str> {
        match self {
            Self::Node(node) => node.id.as_str().into(),
            Self::Service(service) => service.id.as_str().into(),
            Self::Network(network) => network.id.as_str().into(),
            Self::Endpoint(endpoint) => endpoint.id.as_str().into(),
            Self::Problem(problem) => problem.what.as_str().into(),
            Self::Event(event) => event.pretty().into(),
        }
    }

    pub fn cells(self) -> Vec<String> {
        match self {
            Self::Node(node) => node.cells(),
            Self::Service(service) => service.cells(),
            Self::Network(network) => network.cells(),
            Self::Endpoint(endpoint) => endpoint.cells(),
            Self::Problem(problem) => vec![problem.severity.clone(), problem.what.clone()],
            Self::Event(event) => vec![event.sentence()],
        }
    }

    /// The entry in full. `None` for nodes, services and networks, which open to a list of their endpoints instead.
    pub fn details(self) -> Option<String> {
        match self {
            Self::Node(_) | Self::Service(_) | Self::Network(_) => None,
            Self::Endpoint(endpoint) => Some(endpoint.details()),
            Self::Problem(problem) => Some(problem.pretty()),
            Self::Event(event) => Some(format!("{}\n\n{}", event.sentence(), event.pretty())),
        }
    }

    pub fn per_second(self) -> Option<Rate> {
        match self {
            Self::Node(node) => node.per_second,
            Self::Service(service) => service.per_second,
            Self::Network(network) => network.per_second,
            Self::Endpoint(endpoint) => endpoint.per_second,
            Self::Problem(_) | Self::Event(_) => None,
        }
    }

    fn usage(self) -> Option<&'a Usage> {
        match self {
            Self::Node(node) => Some(&node.usage),
            Self::Service(service) => Some(&service.usage),
            Self::Network(_) | Self::Endpoint(_) | Self::Problem(_) | Self::Event(_) => None,
        }
    }

    pub fn condition(self) -> Condition {
        match self {
            Self::Node(node) if node.status == "down" => Condition::Broken,
            Self::Node(node) if node.problems > 0 || node.status == "unknown" => Condition::AtRisk,
            // A completed job has no container left.
            Self::Service(service) if service.is_job => Condition::Well,
            Self::Service(service) if service.running >= service.wanted => Condition::Well,
            Self::Service(service) if service.running == 0 => Condition::Broken,
            Self::Service(_) => Condition::AtRisk,
            Self::Problem(problem) if problem.severity == "broken" => Condition::Broken,
            Self::Problem(_) => Condition::AtRisk,
            _ => Condition::Well,
        }
    }

    /// Names, ids, addresses, labels and states.
    fn search_text(self) -> String {
        match self {
            Self::Node(node) => {
                let words = [
                    &node.hostname,
                    &node.id,
                    &node.status,
                    &node.availability,
                    &node.role,
                    &node.addr,
                    &node.labels,
                ];
                words.map(String::as_str).join(" ")
            }
            Self::Service(service) => [service.name.as_str(), &service.id, &service.image].join(" "),
            Self::Network(network) => {
                let encrypted = if network.encrypted { "encrypted" } else { "" };
                [network.name.as_str(), &network.id, encrypted, &network.subnets.join(" ")].join(" ")
            }
            Self::Endpoint(endpoint) => {
                let fields = [
                    &endpoint.name,
                    &endpoint.node,
                    &endpoint.network,
                    &endpoint.id,
                    &endpoint.sandbox_id,
                    &endpoint.mac_address,
                ];
                let words = fields
                    .into_iter()
                    .chain(&endpoint.addresses)
                    .chain(&endpoint.aliases)
                    .chain(&endpoint.ports);
                words.map(String::as_str).collect::<Vec<_>>().join(" ")
            }
            Self::Problem(problem) => problem.pretty(),
            Self::Event(event) => format!("{} {}", event.sentence(), event.pretty()),
        }
    }
}
