//! Builds the displayed lists from the model of the cluster and its traffic.

use crate::live::{Model, Rates};
use crate::render::event::EventObject;
use crate::render::finding::{FindingObject, all_clear};
use crate::render::image::short_image;
use crate::render::overview::{EndpointEntry, NetworkEntry, NodeEntry, OverviewObject, Rate, ServiceEntry};
use crate::render::service::ServiceRow;
use crate::render::sort::natural;
use crate::render::time::Time;
use crate::render::words;
use std::collections::{BTreeSet, HashMap};
use swarm_proto::v1;

/// All lists are sorted by name.
pub fn overview(model: &Model, rates: &Rates) -> OverviewObject {
    let mut endpoints: Vec<EndpointEntry> =
        model.endpoints.values().map(|endpoint| endpoint_entry(endpoint, model, rates)).collect();
    endpoints.sort_by(|a, b| natural(&a.name, &b.name).then_with(|| a.id.cmp(&b.id)));
    let of_nodes = sums(&endpoints, |entry| &entry.node_id);
    let of_services = sums(&endpoints, |entry| &entry.service_id);
    let of_networks = sums(&endpoints, |entry| &entry.network_id);
    let mut hosts: HashMap<&str, BTreeSet<&str>> = HashMap::new();
    for task in model.tasks.values() {
        hosts.entry(&task.service).or_default().insert(&task.node);
    }
    let mut nodes: Vec<NodeEntry> =
        model.nodes.values().map(|node| node_entry(node, model, &of_nodes)).collect();
    nodes.sort_by(|a, b| natural(&a.hostname, &b.hostname).then_with(|| a.id.cmp(&b.id)));
    let mut networks: Vec<NetworkEntry> =
        model.networks.values().map(|network| network_entry(network, &of_networks)).collect();
    networks.sort_by(|a, b| natural(&a.name, &b.name).then_with(|| a.id.cmp(&b.id)));
    let service = |service: &v1::Service| {
        let nodes = hosts.get(service.id.as_str()).map_or(0, BTreeSet::len);
        service_entry(service, model, nodes, &of_services)
    };
    let mut services: Vec<ServiceEntry> = model.services.iter().map(service).collect();
    services.sort_by(|a, b| natural(&a.name, &b.name));
    let quorum = model.cluster.quorum.clone().unwrap_or_default();
    let down = model.cluster.sites.iter().filter(|site| site.state() == v1::SiteState::Down);
    OverviewObject {
        source: model.source.clone(),
        leader: model.nodes.get(&quorum.leader).map(|node| node.hostname.clone()).unwrap_or_default(),
        managers: quorum.managers,
        reachable_managers: quorum.reachable,
        nodes,
        services,
        networks,
        endpoints,
        down_sites: down.map(|site| site.route.clone()).collect(),
        problems: FindingObject::all(model.cluster.findings.clone()),
        all_clear: all_clear(&model.cluster),
        events: model.events.iter().rev().cloned().map(EventObject::new).collect(),
    }
}

/// Totals over the endpoints of a node, a service or a network.
#[derive(Default)]
struct Sum<'a> {
    endpoints: usize,
    nodes: BTreeSet<&'a str>,
    per_second: Option<Rate>,
}

fn sums<'a>(
    endpoints: &'a [EndpointEntry],
    key: impl Fn(&'a EndpointEntry) -> &'a String,
) -> HashMap<&'a str, Sum<'a>> {
    let mut sums: HashMap<&str, Sum<'_>> = HashMap::new();
    for endpoint in endpoints {
        let sum = sums.entry(key(endpoint)).or_default();
        sum.endpoints += 1;
        sum.nodes.insert(&endpoint.node_id);
        if let Some(rate) = endpoint.per_second {
            sum.per_second = Some(sum.per_second.unwrap_or_default() + rate);
        }
    }
    sums
}

/// An object without endpoints has no sum, and its rate is zero. `None` means that no rate is known yet.
fn total_rate(sum: Option<&Sum<'_>>) -> Option<Rate> {
    match sum {
        Some(sum) => sum.per_second,
        None => Some(Rate::default()),
    }
}

fn endpoint_entry(endpoint: &v1::Endpoint, model: &Model, rates: &Rates) -> EndpointEntry {
    let node = model.nodes.get(&endpoint.node).map(|node| &node.hostname);
    let network =
        model.networks.get(&endpoint.network).and_then(|network| Some(&network.spec.as_ref()?.name));
    EndpointEntry {
        id: endpoint.id.clone(),
        name: endpoint.name.clone(),
        node: node.unwrap_or(&endpoint.node).clone(),
        node_id: endpoint.node.clone(),
        network: network.unwrap_or(&endpoint.network).clone(),
        network_id: endpoint.network.clone(),
        sandbox_id: endpoint.sandbox.clone(),
        // The sandbox of a task has the task's id.
        service_id: model.tasks.get(&endpoint.sandbox).map(|task| task.service.clone()).unwrap_or_default(),
        addresses: endpoint.addresses.clone(),
        mac_address: endpoint.mac.clone(),
        aliases: endpoint.aliases.clone(),
        ports: endpoint.ports.iter().map(words::port).collect(),
        created_at: Time(endpoint.created_ms),
        per_second: rates.of(&endpoint.node, &endpoint.id),
    }
}

fn node_entry(node: &v1::Node, model: &Model, sums: &HashMap<&str, Sum<'_>>) -> NodeEntry {
    let sum = sums.get(node.id.as_str());
    let role = match node.manager.as_ref().map(|manager| words::reachability(manager.reachability)) {
        Some("leader") => "leader",
        _ => words::role(node.role),
    };
    let labels = node.labels.iter().map(|(key, value)| format!("{key}={value}"));
    NodeEntry {
        id: node.id.clone(),
        hostname: node.hostname.clone(),
        status: words::node_state(node.status.as_ref().map_or(0, |status| status.state)).to_owned(),
        availability: words::availability(node.availability).to_owned(),
        role: role.to_owned(),
        addr: node.addr.clone(),
        problems: node.findings.len(),
        endpoints: sum.map_or(0, |sum| sum.endpoints),
        per_second: total_rate(sum),
        usage: model.usage.get(&node.id).cloned().unwrap_or_default(),
        labels: labels.collect::<Vec<_>>().join(" "),
    }
}

fn service_entry(
    service: &v1::Service,
    model: &Model,
    nodes: usize,
    sums: &HashMap<&str, Sum<'_>>,
) -> ServiceEntry {
    let sum = sums.get(service.id.as_str());
    let row = ServiceRow::new(service.clone());
    ServiceEntry {
        id: service.id.clone(),
        running: service.running,
        wanted: service.wanted,
        containers: row.containers(),
        is_job: row.is_job(),
        nodes,
        per_second: total_rate(sum),
        usage: model.usage.get(&service.id).cloned().unwrap_or_default(),
        name: row.name,
        image: short_image(&row.image),
    }
}

fn network_entry(network: &v1::Network, sums: &HashMap<&str, Sum<'_>>) -> NetworkEntry {
    let (spec, sum) = (network.spec.clone().unwrap_or_default(), sums.get(network.id.as_str()));
    NetworkEntry {
        id: network.id.clone(),
        name: spec.name,
        subnets: network.subnets.iter().map(|subnet| subnet.cidr.clone()).collect(),
        encrypted: spec.encrypted,
        nodes: sum.map_or(0, |sum| sum.nodes.len()),
        endpoints: sum.map_or(0, |sum| sum.endpoints),
        per_second: total_rate(sum),
    }
}
