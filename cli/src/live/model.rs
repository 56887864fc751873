//! Holds the state of the cluster as last read, and finds what has changed since.
//!
//! The page of `swarmctl ui` gets everything once and then only changes. Its JSON has the names that `--format json` has elsewhere.

use super::hosts::HostUsages;
use super::sites::{SiteObject, SiteTraffic};
use crate::render::event::EventObject;
use crate::render::event_sentence::EventSentence;
use crate::render::finding::all_clear;
use crate::render::gates::is_canary;
use crate::render::image::short_image;
use crate::render::info::InfoObject;
use crate::render::job::JobRow;
use crate::render::network::NetworkObject;
use crate::render::node::NodeObject;
use crate::render::release::ReleaseRow;
use crate::render::service::{ServiceRow, TaskRow};
use crate::render::sort::natural;
use crate::render::usage::Usage;
use crate::render::volume::VolumeRow;
use crate::render::words;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use swarm_model::rfc3339;
use swarm_proto::v1;

/// The last events are kept for pages that are opened later. Events of endpoints are frequent, so the limit applies to them separately.
const KEPT_EVENTS: usize = 200;

/// Whether the model is current.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "State", content = "Reason", rename_all = "lowercase")]
pub enum Link {
    #[default]
    Live,
    /// A request takes unusually long.
    Slow,
    /// The managers have no quorum, or the responding manager is lagging behind.
    Stale,
    Lost(String),
}

/// Nodes, networks and endpoints are keyed by ID.
#[derive(Default)]
pub struct Model {
    /// The host or manager that responds.
    pub source: String,
    pub link: Link,
    pub cluster: v1::GetClusterResponse,
    pub nodes: BTreeMap<String, v1::Node>,
    pub networks: BTreeMap<String, v1::Network>,
    pub endpoints: BTreeMap<String, v1::Endpoint>,
    pub services: Vec<v1::Service>,
    /// The tasks that run or should run.
    pub tasks: BTreeMap<String, v1::Task>,
    volumes: Vec<v1::Volume>,
    /// Oldest first.
    pub events: VecDeque<v1::ClusterEvent>,
    /// The follower also requests the events from before it connected.
    pub wants_history: bool,
    traffic: Traffic,
    /// By the ID of a task, service or node.
    pub usage: BTreeMap<String, Usage>,
    /// By the name of a stack, oldest first.
    releases: BTreeMap<String, Vec<v1::Release>>,
    site_traffic: SiteTraffic,
    host_usages: HostUsages,
}

/// Bytes per second received and sent, by endpoint ID. Idle endpoints are omitted.
pub type Traffic = BTreeMap<String, [u64; 2]>;

/// Changes of a model. What has not changed is left out. In the maps, `None` stands for a removed object.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Patch {
    /// This patch is the whole model. It replaces everything that the page had.
    #[serde(skip_serializing_if = "is_false")]
    whole: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<Link>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterObject>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    nodes: BTreeMap<String, Option<NodeObject>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    networks: BTreeMap<String, Option<NetworkObject>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    endpoints: BTreeMap<String, Option<EndpointObject>>,
    /// All services, if one of them or one of their containers has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    services: Option<Vec<ServiceObject>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    events: Vec<DescribedEvent>,
    /// The traffic of all endpoints, if it has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    traffic: Option<Traffic>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<BTreeMap<String, Usage>>,
    /// The releases of all stacks, if one has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    releases: Option<BTreeMap<String, Vec<ReleaseRow>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    volumes: Option<Vec<VolumeRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    site_traffic: Option<SiteTraffic>,
    #[serde(skip_serializing_if = "Option::is_none")]
    host_usages: Option<HostUsages>,
}

