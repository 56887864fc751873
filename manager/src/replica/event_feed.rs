//! Turns changes of the replicated state into events for `swarmctl events`.
//!
//! Every manager makes the events while it applies entries, so any of them can serve a watcher. The latest ones
//! stay in memory for `events --since`. Events about endpoints are too many for that: they are made only while somebody watches.
//!
//! A node reports its own problems, such as a certificate that is not renewed, in its session. The report is written
//! into the node's record, at most every ten seconds, so that every manager can turn it into an event.

use super::event_history::{EventHistory, KeptEvent};
use super::node_events::NodeChange;
use super::release_events::KnownReleases;
use super::task_failures::TaskFailures;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_model::{
    Endpoint, EndpointId, Network, NetworkId, Node, NodeId, Revision, SecretOrConfigId, SecretOrConfigKind,
    Service, ServiceId, ServiceMode, StoredSpec, UpdatePhase, is_step_job,
};
use swarm_proto::v1::ClusterEvent;
use swarm_services::TaskTemplate;
use swarm_state::{Event, State};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};
use tokio_util::sync::CancellationToken;

/// Maximum number of events that wait for one slow watcher. A watcher that falls further behind misses some and gets a `Gap`.
const BUFFERED_EVENTS: usize = 1024;
/// Each watcher is a stream that this manager serves.
const MAX_WATCHERS: usize = 64;
const ENDPOINT: &str = "endpoint";

#[derive(Debug, Clone, PartialEq)]
pub enum FeedItem {
    Event(Arc<ClusterEvent>),
    /// Events were missed at this point.
    Gap,
}

/// The feed of all events.
pub struct EventFeed {
    /// The objects as they were last reported. An event about a removed object needs its name, which is no longer
    /// in the state.
    known: Mutex<KnownObjects>,
    /// Locked after `known`.
    history: Mutex<EventHistory>,
    sender: broadcast::Sender<FeedItem>,
    slots: Arc<Semaphore>,
    stopped: CancellationToken,
}

/// One watcher. Its slot is free again when it is dropped.
pub struct Watcher {
    pub items: broadcast::Receiver<FeedItem>,
    /// Canceled when this manager stops.
    pub stopped: CancellationToken,
    _slot: OwnedSemaphorePermit,
}

impl Default for EventFeed {
    fn default() -> Self {
        Self {
            known: Mutex::default(),
            history: Mutex::default(),
            sender: broadcast::Sender::new(BUFFERED_EVENTS),
            slots: Arc::new(Semaphore::new(MAX_WATCHERS)),
            stopped: CancellationToken::new(),
        }
    }
}

impl EventFeed {
    /// Returns a watcher of the events after `state`, and the history up to `state`. `None`: there are too many watchers already.
    pub fn watch(&self, state: &State) -> Option<(Watcher, EventHistory)> {
        let slot = self.slots.clone().try_acquire_owned().ok()?;
        let mut known = self.known.lock();
        let items = self.sender.subscribe();
        // The first watcher turns on the tracking of endpoints.
        if known.endpoints.is_none() {
            known.endpoints = Some(known_endpoints(state));
        }
        Some((Watcher { items, stopped: self.stopped.clone(), _slot: slot }, self.history.lock().clone()))
    }

    /// Sends events to the watchers. Must be called in order, under the state's lock, with the state after
    /// these events.
    pub fn publish(&self, state: &State, at_ms: u64, events: &[Event]) {
        let mut known = self.known.lock();
        if self.sender.receiver_count() == 0 {
            known.endpoints = None;
        }
        let mut history = self.history.lock();
        history.note_entry(at_ms);
        let of_releases = known.releases.record_entry(state, events);
        let stamp = |event| KeptEvent::Formatted(Arc::new(ClusterEvent { at_ms, ..event }));
        let record = |change: &Event| match change {
            Event::NodeChanged(id) => known.record_node(state, id, at_ms).map(KeptEvent::OfNode),
            other => known.record_change(state, other).map(stamp),
        };
        for event in events.iter().filter_map(record).chain(of_releases.into_iter().map(stamp)) {
            if self.sender.receiver_count() > 0 {
                let _ = self.sender.send(FeedItem::Event(event.formatted()));
            }
            if !event.is_about(ENDPOINT) {
                history.push(event);
            }
        }
    }

    /// Reports a gap: a snapshot replaced the state, and the changes in between are unknown.
    pub fn reset(&self, state: &State) {
        let mut known = self.known.lock();
        let endpoints = known.endpoints.is_some().then(|| known_endpoints(state));
        *known = KnownObjects { endpoints, ..KnownObjects::of(state) };
        self.history.lock().note_snapshot();
        let _ = self.sender.send(FeedItem::Gap);
    }

