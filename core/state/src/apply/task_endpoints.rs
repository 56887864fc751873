//! Creates and releases the endpoints of tasks.

use super::{Step, endpoint, names, ownership, ports};
use crate::query::services::needs_ingress;
use crate::size;
use crate::{NewEndpoint, NewTask, Refusal, State, endpoints_of_task};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    Alias, DnsName, EndpointId, Id, NetworkId, NetworkLabels, PublishMode, PublishedPort, RELEASE_RUNS_LEVEL,
    Readiness, Revision, RouteTarget, Service, ServiceMode, ServicePort, StoredSpec, TASKS_PREFIX, Task,
};

/// The longest name of an endpoint, and the length of the shortened task id at its end.
const MAX_NAME: usize = 63;
const SHORT_ID: usize = 12;

/// Creates all endpoints of a task, or none.
pub fn create(
    step: &mut Step<'_>,
    service: &Service,
    spec: &StoredSpec,
    new: &NewTask,
) -> Result<(), Refusal> {
    let endpoints = endpoints_for(step.state, spec, new, &FromService::new(step.state, service, spec));
    endpoint::create_for_task(step, new.node, &endpoints, spec.discovery)
}

impl State {
    /// Finds what would make `create` reject a new task on every node. Free addresses are not checked.
    pub fn check_task_endpoints(&self, service: &Service, version: Revision) -> Result<(), Refusal> {
        let Some(spec) = service.spec_of(version) else { return Ok(()) };
        let endpoints = endpoints_for(self, spec, &sample_task(spec), &FromService::new(self, service, spec));
        let mut networks = BTreeSet::new();
        for new in &endpoints {
            let network = self.open_network(&new.network);
            let network = network.ok_or_else(|| Refusal::NetworkNotFound(new.network.to_string()))?;
            endpoint::check_overlay(network)?;
            // Both endpoints would have the same name.
            if !networks.insert(new.network) {
                return Err(Refusal::Invalid(format!(
                    "network \"{}\" is attached more than once",
                    network.name()
                )));
            }
            check_size(new)?;
            names::check_endpoint(self, new)?;
            let is_of_task = true;
            ports::check(self, new, is_of_task, core::iter::empty())?;
        }
        Ok(())
    }

    /// Checks that the endpoints of a spec's tasks would not be too large, before the spec is stored.
    pub fn check_task_endpoint_sizes(&self, spec: &StoredSpec) -> Result<(), Refusal> {
        let stack = ownership::first_owner(self, &spec.labels);
        let labels = NetworkLabels { stack, ..NetworkLabels::of_container(&spec.labels) };
        let on_ingress = spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress);
        // The numbers do not affect the size.
        let ports = on_ingress.map(|port| PublishedPort { protocol: port.protocol, published: 0, target: 0 });
        let from_service = FromService {
            labels: Some(Arc::new(labels)),
            ports: ports.collect(),
            private_aliases: &BTreeSet::new(),
        };
        endpoints_for(self, spec, &sample_task(spec), &from_service).iter().try_for_each(check_size)
    }
}

/// The size check of `create`, in the words of a service's spec.
fn check_size(new: &NewEndpoint) -> Result<(), Refusal> {
    let what = "the list of aliases, published ports and swarm.allow-from rules on one network";
    size::check_object(what, size::of_endpoint(new))
}

/// A task in the last slot, whose endpoints have the longest name. Its ids are placeholders.
fn sample_task(spec: &StoredSpec) -> NewTask {
    let slot = match spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { completions, .. } => completions,
        ServiceMode::Global | ServiceMode::GlobalJob => 0,
    };
    NewTask {
        id: Id::from_random([0; 16]),
        service: Id::from_random([0; 16]),
        version: 0,
        slot,
        node: Id::from_random([0; 16]),
        endpoints: alloc::vec![Id::from_random([0; 16]); endpoints_of_task(spec)],
        earlier_failures: 0,
    }
}

/// A task's endpoints get these values from the current service, whichever version the task has.
struct FromService<'s> {
    labels: Option<Arc<NetworkLabels>>,
    /// For the endpoint on `ingress`.
    ports: Vec<PublishedPort>,
    private_aliases: &'s BTreeSet<(NetworkId, DnsName)>,
}

impl<'s> FromService<'s> {
    fn new(state: &State, service: &'s Service, spec: &StoredSpec) -> Self {
        Self {
            labels: state.labels_of_tasks(service).map(Arc::new),
            ports: ports_at_gate(state, service, spec, ingress_ports(service, spec)),
            private_aliases: &service.private_aliases,
        }
    }
}

/// Sends no new connections to a task that has to stop, not even those to its own addresses.
pub fn mark_stopping(step: &mut Step<'_>, task: &Task) {
    for endpoint in &task.endpoints {
        step.state.set_readiness(*endpoint, Readiness::Stopping, &mut step.events);
        step.state.retire_stopping(*endpoint, &mut step.events);
    }
}

/// Releases the endpoints of a task that has ended.
pub fn release_all(step: &mut Step<'_>, task: &mut Task) {
    for endpoint in core::mem::take(&mut task.endpoints) {
        step.state.remove_endpoint(endpoint, &mut step.events);
    }
}