fn is_false(value: &bool) -> bool {
    !value
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ClusterObject {
    #[serde(flatten)]
    info: InfoObject,
    /// When the root CA expires; empty if its certificate cannot be read.
    root_expires_at: String,
    /// Replaces an empty list of problems.
    all_clear: String,
    is_all_checked: bool,
    /// How long the certificates of nodes are valid.
    certificate_lifetime_ms: u64,
    key_rotation_ms: Option<u64>,
    sites: Vec<SiteObject>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct DescribedEvent {
    #[serde(flatten)]
    event: EventObject,
    sentence: EventSentence,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct EndpointObject {
    name: String,
    #[serde(rename = "NodeID")]
    node: String,
    #[serde(rename = "NetworkID")]
    network: String,
    #[serde(rename = "SandboxID")]
    sandbox: String,
    addresses: Vec<String>,
    mac_address: String,
    aliases: Vec<String>,
    ports: Vec<String>,
    virtual_addresses: BTreeMap<String, String>,
    created_at: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceObject {
    #[serde(flatten)]
    service: ServiceRow,
    #[serde(rename = "URLs")]
    urls: Vec<String>,
    tasks: Vec<TaskRow>,
    job: Option<JobRow>,
}

impl Model {
    pub fn new(source: String) -> Self {
        Self { source, ..Self::default() }
    }

    pub fn with_history(self) -> Self {
        Self { wants_history: true, ..self }
    }

    /// Everything, for a page that has just been opened.
    pub fn snapshot(&self) -> Patch {
        Patch {
            whole: true,
            source: Some(self.source.clone()),
            link: Some(self.link.clone()),
            cluster: Some(cluster_object(&self.cluster)),
            nodes: all(&self.nodes, node_object),
            networks: all(&self.networks, network_object),
            endpoints: all(&self.endpoints, endpoint_object),
            services: Some(self.service_objects()),
            events: self.events.iter().cloned().map(described_event).collect(),
            traffic: Some(self.traffic.clone()),
            usage: Some(self.usage.clone()),
            releases: Some(self.release_rows()),
            volumes: Some(self.volume_rows()),
            site_traffic: Some(self.site_traffic.clone()),
            host_usages: Some(self.host_usages.clone()),
        }
    }

    pub fn set_link(&mut self, link: Link) -> Option<Patch> {
        let changed = self.link != link;
        self.link = link;
        changed.then(|| Patch { link: Some(self.link.clone()), ..Patch::default() })
    }

    pub fn set_cluster(&mut self, cluster: v1::GetClusterResponse) -> Option<Patch> {
        // Raft's applied index is zeroed: the page does not show it, and it would cause a patch after every change of the cluster.
        let quorum = cluster.quorum.map(|quorum| v1::Quorum { applied: 0, ..quorum });
        let cluster = v1::GetClusterResponse { quorum, ..cluster };
        let changed = self.cluster != cluster;
        self.cluster = cluster;
        changed.then(|| Patch { cluster: Some(cluster_object(&self.cluster)), ..Patch::default() })
    }

    pub fn set_nodes(&mut self, nodes: Vec<v1::Node>) -> Option<Patch> {
        let fetched = nodes.into_iter().map(|node| (node.id.clone(), node)).collect();
        let nodes = replace(&mut self.nodes, fetched, |_| true, node_object);
        (!nodes.is_empty()).then(|| Patch { nodes, ..Patch::default() })
    }

    pub fn set_networks(&mut self, networks: Vec<v1::Network>) -> Option<Patch> {
        let fetched = networks.into_iter().map(|network| (network.id.clone(), network)).collect();
        let networks = replace(&mut self.networks, fetched, |_| true, network_object);
        (!networks.is_empty()).then(|| Patch { networks, ..Patch::default() })
    }

    /// Replaces the endpoints of one node, or of all nodes.
    pub fn set_endpoints(&mut self, only_node: Option<&str>, endpoints: Vec<v1::Endpoint>) -> Option<Patch> {
        let fetched = endpoints.into_iter().map(|endpoint| (endpoint.id.clone(), endpoint)).collect();
        let was_requested = |endpoint: &v1::Endpoint| only_node.is_none_or(|node| endpoint.node == node);
        let endpoints = replace(&mut self.endpoints, fetched, was_requested, endpoint_object);
        (!endpoints.is_empty()).then(|| Patch { endpoints, ..Patch::default() })
    }

    pub fn set_services(&mut self, services: Vec<v1::Service>, tasks: Vec<v1::Task>) -> Option<Patch> {
        let is_placed_and_wanted = |task: &v1::Task| task.wanted && !task.node.is_empty();
        let tasks =
            tasks.into_iter().filter(is_placed_and_wanted).map(|task| (task.id.clone(), task)).collect();
        let changed = self.services != services || self.tasks != tasks;
        self.services = services;
        self.tasks = tasks;
        changed.then(|| Patch { services: Some(self.service_objects()), ..Patch::default() })
    }

    pub fn set_volumes(&mut self, volumes: Vec<v1::Volume>) -> Option<Patch> {
        let changed = self.volumes != volumes;
        self.volumes = volumes;
        changed.then(|| Patch { volumes: Some(self.volume_rows()), ..Patch::default() })
    }

    pub fn set_site_traffic(&mut self, traffic: SiteTraffic) -> Option<Patch> {
        let changed = self.site_traffic != traffic;
        self.site_traffic = traffic;
        changed.then(|| Patch { site_traffic: Some(self.site_traffic.clone()), ..Patch::default() })
    }

    pub fn set_host_usages(&mut self, usages: HostUsages) -> Option<Patch> {
        let changed = self.host_usages != usages;
        self.host_usages = usages;
        changed.then(|| Patch { host_usages: Some(self.host_usages.clone()), ..Patch::default() })
    }

    pub fn set_traffic(&mut self, traffic: Traffic) -> Option<Patch> {
        let changed = self.traffic != traffic;
        self.traffic = traffic;
        changed.then(|| Patch { traffic: Some(self.traffic.clone()), ..Patch::default() })
    }

    pub fn set_usage(&mut self, tasks: &[v1::TaskStats]) -> Option<Patch> {
        let usage = Usage::by_id(tasks);
        let changed = self.usage != usage;
        self.usage = usage;
        changed.then(|| Patch { usage: Some(self.usage.clone()), ..Patch::default() })
    }

    pub fn set_releases(&mut self, releases: BTreeMap<String, Vec<v1::Release>>) -> Option<Patch> {
        let changed = self.releases != releases;
        self.releases = releases;
        changed.then(|| Patch { releases: Some(self.release_rows()), ..Patch::default() })
    }

    fn volume_rows(&self) -> Vec<VolumeRow> {
        self.volumes.iter().cloned().map(VolumeRow::new).collect()
    }

    fn release_rows(&self) -> BTreeMap<String, Vec<ReleaseRow>> {
        // The current time only gives a row its age, which the JSON leaves out.
        let row = |release: &v1::Release| ReleaseRow::new(release.clone(), 0);
        self.releases.iter().map(|(stack, list)| (stack.clone(), list.iter().map(row).collect())).collect()
    }

    /// The services with their tasks, both sorted by name.
    fn service_objects(&self) -> Vec<ServiceObject> {
        // The current time only gives a row its age, which the JSON leaves out.
        let now_ms = 0;
        let mut tasks: BTreeMap<&str, Vec<TaskRow>> = BTreeMap::new();
        let gated: Vec<_> = self.services.iter().filter(|service| service.gates.is_some()).collect();
        for task in self.tasks.values() {
            let host = self.nodes.get(&task.node).map_or(&task.node, |node| &node.hostname);
            let canary = gated.iter().any(|service| service.id == task.service && is_canary(service, task));
            let mut row = TaskRow::new(task.clone(), host, now_ms).with_canary(canary);
            row.image = short_image(&row.image);
            tasks.entry(&task.service).or_default().push(row);
        }
        let mut services: Vec<ServiceObject> = Vec::new();
        for service in &self.services {
            let mut own_tasks = tasks.remove(service.id.as_str()).unwrap_or_default();
            own_tasks.sort_by(|a, b| natural(&a.name, &b.name));
            let job = service.job.is_some().then(|| JobRow::new(service, now_ms));
            let urls = service.urls.clone();
            let mut row = ServiceRow::new(service.clone());
            row.image = short_image(&row.image);
            services.push(ServiceObject { service: row, urls, tasks: own_tasks, job });
        }
        services.sort_by(|a, b| natural(&a.service.name, &b.service.name));
        services
    }

    pub fn add_event(&mut self, event: v1::ClusterEvent) -> Patch {
        self.events.push_back(event.clone());
        self.drop_oldest_events();
        Patch { events: vec![described_event(event)], ..Patch::default() }
    }

    /// Adds the events that the model lacks. They may belong between known events, so the page gets the whole model.
    pub fn add_history(&mut self, mut history: Vec<v1::ClusterEvent>) -> Patch {
        history.retain(|event| !self.events.contains(event));
        // Dropped events return with the history, and must precede the kept events of the same millisecond.
        history.extend(self.events.drain(..));
        history.sort_by_key(|event| event.at_ms);
        self.events = history.into();
        self.drop_oldest_events();
        self.snapshot()
    }

    fn drop_oldest_events(&mut self) {
        let is_of_endpoint = |event: &v1::ClusterEvent| event.r#type == "endpoint";
        let mut of_endpoints = self.events.iter().filter(|event| is_of_endpoint(event)).count();
        let mut others = self.events.len() - of_endpoints;
        self.events.retain(|event| {
            let newer = if is_of_endpoint(event) { &mut of_endpoints } else { &mut others };
            *newer -= 1;
            *newer < KEPT_EVENTS
        });
    }

    pub fn has_leader(&self) -> bool {
        self.cluster.quorum.as_ref().is_some_and(|quorum| !quorum.leader.is_empty())
    }

    /// The ids of the nodes with this host name.
    pub fn nodes_named(&self, hostname: &str) -> Vec<String> {
        let named = self.nodes.values().filter(|node| node.hostname == hostname);
        named.map(|node| node.id.clone()).collect()
    }
}

/// Updates `known` from `fetched`, and returns the changes for a [`Patch`]. A known object that `fetched` lacks is removed only if
/// `was_requested` is true for it.
fn replace<T: PartialEq, V>(
    known: &mut BTreeMap<String, T>,
    fetched: BTreeMap<String, T>,
    was_requested: impl Fn(&T) -> bool,
    object: fn(&T) -> V,
) -> BTreeMap<String, Option<V>> {
    let mut changes: BTreeMap<String, Option<V>> = BTreeMap::new();
    for (id, before) in known.iter() {
        if was_requested(before) && !fetched.contains_key(id) {
            changes.insert(id.clone(), None);
        }
    }
    for removed in changes.keys() {
        known.remove(removed);
    }
    for (id, value) in fetched {
        if known.get(&id) != Some(&value) {
            changes.insert(id.clone(), Some(object(&value)));
            known.insert(id, value);
        }
    }
    changes
}

fn all<T, V>(objects: &BTreeMap<String, T>, object: fn(&T) -> V) -> BTreeMap<String, Option<V>> {
    objects.iter().map(|(id, value)| (id.clone(), Some(object(value)))).collect()
}

fn cluster_object(cluster: &v1::GetClusterResponse) -> ClusterObject {
    let root =
        cluster.cluster.as_ref().and_then(|cluster| swarm_identity::root_until_ms(&cluster.root_ca_cert));
    let settings = cluster.cluster.as_ref().and_then(|cluster| cluster.settings.as_ref());
    ClusterObject {
        info: InfoObject::of_cluster(cluster.clone()),
        root_expires_at: root.map(rfc3339).unwrap_or_default(),
        all_clear: all_clear(cluster),
        is_all_checked: cluster.lists_all_problems && cluster.unchecked.is_empty(),
        certificate_lifetime_ms: settings.map_or(0, |settings| settings.cert_expiry_ms),
        key_rotation_ms: settings.and_then(|settings| settings.key_rotation_ms),
        sites: cluster.sites.iter().map(SiteObject::new).collect(),
    }
}

fn described_event(event: v1::ClusterEvent) -> DescribedEvent {
    let event = EventObject::new(event);
    DescribedEvent { sentence: EventSentence::of(&event), event }
}

/// The node without its endpoints, which the page has in a list of their own.
fn node_object(node: &v1::Node) -> NodeObject {
    NodeObject::new(node.clone(), Vec::new())
}

fn network_object(network: &v1::Network) -> NetworkObject {
    let response = v1::GetNetworkResponse { network: Some(network.clone()), ..Default::default() };
    NetworkObject::of_cluster(response, None)
}

fn endpoint_object(endpoint: &v1::Endpoint) -> EndpointObject {
    let endpoint = endpoint.clone();
    EndpointObject {
        name: endpoint.name,
        node: endpoint.node,
        network: endpoint.network,
        sandbox: endpoint.sandbox,
        addresses: endpoint.addresses,
        mac_address: endpoint.mac,
        aliases: endpoint.aliases,
        ports: endpoint.ports.iter().map(words::port).collect(),
        virtual_addresses: endpoint.virtuals.into_iter().map(|vip| (vip.alias, vip.ip)).collect(),
        created_at: rfc3339(endpoint.created_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(id: &str, node: &str, name: &str) -> v1::Endpoint {
        v1::Endpoint { id: id.into(), node: node.into(), name: name.into(), ..Default::default() }
    }

    fn ids(patch: Option<Patch>) -> Vec<(String, bool)> {
        let endpoints = patch.map(|patch| patch.endpoints).unwrap_or_default();
        endpoints.into_iter().map(|(id, now)| (id, now.is_some())).collect()
    }

    #[test]
    fn patch_contains_only_what_changed() {
        let mut model = Model::default();
        let (a, b, c) = (endpoint("a", "n1", "web"), endpoint("b", "n1", "db"), endpoint("c", "n2", "db"));
        let first = model.set_endpoints(None, vec![a.clone(), b.clone(), c.clone()]);
        assert_eq!(ids(first).len(), 3);
        assert!(model.set_endpoints(None, vec![a.clone(), b, c]).is_none());
        // Endpoints of other nodes stay.
        let changed = model.set_endpoints(Some("n1"), vec![a, endpoint("d", "n1", "new")]);
        assert_eq!(ids(changed), [("b".into(), false), ("d".into(), true)]);
        assert_eq!(ids(Some(model.snapshot())), [("a".into(), true), ("c".into(), true), ("d".into(), true)]);
        assert_eq!(ids(model.set_endpoints(Some("n2"), Vec::new())), [("c".into(), false)]);
    }

    #[test]
    fn page_gets_releases_only_when_they_change() {
        let mut model = Model::default();
        let stacks = |state: v1::ReleaseState| {
            BTreeMap::from([(
                "shop".to_owned(),
                vec![v1::Release { state: state.into(), ..Default::default() }],
            )])
        };
        assert!(model.set_releases(stacks(v1::ReleaseState::Deploying)).is_some());
        assert!(model.set_releases(stacks(v1::ReleaseState::Deploying)).is_none());
        let patch = serde_json::to_value(model.set_releases(stacks(v1::ReleaseState::Failed))).unwrap();
        assert_eq!(patch["Releases"]["shop"][0]["Result"], "failed");
    }

    #[test]
    fn page_gets_the_last_events() {
        let mut model = Model::default();
        for at_ms in 0..=KEPT_EVENTS as u64 {
            let event = v1::ClusterEvent { at_ms, id: at_ms.to_string(), ..Default::default() };
            assert_eq!(model.add_event(event).events.len(), 1);
        }
        let kept = model.snapshot().events;
        assert_eq!((kept.len(), kept[0].event.id.as_str()), (KEPT_EVENTS, "1"));
    }

    fn event(kind: &str, at_ms: u64) -> v1::ClusterEvent {
        v1::ClusterEvent { r#type: kind.into(), at_ms, ..Default::default() }
    }

    #[test]
    fn endpoint_events_do_not_push_out_other_events() {
        let mut model = Model::default();
        model.add_event(event("node", 0));
        for at_ms in 0..=KEPT_EVENTS as u64 {
            model.add_event(event("endpoint", at_ms));
        }
        assert_eq!((model.events.len(), &model.events[0]), (KEPT_EVENTS + 1, &event("node", 0)));
    }

    #[test]
    fn history_after_a_reconnect_adds_only_the_missed_events() {
        let mut model = Model::default();
        model.add_history(vec![event("node", 1)]);
        model.add_event(event("endpoint", 2));
        model.add_event(event("service", 3));
        model.add_history(vec![event("node", 1), event("service", 3), event("service", 4)]);
        assert_eq!(model.events.iter().map(|event| event.at_ms).collect::<Vec<_>>(), [1, 2, 3, 4]);
    }

    #[test]
    fn raft_counter_alone_changes_nothing() {
        let with = |applied, term| v1::GetClusterResponse {
            quorum: Some(v1::Quorum { applied, term, ..Default::default() }),
            ..Default::default()
        };
        let mut model = Model::default();
        assert!(model.set_cluster(with(1, 1)).is_some());
        assert!(model.set_cluster(with(2, 1)).is_none());
        assert!(model.set_cluster(with(2, 2)).is_some());
    }
}