    pub fn history(&self) -> EventHistory {
        self.history.lock().clone()
    }

    pub fn set_history(&self, history: EventHistory) {
        *self.history.lock() = history;
    }

    pub fn stop(&self) {
        self.stopped.cancel();
    }
}

/// The event for a new leader. `node`: the leader, or `None` if there is no leader anymore.
pub fn leader_event(state: &State, node: Option<&str>, at_ms: u64) -> ClusterEvent {
    let host = |id: &str| state.node(&id.parse().ok()?).map(|node| node.hostname.clone());
    match node {
        Some(id) => {
            ClusterEvent { at_ms, ..event("cluster", "leader", id, &host(id).unwrap_or_default(), []) }
        }
        None => ClusterEvent { at_ms, ..event("cluster", "no-leader", "", "", []) },
    }
}

#[derive(Clone)]
struct KnownService {
    spec: Arc<StoredSpec>,
    phase: Option<UpdatePhase>,
    revision: Revision,
}

impl KnownService {
    fn of(service: &Service) -> Self {
        let phase = service.update.as_ref().map(|update| update.phase);
        Self { spec: service.spec.clone(), phase, revision: service.revision }
    }
}

/// A secret or config.
struct KnownFile {
    kind: SecretOrConfigKind,
    name: String,
    revision: Revision,
}

#[derive(Clone, Default)]
struct KnownEndpoint {
    name: String,
    /// Separated by commas.
    addresses: String,
}

type KnownEndpoints = BTreeMap<EndpointId, KnownEndpoint>;

fn known_endpoints(state: &State) -> KnownEndpoints {
    state.endpoints().map(|endpoint| (endpoint.id, endpoint_details(endpoint))).collect()
}

#[derive(Default)]
struct KnownObjects {
    nodes: BTreeMap<NodeId, Arc<Node>>,
    networks: BTreeMap<NetworkId, String>,
    /// `None` while nobody watches.
    endpoints: Option<KnownEndpoints>,
    services: BTreeMap<ServiceId, KnownService>,
    files: BTreeMap<SecretOrConfigId, KnownFile>,
    failures: TaskFailures,
    releases: KnownReleases,
}

impl KnownObjects {
    fn of(state: &State) -> Self {
        Self {
            nodes: state.nodes().filter_map(|node| Some((node.id, state.shared_node(&node.id)?))).collect(),
            networks: state.networks().map(|network| (network.id, network.name().to_string())).collect(),
            endpoints: None,
            failures: TaskFailures::of(state),
            releases: KnownReleases::of(state),
            services: state.services().map(|service| (service.id, KnownService::of(service))).collect(),
            files: state
                .files()
                .map(|file| {
                    (file.id, KnownFile { kind: file.kind, name: file.name.clone(), revision: file.revision })
                })
                .collect(),
        }
    }

    fn record_node(&mut self, state: &State, id: &NodeId, at_ms: u64) -> Option<NodeChange> {
        let now = state.shared_node(id)?;
        NodeChange::between(self.nodes.insert(*id, now.clone()), now, at_ms)
    }