/// One endpoint for each overlay network of the service, then one on `ingress` if it publishes ports there or has routes.
fn endpoints_for(
    state: &State,
    spec: &StoredSpec,
    new: &NewTask,
    FromService { labels, ports, private_aliases }: &FromService<'_>,
) -> Vec<NewEndpoint> {
    let endpoint = |id: EndpointId, network: NetworkId, aliases: &[DnsName]| NewEndpoint {
        id,
        network,
        sandbox: new.id.sandbox(),
        name: endpoint_name(&spec.name, new),
        aliases: names_of_task(&spec.name, aliases),
        ip: None,
        second_ip: None,
        mac: None,
        ports: Vec::new(),
        is_router: false,
        existed: false,
        readiness: Readiness::Starting,
        virtuals: Vec::new(),
        labels: labels.clone(),
        route_target: None,
    };
    let mut endpoints = Vec::new();
    for (id, attachment) in new.endpoints.iter().zip(spec.overlays()) {
        let mut aliases = attachment.aliases.clone();
        aliases.retain(|alias| !private_aliases.contains(&(attachment.network, alias.clone())));
        endpoints.push(endpoint(*id, attachment.network, &aliases));
    }
    if needs_ingress(spec)
        && let Some(ingress) = state.indices.predefined.first()
        && let Some(id) = new.endpoints.get(endpoints.len())
    {
        let target = RouteTarget { service: new.service, ports: spec.route_ports() };
        let route_target = (!target.ports.is_empty()).then(|| Arc::new(target));
        endpoints.push(NewEndpoint { ports: ports.clone(), route_target, ..endpoint(*id, *ingress, &[]) });
    }
    endpoints
}

/// A task may be of an earlier version, with other ports. It gets those of the service's current ports that its own spec has too. At a gate,
/// such tasks serve for a long time, so they also keep a published port whose target has changed.
fn ingress_ports(service: &Service, spec: &StoredSpec) -> Vec<PublishedPort> {
    let own_port = |open: PublishedPort| {
        let ports = || spec.ports.iter().filter(move |port| port.protocol == open.protocol);
        let has_number =
            |port: &&ServicePort| port.mode == PublishMode::Ingress && port.published == Some(open.published);
        let at_gate = || ports().find(has_number).filter(|_| service.is_gated());
        let own = ports().find(|port| port.target == open.target).or_else(at_gate)?;
        Some(PublishedPort { target: own.target, ..open })
    };
    service.ports.iter().filter_map(|open| own_port(open.port)).collect()
}

/// Adds the ports that a version at a gate has dropped. The earlier one serves them until it is replaced, or another service has them.
fn ports_at_gate(
    state: &State,
    service: &Service,
    spec: &StoredSpec,
    mut open: Vec<PublishedPort>,
) -> Vec<PublishedPort> {
    if !service.is_gated() || state.feature_level() < RELEASE_RUNS_LEVEL {
        return open;
    }
    for own in spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress) {
        let port = own.published.map(|published| PublishedPort {
            protocol: own.protocol,
            published,
            target: own.target,
        });
        open.extend(port.filter(|port| ports::is_unclaimed(state, port.host_port())));
    }
    open
}

/// `web-2-4tk0qf1n8p0i`. Two tasks can have the same slot for a while, so the slot alone is not enough.
fn endpoint_name(service: &DnsName, new: &NewTask) -> DnsName {
    let id: String = new.id.as_str().chars().take(SHORT_ID).collect();
    let suffix = if new.slot == 0 { format!("-{id}") } else { format!("-{}-{id}", new.slot) };
    let prefix: String = service.as_str().chars().take(MAX_NAME.saturating_sub(suffix.len())).collect();
    format!("{prefix}{suffix}").parse().unwrap_or_else(|_| service.clone())
}

/// The slot of the task whose endpoints have this name; 0 if the service has one task on each node.
pub fn slot_in_endpoint_name(service: &DnsName, name: &str) -> Option<u32> {
    let (without_id, _) = name.rsplit_once('-')?;
    if service.as_str().starts_with(without_id) {
        return Some(0);
    }
    without_id.rsplit_once('-')?.1.parse().ok()
}

/// The service's name and its aliases, then for each of them the name that always resolves to the tasks. `task_names` relies on this order.
fn names_of_task(service: &DnsName, aliases: &[DnsName]) -> Vec<DnsName> {
    let mut names: Vec<DnsName> = Vec::new();
    for name in core::iter::once(service).chain(aliases) {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    let with_tasks_prefix = |name: &DnsName| format!("{}{name}", TASKS_PREFIX).parse::<Alias>().ok();
    let tasks_names: Vec<DnsName> = names.iter().filter_map(with_tasks_prefix).map(|alias| alias.0).collect();
    names.extend(tasks_names);
    names
}

/// Releases an endpoint before its task has ended.
pub fn release_endpoint(step: &mut Step<'_>, id: EndpointId) {
    let task = step.state.endpoint(&id).and_then(|endpoint| step.state.task_with(endpoint)).cloned();
    step.state.remove_endpoint(id, &mut step.events);
    if let Some(mut task) = task {
        task.endpoints.retain(|endpoint| *endpoint != id);
        step.state.put_task(task, &mut step.events);
    }
}

#[cfg(test)]
#[test]
fn number_in_the_name_of_a_service_is_no_slot() {
    let service = "web-2".parse().unwrap();
    let names = ["web-2-0123456789ab", "web-2-13-0123456789ab"];
    assert_eq!(names.map(|name| slot_in_endpoint_name(&service, name)), [Some(0), Some(13)]);
}