    /// Updates the other known objects and returns the event for watchers. `None` for internal changes, and for those that another event
    /// of the same entry covers.
    fn record_change(&mut self, state: &State, change: &Event) -> Option<ClusterEvent> {
        match *change {
            Event::NodeRemoved(id) => {
                let host = self.nodes.remove(&id).map(|node| node.hostname.clone()).unwrap_or_default();
                Some(event("node", "remove", id.as_str(), &host, []))
            }
            Event::NetworkCreated(id) => {
                let network = state.network(&id)?;
                self.networks.insert(id, network.name().to_string());
                Some(network_event(network, "create"))
            }
            Event::NetworkGrown(id) => Some(network_event(state.network(&id)?, "update")),
            Event::NetworkRemoved { network: id, .. } => {
                let name = self.networks.remove(&id).unwrap_or_default();
                Some(event("network", "remove", id.as_str(), &name, []))
            }
            Event::EndpointCreated { endpoint, network, node } => {
                let known = self.remember_endpoint(state, endpoint)?;
                Some(self.endpoint_event("create", endpoint, &known, (network, node)))
            }
            Event::EndpointNamed { endpoint, network, node } => {
                let known = self.remember_endpoint(state, endpoint)?;
                Some(self.endpoint_event("rename", endpoint, &known, (network, node)))
            }
            Event::EndpointReadinessChanged { endpoint, network, node } => {
                let readiness = state.endpoint(&endpoint)?.readiness.as_str();
                let known = self.endpoints.as_ref()?.get(&endpoint).cloned().unwrap_or_default();
                Some(self.endpoint_event(readiness, endpoint, &known, (network, node)))
            }
            Event::EndpointReleased { endpoint, network, node } => {
                let known = self.endpoints.as_mut()?.remove(&endpoint).unwrap_or_default();
                Some(self.endpoint_event("remove", endpoint, &known, (network, node)))
            }
            Event::ServiceChanged(id) => self.service_event(state, id),
            Event::TaskChanged { task, .. } => self.failures.record_change(state, task),
            Event::FileChanged(id) => self.file_event(state, id),
            Event::SettingsChanged => Some(cluster_event(state, "update")),
            Event::LockChanged => Some(cluster_event(state, "lock")),
            Event::NodeChanged(_)
            | Event::ManagersChanged
            | Event::MemberChanged(_)
            | Event::IncarnationChanged(_)
            | Event::KeyGenerationsChanged
            | Event::VolumesChanged
            | Event::MovePhaseChanged
            | Event::EdgeChanged
            | Event::EdgeNodeChanged(_)
            | Event::CertificatesChanged
            | Event::ImagesChanged
            | Event::ReleasesChanged
            | Event::NetworkClosingChanged(_)
            | Event::PeerChanged(_)
            | Event::RoleChanged(_)
            | Event::RetirementChanged { .. }
            | Event::StackServiceChanged { .. }
            | Event::PresenceChanged { .. } => None,
        }
    }

    fn remember_endpoint(&mut self, state: &State, id: EndpointId) -> Option<KnownEndpoint> {
        let endpoints = self.endpoints.as_mut()?;
        let details = endpoint_details(state.endpoint(&id)?);
        endpoints.insert(id, details.clone());
        Some(details)
    }

    fn file_event(&mut self, state: &State, id: SecretOrConfigId) -> Option<ClusterEvent> {
        let Some(now) = state.file(&id) else {
            let KnownFile { kind, name, .. } = self.files.remove(&id)?;
            return Some(event(kind.as_str(), "remove", id.as_str(), &name, []));
        };
        let known = KnownFile { kind: now.kind, name: now.name.clone(), revision: now.revision };
        let before = self.files.insert(id, known);
        // Dropping earlier versions keeps the revision, and is internal.
        if before.as_ref().is_some_and(|before| before.revision == now.revision) {
            return None;
        }
        let action = if before.is_some() { "update" } else { "create" };
        Some(event(now.kind.as_str(), action, id.as_str(), &now.name, []))
    }

    fn service_event(&mut self, state: &State, id: ServiceId) -> Option<ClusterEvent> {
        let Some(now) = state.service(&id).map(KnownService::of) else {
            let KnownService { spec, .. } = self.services.remove(&id)?;
            let removal = event("service", "remove", id.as_str(), spec.name.as_str(), []);
            return (!is_step_job(&spec.labels)).then_some(removal);
        };
        let before = self.services.insert(id, now.clone());
        // A step's job and a change that keeps the revision are internal, and clients get no event for them.
        if is_step_job(&now.spec.labels)
            || before.as_ref().is_some_and(|before| before.revision == now.revision)
        {
            return None;
        }
        let action = if before.is_some() { "update" } else { "create" };
        let attributes = before.map(|before| service_changes(&before, &now)).unwrap_or_default();
        Some(ClusterEvent { attributes, ..event("service", action, id.as_str(), now.spec.name.as_str(), []) })
    }

    fn endpoint_event(
        &self,
        action: &str,
        id: EndpointId,
        KnownEndpoint { name, addresses }: &KnownEndpoint,
        (network, node): (NetworkId, NodeId),
    ) -> ClusterEvent {
        let network = self.networks.get(&network).cloned().unwrap_or_else(|| network.to_string());
        let host = self.nodes.get(&node).map_or_else(|| node.to_string(), |node| node.hostname.clone());
        let attributes = [("addresses", addresses.clone()), ("network", network), ("node", host)];
        event(ENDPOINT, action, id.as_str(), name, attributes)
    }
}

fn endpoint_details(endpoint: &Endpoint) -> KnownEndpoint {
    let addresses: Vec<String> = endpoint.addresses.iter().map(ToString::to_string).collect();
    KnownEndpoint { name: endpoint.name.to_string(), addresses: addresses.join(",") }
}

pub(super) fn event<const N: usize>(
    object: &str,
    action: &str,
    id: &str,
    name: &str,
    attributes: [(&str, String); N],
) -> ClusterEvent {
    ClusterEvent {
        at_ms: 0,
        r#type: object.to_owned(),
        action: action.to_owned(),
        id: id.to_owned(),
        name: name.to_owned(),
        attributes: attributes.map(|(key, value)| (key.to_owned(), value)).into(),
    }
}

fn network_event(network: &Network, action: &str) -> ClusterEvent {
    let subnets: Vec<String> = network.subnets.iter().map(|subnet| subnet.cidr.to_string()).collect();
    let attributes = [("driver", network.spec.driver.to_string()), ("subnets", subnets.join(","))];
    event("network", action, network.id.as_str(), network.name().as_str(), attributes)
}

fn cluster_event(state: &State, action: &str) -> ClusterEvent {
    let Some(cluster) = state.cluster() else { return event("cluster", action, "", "", []) };
    let rotating = if cluster.rotation.is_some() { "running" } else { "none" };
    let attributes = [
        ("autolock", cluster.settings.autolock.to_string()),
        ("ca.rotation", rotating.to_owned()),
        ("epoch", cluster.epoch.to_string()),
    ];
    event("cluster", action, cluster.id.as_str(), "", attributes)
}

/// The changes that Docker's events report.
fn service_changes(before: &KnownService, now: &KnownService) -> BTreeMap<String, String> {
    let replicas = |spec: &StoredSpec| match spec.mode {
        ServiceMode::Replicated { replicas } => replicas.to_string(),
        ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => String::new(),
    };
    let image = |spec: &StoredSpec| Some(TaskTemplate::parse(&spec.template).ok()?.container.image);
    let attributes_of = |known: &KnownService| {
        [
            ("replicas", replicas(&known.spec)),
            ("image", image(&known.spec).unwrap_or_default()),
            ("updatestate", known.phase.map(|phase| phase.to_string()).unwrap_or_default()),
        ]
    };
    changed_pairs(attributes_of(before), attributes_of(now))
}

/// `KEY.old` and `KEY.new` for each value that has changed. Both arrays have the same keys in the same order.
pub(super) fn changed_pairs<const N: usize>(
    before: [(&str, String); N],
    now: [(&str, String); N],
) -> BTreeMap<String, String> {
    let mut attributes = BTreeMap::new();
    for ((key, old), (_, new)) in before.into_iter().zip(now) {
        if old != new {
            attributes.insert(format!("{key}.old"), old);
            attributes.insert(format!("{key}.new"), new);
        }
    }
    attributes
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::NodeState;
    use swarm_state::{Command, Entry};

    #[test]
    fn history_has_the_latest_events_from_before_the_watch() {
        let state = crate::testing::with_managers(&[1]);
        let feed = EventFeed::default();
        (1..=3).for_each(|at_ms| feed.publish(&state, at_ms, &[Event::SettingsChanged]));
        let (mut watcher, history) = feed.watch(&state).unwrap();
        assert!(history.since(2).iter().map(|event| event.at_ms).eq(2..=3));
        assert!(watcher.items.try_recv().is_err());
    }

    #[test]
    fn endpoints_are_tracked_only_for_watchers_and_a_snapshot_is_a_gap() {
        let mut state = crate::testing::with_managers(&[1]);
        let feed = EventFeed::default();
        feed.reset(&state);
        assert!(feed.known.lock().endpoints.is_none());
        let (mut watcher, _) = feed.watch(&state).unwrap();
        let node = state.nodes().next().unwrap().id;
        let index = state.revision() + 1;
        let command = Command::SetNodeStatus {
            node,
            state: NodeState::Ready,
            message: "careful".into(),
            session: None,
        };
        let outcome = swarm_state::apply(&mut state, index, &Entry { request: None, now_ms: 7, command });
        feed.publish(&state, 7, &outcome.events);
        let FeedItem::Event(made) = watcher.items.try_recv().unwrap() else { panic!("a gap") };
        assert_eq!((made.at_ms, made.id.as_str()), (7, node.as_str()));
        feed.reset(&state);
        assert_eq!(watcher.items.try_recv(), Ok(FeedItem::Gap));
        drop(watcher);
        feed.publish(&state, 8, &[Event::SettingsChanged]);
        assert!(feed.known.lock().endpoints.is_none());
        let slots: Vec<_> = (0..MAX_WATCHERS).map(|_| feed.watch(&state).unwrap()).collect();
        assert!(feed.watch(&state).is_none());
        drop(slots);
        assert!(feed.watch(&state).is_some());
    }
}
